//! A sample of each command and reply.

use super::*;

/// Returns a sample batch of commands for the encoding tests, with every attempt outcome and the commands that the
/// other sample modules do not cover.
pub(crate) fn batch() -> CommandBatch {
    let report = |outcome| AttemptReport {
        job: JobId(1),
        lease: LeaseId { index: 50, position: 2 },
        outcome,
    };
    let error = JobError {
        class: "SmtpError".into(),
        message: "mailbox full".into(),
        details: "".into(),
    };
    let results = vec![
        report(AttemptOutcome::Succeeded {
            result: Bytes::from_static(b"ok"),
        }),
        report(AttemptOutcome::Failed {
            error,
            retryable: true,
            retry_after: 250,
        }),
        report(AttemptOutcome::Preempted),
        report(AttemptOutcome::Snoozed {
            delay: 5_000,
            why: JobError::default(),
        }),
        report(AttemptOutcome::Cancelled),
        report(AttemptOutcome::Throttled {
            key: "smtp:eu".into(),
            retry_after: 2_000,
            why: JobError::default(),
            shared: false,
        }),
    ];
    let session_id = SessionId(9);
    let commands = vec![
        Command::Bootstrap {
            cluster: 0xabcd,
            history: None,
        },
        Command::Enqueue(Box::new(spec(1))),
        Command::EnqueueMany {
            jobs: (10..16).map(spec).collect(),
            all_or_nothing: true,
        },
        Command::Cancel {
            tenant: "acme".into(),
            job: JobId(1),
        },
        Command::Redrive {
            from: JobId(1),
            spec: Box::new(spec(4)),
            by: 9,
        },
        Command::OpenSession(Box::new(session())),
        Command::Report {
            session: session_id,
            results,
            credit_total: 12,
        },
        Command::QuietSession { session: session_id },
        Command::CloseSession { session: session_id },
        Command::LoseSession { session: session_id },
        Command::Vouch {
            sessions: vec![session_id],
        },
        Command::SetTenant {
            name: "acme".into(),
            settings: settings(),
            create_only: true,
        },
        Command::PauseQueue {
            tenant: "acme".into(),
            queue: "mail".into(),
            paused: true,
            note: "provider is down".into(),
        },
        Command::Tick,
        Command::SetLimit(Box::new(limit())),
        Command::DeleteLimit(limit().selector),
        Command::OpenKey {
            tenant: "acme".into(),
            key: "smtp:eu".into(),
            shared: false,
        },
        Command::ReleaseOrder {
            tenant: "acme".into(),
            queue: "mail".into(),
            key: "account-17".into(),
        },
        Command::SetLevel { level: 2 },
        Command::PauseKind {
            tenant: "acme".into(),
            kind: "send-welcome".into(),
            paused: true,
            note: "provider is down".into(),
        },
        Command::SetPriority {
            tenant: "acme".into(),
            jobs: vec![JobId(7), JobId(8)],
            priority: Priority::Critical,
        },
        Command::SetQueueWeight {
            tenant: "acme".into(),
            queue: "mail".into(),
            weight: 40,
        },
        Command::ChangeTenant {
            name: "acme".into(),
            changes: Box::new(TenantChanges {
                weight: Some(250),
                enqueue_rate: Some(None),
                ..TenantChanges::default()
            }),
        },
        HistoryCommand::Set(SetHistory {
            retention: Some(retention()),
            disk_percent: Some(25),
            bytes_max: Some(1 << 40),
        })
        .into(),
        Command::Notes {
            said_at: 1_700_000_000_810,
            notes: vec![Note {
                job: JobId(7),
                lease: LeaseId { index: 50, position: 2 },
                checkpoint: Some(Bytes::from_static(b"page 3")),
                progress: Some(progress()),
                lines: Some(Box::new(NewLines {
                    counted: true,
                    log: log(),
                })),
                sequence: 0,
                checkpoint_sequence: 0,
            }],
        },
        Command::Enqueue(Box::new(spec_with_extras())),
        CancelCommand::Jobs {
            tenant: "acme".into(),
            jobs: vec![JobId(7), JobId(8)],
            grace: Some(10_000),
        }
        .into(),
        Command::KeepStep(Box::new(StepReport {
            tenant: "acme".into(),
            job: JobId(1),
            lease: LeaseId { index: 50, position: 2 },
            step: step(),
            after: None,
        })),
        CancelCommand::SetGrace {
            tenant: "acme".into(),
            level: LimitLevel::Queue,
            name: "mail".into(),
            grace: Some(10_000),
        }
        .into(),
        DeadCommand::Redrive(Box::new(redrive())).into(),
        DeadCommand::StopRedrive {
            tenant: "acme".into(),
            id: 9,
        }
        .into(),
        DeadCommand::Advance(Box::new(RedriveStep {
            id: 9,
            from: seen(60),
            to: Some(seen(50)),
            tried: 7,
            left: 1,
            waits: "quota".into(),
            skipped: Vec::new(),
            warnings: Vec::new(),
            tenant: None,
        }))
        .into(),
        schedules::command(),
        Command::Audited {
            call: Box::new(audited_call()),
            command: Box::new(Command::Tick),
        },
        AuditCommand::Note {
            request: RequestId(0xabcd),
            notes: vec![AuditNote {
                call: audited_call(),
                failed: "NOT_PERMITTED".into(),
                count: 3,
                tenant: Some(TenantId(3)),
            }],
        }
        .into(),
        AuditCommand::Set(SetAudit {
            keep: Some(86_400_000),
            bytes_max: Some(1 << 30),
        })
        .into(),
        TenancyCommand::Suspend {
            name: "acme".into(),
            note: "unpaid".into(),
        }
        .into(),
        TenancyCommand::Remove {
            name: "acme".into(),
            ended_jobs: 70,
        }
        .into(),
        SetDefaults {
            tenant: "acme".into(),
            level: LimitLevel::Kind,
            name: "send-welcome".into(),
            clear: OptionSet::SLOTS,
            set: defaults(),
        }
        .into(),
        Command::Detach(Box::new(Detachment {
            session: SessionId(9),
            leases: vec![LeaseId { index: 50, position: 2 }],
            lease_for: 30_000,
        })),
        OperateCommand::RunNow {
            tenant: "acme".into(),
            jobs: vec![JobId(7), JobId(8)],
        }
        .into(),
        OperateCommand::DrainWorker { session: session_id }.into(),
        HistoryCommand::Delete {
            tenant: "acme".into(),
            jobs: vec![JobId(7), JobId(8)],
        }
        .into(),
        workflows::run(),
        workflows::cancel(),
        workflows::retry(),
        batches::open(),
        batches::seal(),
        batches::cancel(),
        batches::children(),
        events::publish(),
        events::set_rule(),
        events::delete_rule(),
    ];
    CommandBatch {
        stamped_at: 1_700_000_000_000,
        commands,
        memory: None,
    }
}

