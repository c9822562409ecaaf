//! Checks that the cost of a log entry does not depend on how much is stored.
//!
//! For each kind of stored row, an entry that enqueues, starts and finishes one plain job is timed alternately on a
//! state with many such rows and on an empty state. The process fails if a ratio is above 1.5. Kinds with a fixed
//! maximum are filled to that maximum. Singleton rows and the rows of cluster members are not covered.
//!
//! `cargo run --release -p muster-core --example entry_cost
//! [-- <rows, default 100000> <entries per turn, default 20000>]`

use std::hint::black_box;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use muster_core::*;

/// The same allocator as the server.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const RATIO_MAX: f64 = 1.5;
const TURNS: usize = 5;
const DAY: Millis = 24 * 3_600_000;
/// The worker session that runs the measured jobs, and the session that runs the jobs that fill the state with rows.
const PLAIN: SessionId = SessionId(1);
const SETUP: SessionId = SessionId(2);

/// A type of stored row whose effect on entry cost is measured: its name, a predicate that matches its rows, and a
/// function that stores the n-th row.
type Kind = (&'static str, fn(&Row) -> bool, fn(&mut Log, u64));

macro_rules! is {
    ($variant:ident) => {
        |row| matches!(row, Row::$variant(_))
    };
}

const KINDS: &[Kind] = &[
    ("tenants", is!(Tenant), |log, n| drop(log.tenant(n))),
    ("waiting jobs", is!(Job), |log, n| log.enqueue(n, |_| {})),
    ("scheduled jobs", is!(Job), |log, n| {
        log.enqueue(n, |job| job.start = Start::After(DAY + n));
    }),
    ("lanes", is!(Job), |log, n| log.enqueue(n, |job| job.queue = name(n))),
    ("finished jobs", is!(Ended), |log, n| log.finish(n, true, |_| {})),
    ("run times of kinds", is!(KindCost), |log, n| {
        log.finish(n, true, |job| job.kind = name(n % 1_000));
    }),
    ("groups of dead jobs", is!(DeadGroups), |log, n| {
        log.finish(2 * n + 1, false, |_| {});
    }),
    ("held ordering keys", is!(Order), held_order),
    ("timed unique keys", is!(UniqueKey), unique_key),
    ("leases with progress, checkpoint and log", is!(JobLog), noted_lease),
    ("sessions and fleets", is!(Fleet), |log, n| {
        log.open(SessionId(u128::from(n) + 3), &format!("idle-{n}"), "idle");
    }),
    ("paused queues", is!(Queue), paused_queue),
    ("limiters", is!(Gate), paused_kind),
    ("limit rules", is!(Limit), limit_rule),
    ("cancel graces", is!(Grace), grace),
    ("defaults", is!(Defaults), defaults),
    ("API keys", is!(Key), api_key),
    ("administrative requests", is!(Request), request),
    ("redrives", is!(Redrive), redrive),
    ("schedules and their ticks", is!(Schedule), schedule),
    ("calendars", is!(Calendar), calendar),
    ("workflows and parent results", is!(WorkflowParent), workflow),
    ("batches", is!(Batch), batch),
    ("stored events", is!(KeptEvent), event),
    ("event rules", is!(EventRule), event_rule),
];

#[derive(Default)]
struct Log {
    core: Core,
    index: LogIndex,
    ids: u128,
    /// The success report for the measured job that is currently running, to be sent in the next log entry.
    running: Option<AttemptReport>,
}

fn name(n: u64) -> Name {
    format!("n{n}").into()
}

fn success() -> AttemptOutcome {
    AttemptOutcome::Succeeded { result: Bytes::new() }
}

/// Returns the CPU time that this thread has used, which excludes other load on the machine.
fn thread_time() -> Duration {
    // The kernel updates this counter when the thread is scheduled.
    std::thread::yield_now();
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    Duration::from_nanos(text.split(' ').next().and_then(|ns| ns.parse().ok()).unwrap_or(0))
}

impl Log {
    fn new() -> Self {
        let mut log = Self::default();
        log.one(Command::SetLevel { level: LEVEL_MAX });
        log.open(PLAIN, "plain", ANY_KIND);
        log.open(SETUP, "setup", ANY_KIND);
        log
    }

    /// Applies a log entry, together with the state machine calls that a leader makes before and after it. Returns a
    /// success report for the job that the entry started, if any.
    fn apply(&mut self, commands: Vec<Command>) -> Option<AttemptReport> {
        self.index += 1;
        let batch = CommandBatch {
            // The timestamp is constant, so that no row expires.
            stamped_at: 20_000 * DAY,
            commands,
            memory: self.core.memory_budget_for_entry(1 << 40, u64::MAX),
        };
        let applied = self.core.apply(self.index, batch);
        black_box((self.core.memory(), self.core.next_wake()));
        applied.events.into_iter().find_map(|event| match event {
            Event::Assigned(job) => Some(AttemptReport {
                job: job.spec.id,
                lease: job.lease,
                outcome: success(),
            }),
            _ => None,
        })
    }

    fn one(&mut self, command: impl Into<Command>) -> Option<AttemptReport> {
        self.apply(vec![command.into()])
    }

    fn open(&mut self, session: SessionId, queue: &str, kind: &str) {
        let class = WorkerClass {
            tenants: Vec::new(),
            queues: vec![queue.into()],
            kinds: vec![KindVersions {
                kind: kind.into(),
                ..KindVersions::any()
            }],
            labels: Vec::new(),
            slots: 1,
            sqs_only: false,
        };
        let spec = SessionSpec {
            session,
            node: 1,
            worker: "worker".into(),
            class,
            ttl: 10_000,
            proposed_after: self.index,
            confirms_starts: false,
        };
        self.apply(vec![Command::OpenSession(spec.into()), report(session, None)]);
    }

    /// Creates a new tenant to own the n-th stored item, so that per-tenant limits do not cap the number of items.
    fn tenant(&mut self, n: u64) -> Name {
        self.one(Command::SetTenant {
            name: name(n),
            settings: TenantSettings::default(),
            create_only: true,
        });
        name(n)
    }

    /// Builds a job that no worker accepts. It belongs to the default tenant, like the measured jobs, if `n` is even,
    /// and to a new tenant otherwise.
    fn job(&mut self, n: u64) -> JobSpec {
        self.ids += 1;
        JobSpec {
            id: JobId(self.ids << 64),
            tenant: if n.is_multiple_of(2) {
                DEFAULT_TENANT.into()
            } else {
                self.tenant(n)
            },
            queue: "waiting".into(),
            kind: "mail".into(),
            schema_version: 1,
            payload: Payload::default(),
            priority: Priority::Normal,
            available_at: 0,
            idempotency_key: None,
            options: JobOptions::default().into(),
            ordering: None,
            metadata: Vec::new(),
            seed: n,
            origin: Origin::Api,
            history_searched: u64::MAX,
            start: Start::default(),
            extras: None,
        }
    }

    fn enqueue(&mut self, n: u64, change: impl FnOnce(&mut JobSpec)) {
        let mut job = self.job(n);
        change(&mut job);
        self.one(Command::Enqueue(job.into()));
    }

    fn start(&mut self, n: u64, change: impl FnOnce(&mut JobSpec)) -> Option<AttemptReport> {
        let mut job = self.job(n);
        job.queue = "setup".into();
        change(&mut job);
        self.one(Command::Enqueue(job.into()))
    }

    fn finish(&mut self, n: u64, succeeds: bool, change: impl FnOnce(&mut JobSpec)) {
        let mut started = self.start(n, change);
        if let Some(report) = started.as_mut().filter(|_| !succeeds) {
            report.outcome = AttemptOutcome::Failed {
                error: JobError::default(),
                retryable: false,
                retry_after: 0,
            };
        }
        self.one(report(SETUP, started));
    }

    /// Applies `entries` log entries that each finish one simple job and enqueue and start the next, and returns the
    /// mean CPU time per entry.
    fn turn(&mut self, entries: u32) -> Duration {
        self.core.take_changes();
        let start_time = thread_time();
        for _ in 0..entries {
            let mut job = self.job(0);
            job.queue = "plain".into();
            let finished = report(PLAIN, self.running.take());
            self.running = self.apply(vec![finished, Command::Enqueue(job.into())]);
            assert!(self.running.is_some(), "the plain job starts in its entry");
        }
        thread_time().saturating_sub(start_time) / entries
    }
}

fn report(session: SessionId, result: Option<AttemptReport>) -> Command {
    Command::Report {
        session,
        results: result.into_iter().collect(),
        credit_total: 1 << 40,
    }
}

fn held_order(log: &mut Log, n: u64) {
    let (key, policy) = (name(n), OrderingPolicy::Strict);
    log.finish(n, false, |job| job.ordering = Some(OrderingKey { key, policy }.into()));
}

fn unique_key(log: &mut Log, n: u64) {
    let unique = Unique {
        key: name(n),
        until: Until::For(DAY),
        on_conflict: OnConflict::Reject,
        max_wait: 0,
    };
    log.finish(n, true, |job| job.extras = Some(Box::new(unique.into())));
}

fn noted_lease(log: &mut Log, n: u64) {
    let Some(started) = log.start(n, |job| job.extras.get_or_insert_default().heartbeat_timeout = DAY) else {
        return;
    };
    let lines = vec![LogLine { at: 1, text: name(n) }];
    let note = Note {
        progress: Some(Progress {
            done: 1,
            total: 2,
            unit: Name::default(),
            message: Name::default(),
        }),
        checkpoint: Some(Bytes::from_static(b"1")),
        lines: Some(Box::new(NewLines {
            counted: true,
            log: muster_core::Log { before: 0, lines },
        })),
        ..Note::heartbeat(started.job, started.lease)
    };
    log.one(Command::Notes {
        said_at: 1,
        notes: vec![note],
    });
}

fn paused_queue(log: &mut Log, n: u64) {
    let (tenant, queue, note) = (log.tenant(n), name(n), Name::default());
    log.one(Command::PauseQueue {
        tenant,
        queue,
        paused: true,
        note,
    });
}

fn paused_kind(log: &mut Log, n: u64) {
    let (tenant, kind, note) = (log.tenant(n), name(n), Name::default());
    log.one(Command::PauseKind {
        tenant,
        kind,
        paused: true,
        note,
    });
}

fn limit_rule(log: &mut Log, n: u64) {
    let rule = LimitRule {
        selector: LimitSelector {
            level: LimitLevel::Queue,
            tenants: log.tenant(n),
            names: name(n),
            shared: false,
        },
        rate: None,
        concurrency: 1,
        note: Name::default(),
    };
    log.one(Command::SetLimit(rule.into()));
}

fn grace(log: &mut Log, n: u64) {
    let (tenant, level) = (log.tenant(n), LimitLevel::Kind);
    log.one(CancelCommand::SetGrace {
        tenant,
        level,
        name: name(n),
        grace: Some(1),
    });
}

fn defaults(log: &mut Log, n: u64) {
    let set = JobDefaults {
        max_attempts: Some(3),
        ..JobDefaults::default()
    };
    let (tenant, level, clear) = (log.tenant(n), LimitLevel::Kind, OptionSet::default());
    log.one(SetDefaults {
        tenant,
        level,
        name: name(n),
        clear,
        set,
    });
}

fn api_key(log: &mut Log, n: u64) {
    let tenant = log.tenant(n);
    let grant = Grant {
        tenant: log.core.tenant_id(&tenant),
        role: Role::Worker,
    };
    let key = IdentityCommand::CreateKey {
        id: n + 1,
        hash: [0; 32],
        name: name(n),
        grants: Arc::new([grant]),
        expires_at: 0,
        provisioning: None,
    };
    log.one(Command::Identity(key.into()));
}

fn request(log: &mut Log, n: u64) {
    let (tenant, key) = (DEFAULT_TENANT.into(), name(n));
    log.one(Command::Once {
        request: RequestId(n.into()),
        fingerprint: n,
        proposed_after: log.index,
        command: Box::new(Command::OpenKey {
            tenant,
            key,
            shared: false,
        }),
    });
}

fn redrive(log: &mut Log, n: u64) {
    let redrive = Redrive {
        id: n + 1,
        tenant: log.tenant(n),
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
    log.one(DeadCommand::Redrive(redrive.into()));
}

fn schedule(log: &mut Log, n: u64) {
    let spec = ScheduleSpec {
        timing: Timing::Every { period: DAY },
        zone: "UTC".into(),
        starts_at: 0,
        ends_at: 0,
        jitter: 0,
        overlap: Overlap::Allow,
        catch_up: CatchUp::None,
        except: Vec::new(),
        job: log.job(2 * n + 1),
    };
    log.one(ScheduleCommand::Set {
        name: name(n),
        spec: spec.into(),
        create: true,
    });
}

fn calendar(log: &mut Log, n: u64) {
    let tenant = log.tenant(n);
    log.one(ScheduleCommand::SetCalendar {
        tenant,
        name: name(n),
        days: Arc::new([]),
    });
}

/// Stores a workflow of two jobs, of which the first has finished.
fn workflow(log: &mut Log, n: u64) {
    let template = log.job(n);
    let step = |position: u32| {
        let mut job = template.clone();
        job.id = template.id.member(position);
        let parents = (0..position).map(|position| Parent {
            position,
            need: Need::Succeeded,
        });
        job.extras.get_or_insert_default().member = Some(Box::new(WorkflowJob {
            workflow: template.id,
            position,
            name: name(position.into()),
            parents: parents.collect(),
        }));
        job
    };
    let jobs = vec![
        JobSpec {
            queue: "setup".into(),
            ..step(0)
        },
        step(1),
    ];
    let started = log.one(WorkflowCommand::Run {
        tenant: template.tenant,
        id: template.id,
        name: name(n),
        jobs,
    });
    log.one(report(SETUP, started));
}

fn batch(log: &mut Log, n: u64) {
    let job = log.job(2 * n + 1);
    log.one(BatchCommand::Open(NewBatch {
        tenant: job.tenant,
        id: job.id,
        name: name(n),
        parent: None,
        occasions: Vec::new(),
        callbacks: Vec::new(),
    }));
}

fn event(log: &mut Log, n: u64) {
    let call = log.job(n);
    log.one(EventCommand::Publish(NewEvent::new(name(n), name(n), DAY, call)));
}

fn event_rule(log: &mut Log, n: u64) {
    let job = log.job(2 * n + 1);
    log.one(EventCommand::SetRule(EventRule {
        name: name(n),
        event: name(n),
        filter: Vec::new(),
        job,
    }));
}

fn main() -> ExitCode {
    let argument = |at: usize| std::env::args().nth(at).and_then(|text| text.parse().ok());
    let (rows, entries): (u32, u32) = (argument(1).unwrap_or(100_000), argument(2).unwrap_or(20_000));
    println!(
        "{:<42}{:>8}{:>10}{:>10}{:>7}",
        "Stored", "Rows", "Empty", "Filled", "Ratio"
    );
    let mut exit = ExitCode::SUCCESS;
    for (what, is_kind, store) in KINDS {
        let (mut empty, mut filled) = (Log::new(), Log::new());
        (0..rows).for_each(|n| store(&mut filled, n.into()));
        let stored = filled.core.rows().into_iter().filter(is_kind).count();
        assert!(stored >= rows.min(1_000) as usize, "only {stored} {what} were stored");
        let (mut without, mut with) = (Duration::MAX, Duration::MAX);
        for _ in 0..TURNS {
            without = without.min(empty.turn(entries));
            with = with.min(filled.turn(entries));
        }
        let ratio = with.div_duration_f64(without);
        println!("{what:<42}{stored:>8}{without:>10.1?}{with:>10.1?}{ratio:>7.2}");
        if ratio > RATIO_MAX {
            exit = ExitCode::FAILURE;
        }
    }
    exit
}
