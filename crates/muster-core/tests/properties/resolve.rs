//! Converts the actions of a random test script to state machine commands that refer to the jobs and sessions that
//! currently exist.

use bytes::Bytes;
use muster_core::{
    AGING_STRICT, AttemptOutcome, AttemptReport, Backoff, CancelCommand, Command, DeadCommand, HistoryCommand,
    JobDefaults, JobExtras, JobFilter, JobId, JobOptions, JobSpec, Keep, LimitLevel, Log, LogLine, NewLines, Note,
    OptionSet, OrderingKey, OrderingPolicy, Origin, Payload, Priority, Progress, Redrive, RequestId, SessionId,
    SessionSpec, SetDefaults, SetHistory, Start, Step, StepReport, TenantChanges, TenantSettings,
};

use crate::model::Model;
use crate::samples::{
    EXPIRIES, GRACES, GUARANTEES, KINDS, LIMIT_KEYS, ORDERING_KEYS, QUEUES, SHARED_PATTERNS, TENANTS, class, label,
    limits, name, outcome, rule, settings,
};
use crate::script::{Act, End, Job};

/// Converts the actions of a test script to state machine commands. Remembers the ids, sessions and commands that it
/// has generated.
#[derive(Default)]
pub struct Resolver {
    minted: u128,
    /// The worker sessions opened so far, each with the total number of free slots (credits) that it has announced.
    sessions: Vec<(SessionId, u64)>,
    /// All commands so far, from which duplicates are picked.
    commands: Vec<Command>,
    requests: u128,
}

fn pick<T>(items: &[T], at: usize) -> Option<&T> {
    if items.is_empty() {
        None
    } else {
        items.get(at % items.len())
    }
}

/// Returns the commands that set up a run: its limit rules, its feature level, and its tenants in addition to the
/// built-in ones.
pub fn setup_commands(level: u32) -> Vec<Command> {
    let mut commands = [("acme", 300), ("umbra", 100)]
        .map(|(tenant, weight)| Command::SetTenant {
            name: name(tenant),
            settings: settings(weight, 0),
            create_only: true,
        })
        .to_vec();
    let rules = [rule(1, "umbra", 0, 1, 2), rule(4, "*", 0, 0, 2), rule(4, "*", 2, 4, 0)];
    commands.extend(rules.map(|rule| Command::SetLimit(Box::new(rule))));
    commands.push(Command::SetLevel { level });
    commands
}