/// Returns sample replies of the state machine, for the encoding tests.
pub(crate) fn replies() -> Vec<Reply> {
    let enqueued = Enqueued {
        job: JobId(7),
        state: JobState::Scheduled,
        existed: true,
        sequence: 0,
    };
    vec![
        Reply::Done,
        Reply::Enqueued(enqueued),
        Reply::EnqueuedMany(vec![Ok(enqueued), Err(Refusal::OtherItemRefused { item: 1 })]),
        Reply::Cancelled(JobState::Running),
        Reply::Reported(vec![
            ReportReply::Accepted(JobState::Succeeded),
            ReportReply::Repeated,
            ReportReply::LeaseLost,
        ]),
        Reply::Tenant(TenantId(3)),
        Reply::Refused(Refusal::LevelFalls { current: 2, asked: 1 }),
        Reply::Refused(Refusal::QuotaExceeded {
            tenant: "acme".into(),
            excess: Excess {
                bound: QuotaBound::Bytes,
                value: 1_073_741_900,
                limit: 1 << 30,
                retry_after: 1_000,
            },
        }),
        Reply::JoinToken {
            expires_at: 1_700_000_900_000,
        },
        Reply::ChangeBegun { id: 55 },
        Reply::Prioritised { changed: 2 },
        Reply::TenantChanged(settings().into()),
        Reply::Noted(vec![
            NoteReply::Taken {
                cancel_asked: true,
                until: 1_700_000_030_500,
            },
            NoteReply::LeaseLost,
        ]),
        Reply::CancelledEach(vec![Some(JobState::Running), None]),
        Reply::Refused(Refusal::UniqueConflict {
            holder: JobId(7),
            key: "account-17".into(),
        }),
        Reply::Left { count: 1_500 },
        Reply::Purged(Box::new(PurgeReceipt {
            tenant: 3,
            live_jobs: 50,
            ended_jobs: 70,
            keys: 2,
            limits: 1,
            at: 1_700_000_000_000,
            record: 17,
        })),
        Reply::DefaultsSet(Box::new(defaults())),
        Reply::RunNow(vec![Some(JobState::Retrying), None]),
        Reply::WorkflowRun { existed: true },
        Reply::WorkflowCancelled {
            cancelled: 7,
            running: 2,
        },
        Reply::WorkflowRetried { jobs: 3 },
        events::published(),
    ]
}
