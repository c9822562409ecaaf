//! Samples of the commands and rows that span tenants, from release 0.5.

use super::*;

fn shared_rule() -> LimitRule {
    LimitRule {
        selector: LimitSelector {
            level: LimitLevel::Key,
            tenants: "customer-*".into(),
            names: "llm".into(),
            shared: true,
        },
        rate: None,
        concurrency: 2,
        note: "one account".into(),
    }
}

fn defaults() -> JobDefaults {
    JobDefaults {
        fail_on_timeout: Some(true),
        ..JobDefaults::default()
    }
}

fn redrive() -> Box<Redrive> {
    Box::new(Redrive {
        id: 7,
        tenant: "customer-*".into(),
        jobs: JobFilter::default(),
        rate: None,
        limit: 9,
        payload: None,
        replay: false,
        include_older: false,
        keep_steps: false,
        tenants: Some(vec![TenantId(3), TenantId(4)]),
        skip_superseded: true,
    })
}

const SEEN: Seen = Seen {
    ended_index: 11,
    sequence: 12,
};

pub(crate) fn rows() -> Vec<(&'static str, Row)> {
    let gate = SharedGateRow {
        gate: GateRow {
            level: LimitLevel::Key,
            tenant: TenantId(3),
            name: "llm".into(),
            arrival: 1,
            shut_until: 2,
            shut_for: Some(JobId(3)),
            throttled_until: 4,
            paused: None,
            overtaking: Some(Box::new(Overtaking {
                at: 11,
                turn: (12, 13),
                resume: (14, 15),
                booking: Some(Booking {
                    job: JobId(16),
                    turn: (17, 18),
                    cost: 19,
                    since: 20,
                    review_at: 21,
                    until: 22,
                }),
                books_from: 23,
                watched: Some(Watched {
                    turn: (24, 25),
                    granted: 26,
                }),
                polls: vec![27],
                starts_before_booking: 28,
            })),
        },
        tenants: "customer-*".into(),
        order: SharedOrder {
            tokens: 5,
            starts: 6,
            timer: 7,
            skips: true,
            reservation: Some(Reservation::Granted {
                cost: 8,
                since: 1,
                until: 9,
            }),
            reserves_from: 10,
        },
    };
    let pattern = PatternRow {
        level: LimitLevel::Kind,
        name: "mail".into(),
        tenants: "customer-*".into(),
        pause: Some(PatternPause {
            note: "incident".into(),
            by: "operator".into(),
            at: 8,
        }),
        defaults: defaults(),
    };
    let redrive = RedriveRow {
        what: redrive(),
        tenant: ALL_TENANTS,
        begun_at: 1,
        seen: SEEN,
        revived: 2,
        left: 3,
        arrival: 4,
        waits: "".into(),
        ended_at: 0,
        stopped: false,
        skipped: Vec::new(),
        remaining: vec![(TenantId(4), SEEN)],
        warnings: vec![ReasonCount {
            reason: "OLDER_PAYLOAD".into(),
            jobs: 5,
            job: JobId(6),
            message: "message".into(),
        }],
    };
    vec![
        ("row-shared-limit", Row::Limit(shared_rule())),
        ("row-shared-gate", Row::SharedGate(gate.into())),
        ("row-pattern", Row::Pattern(pattern)),
        ("row-redrive-by-pattern", Row::Redrive(redrive)),
    ]
}

pub(crate) fn batch() -> CommandBatch {
    let by_pattern = |change| PatternCommand {
        level: LimitLevel::Queue,
        name: "mail".into(),
        tenants: "*".into(),
        change,
    };
    let (clear, set) = (OptionSet::DEADLINE, Box::new(defaults()));
    let key = IdentityCommand::CreateKey {
        id: 1,
        hash: [1; 32],
        name: "sign-up".into(),
        grants: [Grant {
            tenant: None,
            role: Role::Provisioner,
        }]
        .into(),
        expires_at: 0,
        provisioning: Some(Box::new(Provisioning {
            prefix: "customer-".into(),
            template: TenantId(2),
        })),
    };
    let mut job = spec(3);
    job.options.fail_on_timeout = true;
    let commands = vec![
        by_pattern(PatternChange::Pause("incident".into())).into(),
        by_pattern(PatternChange::Resume).into(),
        by_pattern(PatternChange::Defaults { clear, set }).into(),
        Command::SetLimit(Box::new(shared_rule())),
        Command::OpenKey {
            tenant: "shop".into(),
            key: "llm".into(),
            shared: true,
        },
        DeadCommand::Redrive(redrive()).into(),
        Command::Identity(Box::new(key)),
        TenancyCommand::Provision {
            name: "customer-1".into(),
            template: TenantId(2),
        }
        .into(),
        Command::StoreRecords(Box::new(StoreRecords {
            records: vec![job],
            retain_until: 9,
        })),
    ];
    CommandBatch {
        commands,
        ..super::batch()
    }
}