impl Resolver {
    /// Returns a new id. Ids are spread over the whole range, so that their order differs from the order of acceptance.
    fn mint(&mut self) -> u128 {
        self.minted += 1;
        self.minted.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)
    }

    /// Returns the command for an action, or `None` if the action does not apply in the current state.
    pub fn resolve(&mut self, act: &Act, model: &Model, clock: u64, floor: u64) -> Option<Command> {
        let command = self.command(act, model, clock, floor)?;
        self.commands.push(command.clone());
        Some(command)
    }

    fn spec(&mut self, job: &Job, tenant: usize, model: &Model, clock: u64) -> JobSpec {
        let spec = self.plain_spec(job, tenant, model, clock);
        if job.followed { self.with_on_cancel(spec) } else { spec }
    }

    fn plain_spec(&mut self, job: &Job, tenant: usize, model: &Model, clock: u64) -> JobSpec {
        let tenant = name(TENANTS[tenant]);
        let backoff = match job.backoff {
            0 => Backoff::Fixed { delay: 0 },
            1 => Backoff::Fixed { delay: 700 },
            2 => Backoff::Linear { base: 300, cap: 500 },
            3 => Backoff::Exponential {
                base: 100,
                cap: 100_000,
                jitter_percent: 50,
            },
            _ => Backoff::default(),
        };
        let key = job.key.map(|key| name(&format!("key-{key}")));
        // If the API's search of the history had found the key's holder, the API would have responded without proposing
        // a command. A finished holder must therefore have finished after the search.
        let holder = model
            .jobs
            .iter()
            .rev()
            .find(|held| held.spec.tenant == tenant && held.spec.idempotency_key == key);
        let searched = holder
            .filter(|_| key.is_some())
            .and_then(|held| held.ended)
            .map_or(model.index, |index| index - 1);
        JobSpec {
            id: JobId(self.mint()),
            tenant,
            queue: name(QUEUES[job.queue]),
            kind: name(KINDS[job.kind]),
            schema_version: job.version,
            payload: Payload {
                data: Bytes::from_static(b"payload"),
                ..Payload::default()
            },
            priority: Priority::ALL[job.priority],
            available_at: 0,
            idempotency_key: key,
            options: JobOptions {
                max_attempts: job.max_attempts,
                max_crashes: job.max_crashes,
                backoff,
                attempt_timeout: job.timeout,
                fail_on_timeout: job.fail_on_timeout,
                expires_in: job.expires,
                required_labels: if job.labelled { vec![label()] } else { vec![] },
                limits: limits(job),
                preferred_labels: if job.prefers { vec![label()] } else { vec![] },
                slots: job.slots,
                enqueued_by: None,
            }
            .into(),
            ordering: job.ordering.map(|(key, strict)| {
                Box::new(OrderingKey {
                    key: name(ORDERING_KEYS[key]),
                    policy: if strict {
                        OrderingPolicy::Strict
                    } else {
                        OrderingPolicy::SkipDead
                    },
                })
            }),
            metadata: vec![],
            seed: job.seed,
            origin: Origin::Api,
            history_searched: searched,
            start: match job.delay {
                0 => Start::Available,
                delay if delay % 2 == 0 => Start::After(delay),
                delay => Start::At(clock + delay),
            },
            extras: None,
        }
    }

    /// Adds an `on_cancel` job to a job.
    fn with_on_cancel(&mut self, mut spec: JobSpec) -> JobSpec {
        let next = JobSpec {
            id: JobId(self.mint()),
            idempotency_key: None,
            origin: Origin::Cancel,
            ..spec.clone()
        };
        spec.extras = Some(Box::new(JobExtras {
            on_cancel: Some(Box::new(next)),
            ..JobExtras::default()
        }));
        spec
    }

    fn command(&mut self, act: &Act, model: &Model, clock: u64, floor: u64) -> Option<Command> {
        Some(match act {
            Act::Enqueue(job) => Command::Enqueue(Box::new(self.spec(job, job.tenant, model, clock))),
            Act::EnqueueForUnknownTenant(job) => {
                let mut spec = self.spec(job, job.tenant, model, clock);
                spec.tenant = name("nobody");
                Command::Enqueue(Box::new(spec))
            }
            Act::EnqueueMany {
                jobs,
                all_or_nothing,
                twist,
            } => self.many(jobs, *all_or_nothing, *twist, model, clock),
            Act::EnqueueAgain { pick: at, altered } => {
                let mut spec = pick(&model.jobs, *at)?.spec.clone();
                if *altered {
                    spec.payload.data = Bytes::from_static(b"another");
                }
                Command::Enqueue(Box::new(spec))
            }
            Act::Cancel {
                pick: at,
                by_other,
                grace,
            } => {
                // Only a few jobs run at a time, so favour running jobs in order to cover their cancellation too.
                let running: Vec<_> = model.jobs.iter().filter(|job| job.lease.is_some()).collect();
                let some = if at % 4 == 0 { pick(&running, at / 4) } else { None };
                let job = some.copied().or_else(|| pick(&model.jobs, *at))?;
                let tenant = if *by_other {
                    name("acme")
                } else {
                    job.spec.tenant.clone()
                };
                match GRACES[*grace] {
                    None if at % 2 == 0 => Command::Cancel {
                        tenant,
                        job: job.spec.id,
                    },
                    grace => CancelCommand::Jobs {
                        tenant,
                        jobs: vec![job.spec.id, JobId(7), job.spec.id],
                        grace,
                    }
                    .into(),
                }
            }
            Act::Grace {
                tenant,
                of_kind,
                name: at,
                grace,
            } => {
                let (level, names) = match of_kind {
                    true => (LimitLevel::Kind, &KINDS[..]),
                    false => (LimitLevel::Queue, &QUEUES[..]),
                };
                let set = CancelCommand::SetGrace {
                    tenant: name(TENANTS[*tenant]),
                    level,
                    name: name(names[*at]),
                    grace: GRACES[*grace],
                };
                self.request(set.into())
            }
            Act::Defaults {
                tenant,
                of_kind,
                name: at,
                expires_in,
                priority,
            } => {
                let (level, names) = match of_kind {
                    true => (LimitLevel::Kind, &KINDS[..]),
                    false => (LimitLevel::Queue, &QUEUES[..]),
                };
                let set = SetDefaults {
                    tenant: name(TENANTS[*tenant]),
                    level,
                    name: name(names[*at]),
                    clear: OptionSet::EXPIRES_IN.with(OptionSet::PRIORITY, true),
                    set: JobDefaults {
                        expires_in: EXPIRIES[*expires_in],
                        priority: Priority::ALL.get(*priority).copied(),
                        ..JobDefaults::default()
                    },
                };
                self.request(set.into())
            }
            Act::Redrive { pick: at, by_other } => {
                // The API itself rejects a job that is no longer in the core's memory if the job cannot be redriven or
                // belongs to another tenant.
                let may = |job: &&crate::model::Job| {
                    job.ended.is_none_or(|index| index >= floor) || (model.may_redrive(job) && !by_other)
                };
                let jobs: Vec<_> = model
                    .jobs
                    .iter()
                    .filter(|job| !job.is_live() || at % 5 == 0)
                    .filter(may)
                    .collect();
                let old = pick(&jobs, *at)?;
                let (from, mut spec) = (old.spec.id, old.spec.clone());
                spec.id = JobId(self.mint());
                spec.available_at = 0;
                spec.start = Start::Available;
                spec.idempotency_key = None;
                spec.origin = Origin::Redrive;
                spec.history_searched = model.index;
                if spec.extras.take().is_some_and(|extras| extras.on_cancel.is_some()) {
                    spec = self.with_on_cancel(spec);
                }
                if *by_other {
                    spec.tenant = name(if &*spec.tenant == "acme" { "default" } else { "acme" });
                }
                let many = pick(&model.redrives, *at).filter(|_| at % 3 == 0);
                Command::Redrive {
                    from,
                    spec: Box::new(spec),
                    by: many.map_or(0, |redrive| redrive.id),
                }
            }
            Act::Open { class: number, credits } => {
                let session = SessionId(self.mint());
                self.sessions.push((session, *credits));
                Command::OpenSession(Box::new(SessionSpec {
                    session,
                    node: 1 + *number as u64 % 3,
                    worker: name("worker"),
                    class: class(*number),
                    ttl: 10_000,
                    proposed_after: model.index,
                    confirms_starts: false,
                }))
            }
            Act::Report { session, ends, credits } => {
                let open: Vec<_> = (0..self.sessions.len())
                    .filter(|at| model.session(self.sessions[*at].0).is_none_or(|session| session.open))
                    .collect();
                let (session, given) = &mut self.sessions[*pick(&open, *session)?];
                *given += credits;
                let held: Vec<_> = model
                    .jobs
                    .iter()
                    .filter_map(|job| {
                        job.lease
                            .filter(|lease| lease.session == *session)
                            .map(|lease| (job.spec.id, lease.id))
                    })
                    .collect();
                let results = ends
                    .iter()
                    .filter_map(|(at, end)| pick(&held, *at).map(|(job, lease)| (*job, *lease, end)))
                    .map(|(job, lease, end)| {
                        let asked = model.job(job).is_some_and(|job| job.cancel_asked);
                        // A worker that was notified of a cancellation reports the job as cancelled instead of failed.
                        let outcome = match end {
                            End::Fail { .. } if asked => AttemptOutcome::Cancelled,
                            end => outcome(end),
                        };
                        AttemptReport { job, lease, outcome }
                    })
                    .collect();
                Command::Report {
                    session: *session,
                    results,
                    credit_total: *given,
                }
            }
            Act::ReportLate { pick: at, end } => {
                let over: Vec<_> = model
                    .jobs
                    .iter()
                    .flat_map(|job| {
                        job.leases
                            .iter()
                            .map(|(lease, session, _)| (job.spec.id, *lease, *session))
                    })
                    .collect();
                let (job, lease, session) = *pick(&over, *at)?;
                let results = vec![AttemptReport {
                    job,
                    lease,
                    outcome: outcome(end),
                }];
                Command::Report {
                    session,
                    results,
                    credit_total: 0,
                }
            }
            Act::ReportForOther { pick: at, end } => {
                let held: Vec<_> = model
                    .jobs
                    .iter()
                    .filter_map(|job| job.lease.map(|lease| (job.spec.id, lease)))
                    .collect();
                let (job, lease) = *pick(&held, *at)?;
                let session = self
                    .sessions
                    .iter()
                    .map(|(session, _)| *session)
                    .find(|other| *other != lease.session)?;
                let results = vec![AttemptReport {
                    job,
                    lease: lease.id,
                    outcome: outcome(end),
                }];
                Command::Report {
                    session,
                    results,
                    credit_total: 0,
                }
            }
            Act::Step { pick: at, name: step } => {
                let leases = model.jobs.iter().filter_map(|job| Some((job, job.leases.last()?.0)));
                let leases: Vec<_> = leases.collect();
                let running: Vec<_> = leases.iter().filter(|(job, _)| job.lease.is_some()).collect();
                let some = if at % 4 == 0 {
                    None
                } else {
                    pick(&running, at / 4).copied()
                };
                let (job, lease) = some.or_else(|| pick(&leases, *at))?;
                Command::KeepStep(Box::new(StepReport {
                    tenant: job.spec.tenant.clone(),
                    job: job.spec.id,
                    lease: *lease,
                    step: Step {
                        name: name(["charge", "ship", "thank"][*step]),
                        result: Bytes::from_static(b"7"),
                        ..Step::default()
                    },
                    after: None,
                }))
            }
            Act::Quiet(at) => Command::QuietSession {
                session: pick(&self.sessions, *at)?.0,
            },
            Act::Close(at) => Command::CloseSession {
                session: pick(&self.sessions, *at)?.0,
            },
            Act::Lose(at) => Command::LoseSession {
                session: pick(&self.sessions, *at)?.0,
            },
            Act::Vouch(at) => Command::Vouch {
                sessions: vec![pick(&self.sessions, *at)?.0],
            },
            Act::SetTenant {
                tenant,
                weight,
                guarantee,
                aging: 1,
                create_only: false,
                ..
            } => self.request(Command::ChangeTenant {
                name: name(TENANTS[*tenant]),
                changes: Box::new(TenantChanges {
                    weight: Some(settings(*weight, 0).weight),
                    guaranteed_slots: Some(GUARANTEES[*guarantee]),
                    ..TenantChanges::default()
                }),
            }),
            Act::SetTenant {
                tenant,
                weight,
                quota,
                aging,
                guarantee,
                create_only,
            } => self.request(Command::SetTenant {
                name: name(TENANTS[*tenant]),
                settings: TenantSettings {
                    aging: [30_000, 0, AGING_STRICT, AGING_STRICT - 1][*aging],
                    guaranteed_slots: GUARANTEES[*guarantee],
                    ..settings(*weight, *quota)
                },
                create_only: *create_only,
            }),
            Act::SetLimit {
                level,
                tenants,
                names,
                rate,
                concurrency,
            } => {
                let tenants = ["*", "default", "acme", "a*", "late"][*tenants];
                self.request(Command::SetLimit(Box::new(rule(
                    *level,
                    tenants,
                    *names,
                    *rate,
                    *concurrency,
                ))))
            }
            Act::SetSharedLimit {
                level,
                tenants,
                names,
                rate,
                concurrency,
            } => {
                let tenants = SHARED_PATTERNS[*tenants % SHARED_PATTERNS.len()];
                let mut rule = rule(*level, tenants, *names, *rate, *concurrency);
                rule.selector.shared = true;
                self.request(Command::SetLimit(Box::new(rule)))
            }
            Act::DeleteLimit(at) => {
                let selector = pick(&model.rules, *at)?.selector.clone();
                self.request(Command::DeleteLimit(selector))
            }
            Act::OpenKey { tenant, key, shared } => self.request(Command::OpenKey {
                shared: *shared,
                tenant: name(TENANTS[*tenant]),
                key: name(LIMIT_KEYS[*key]),
            }),
            Act::ReleaseOrder(at) => {
                let hold = pick(&model.holds, *at)?;
                self.request(Command::ReleaseOrder {
                    tenant: hold.group.tenant.clone(),
                    queue: hold.group.queue.clone(),
                    key: hold.group.key.clone(),
                })
            }
            Act::SetQueueWeight { tenant, queue, weight } => self.request(Command::SetQueueWeight {
                tenant: name(TENANTS[*tenant]),
                queue: name(QUEUES[*queue]),
                weight: *weight,
            }),
            Act::Pause { tenant, queue, paused } => self.request(Command::PauseQueue {
                tenant: name(TENANTS[*tenant]),
                queue: name(QUEUES[*queue]),
                paused: *paused,
                note: name("by script"),
            }),
            Act::PauseKind { tenant, kind, paused } => self.request(Command::PauseKind {
                tenant: name(TENANTS[*tenant]),
                kind: name(KINDS[*kind]),
                paused: *paused,
                note: name("by script"),
            }),
            Act::SetPriority {
                picks,
                priority,
                by_other,
            } => {
                let first = pick(&model.jobs, picks[0])?.spec.tenant.clone();
                let jobs = picks.iter().filter_map(|at| pick(&model.jobs, *at));
                self.request(Command::SetPriority {
                    tenant: if *by_other { name("acme") } else { first },
                    jobs: jobs.map(|job| job.spec.id).collect(),
                    priority: Priority::ALL[*priority],
                })
            }
            Act::SendNote {
                pick: at,
                late,
                done,
                checkpoint,
            } => {
                let running: Vec<_> = model.jobs.iter().filter(|job| job.lease.is_some()).collect();
                let job = if at % 5 == 0 {
                    pick(&model.jobs, at / 5)
                } else {
                    pick(&running, *at).copied()
                }?;
                let progress = done.map(|done| Progress {
                    done,
                    total: 5,
                    ..Progress::default()
                });
                Command::Notes {
                    said_at: clock.saturating_sub(*late),
                    notes: vec![Note {
                        checkpoint: checkpoint.map(|state| Bytes::from(vec![state; usize::from(state)])),
                        progress,
                        lines: done.map(|done| {
                            let line = LogLine {
                                at: clock,
                                text: name("line"),
                            };
                            let log = Log {
                                before: done,
                                lines: vec![line; 2],
                            };
                            Box::new(NewLines {
                                counted: done % 2 == 0,
                                log,
                            })
                        }),
                        ..Note::heartbeat(job.spec.id, job.leases.last()?.0)
                    }],
                }
            }
            Act::Keep(time) => {
                let all = Keep {
                    queue: "".into(),
                    kind: name(""),
                    state: None,
                    time: *time,
                };
                let retention = Some(vec![all]);
                let set = SetHistory {
                    retention,
                    ..SetHistory::default()
                };
                self.request(HistoryCommand::Set(set).into())
            }
            Act::RedriveMany(tenant) => {
                let redrive = Redrive {
                    id: self.mint() as u64,
                    tenant: name(TENANTS[*tenant]),
                    jobs: JobFilter::default(),
                    rate: None,
                    limit: 0,
                    payload: None,
                    replay: false,
                    include_older: false,
                    keep_steps: false,
                    tenants: None,
                    skip_superseded: false,
                };
                self.request(DeadCommand::Redrive(Box::new(redrive)).into())
            }
            Act::StopRedrive(at) => {
                let redrive = pick(&model.redrives, *at)?;
                let tenant = if at % 5 == 0 {
                    name("umbra")
                } else {
                    redrive.tenant.clone()
                };
                self.request(DeadCommand::StopRedrive { tenant, id: redrive.id }.into())
            }
            Act::Tick => Command::Tick,
            Act::Level(level) => Command::SetLevel { level: *level },
            Act::Bootstrap(cluster) => Command::Bootstrap {
                cluster: 1 + u128::from(*cluster),
                history: None,
            },
            Act::Repeat(at) => pick(&self.commands, *at)?.clone(),
        })
    }

    /// Wraps an administrative command as a request. Most get a new request id, some reuse an earlier id, and some get
    /// none.
    fn request(&mut self, command: Command) -> Command {
        self.requests += 1;
        let request = match self.requests % 8 {
            0 => return command,
            1 => self.requests / 2,
            _ => self.requests,
        };
        Command::Once {
            request: RequestId(request),
            fingerprint: command.fingerprint(),
            proposed_after: 0,
            command: Box::new(command),
        }
    }

    fn many(&mut self, jobs: &[Job], all_or_nothing: bool, twist: usize, model: &Model, clock: u64) -> Command {
        let tenant = jobs[0].tenant;
        let mut jobs: Vec<_> = jobs.iter().map(|job| self.spec(job, tenant, model, clock)).collect();
        let existing = model.jobs.iter().rev().find(|job| *job.spec.tenant == *TENANTS[tenant]);
        let again = if twist > 2 {
            existing.map(|job| job.spec.clone())
        } else {
            Some(jobs[0].clone())
        };
        if let Some(mut again) = again.filter(|_| twist > 0) {
            if twist.is_multiple_of(2) {
                again.payload.data = Bytes::from_static(b"another");
            }
            jobs.push(again);
        }
        Command::EnqueueMany { jobs, all_or_nothing }
    }
}
