//! Measures the single-threaded speed and memory of the core for several backlog sizes and numbers of tenants and limit
//! keys.
//!
//! It reports the cost of accepting a job and of finishing one and starting the next, in batches of 1,000. It also
//! reports the slowest batch, and the time to add or remove the first worker of a class.
//!
//! `cargo run --release -p muster-core --example core_speed [-- <queued> <tenants> <limit keys> <named> <shared>]`
//!
//! If `named` is 1, every job has its own idempotency key and ordering key. If `shared` is 1, all tenants wait for a
//! shared concurrency limit on each key.

use std::process::ExitStatus;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use muster_core::*;

/// The same allocator as the server. The choice matters because a backlog consists of many small allocations.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const BATCH: usize = 1_000;
const PAYLOAD: usize = 256;

struct Load {
    core: Core,
    index: u64,
    now: u64,
    next: u128,
    tenants: Vec<Name>,
    /// The limit keys that the benchmark's jobs carry, or empty if they have none. Each key has a concurrency limit
    /// that is too high to block any job, unless it is shared.
    keys: Vec<Name>,
    named: bool,
    running: Vec<(JobId, LeaseId)>,
    credits: u64,
}

impl Load {
    fn new(tenants: usize, keys: usize, named: bool, shared: bool) -> Self {
        let names: Vec<Name> = (0..tenants).map(|i| format!("tenant-{i}").into()).collect();
        let mut load = Self {
            core: Core::new(),
            index: 0,
            now: 1_700_000_000_000,
            next: 1 << 100,
            tenants: names,
            keys: (0..keys).map(|i| format!("key-{i}").into()).collect(),
            named,
            running: Vec::new(),
            // Spare slots make the shared limit the bottleneck.
            credits: if shared { BATCH as u64 } else { 0 },
        };
        for chunk in load.tenants.clone().chunks(BATCH) {
            let set = |name: &Name| Command::SetTenant {
                name: name.clone(),
                settings: TenantSettings::default(),
                create_only: true,
            };
            load.apply(chunk.iter().map(set).collect());
        }
        if shared {
            load.apply(vec![Command::SetLevel { level: LEVEL_MAX }]);
        }
        load.apply(vec![Command::SetLimit(Box::new(LimitRule {
            selector: LimitSelector {
                level: LimitLevel::Key,
                tenants: "*".into(),
                names: "key-*".into(),
                shared,
            },
            rate: None,
            concurrency: if shared { BATCH / keys.max(1) } else { 1_000_000 } as u32,
            note: "".into(),
        }))]);
        let open = (0..8).map(|session| load.open(session, 10_000));
        load.apply(open.collect());
        load
    }

    /// Returns a command that opens a worker session with `slots` slots. The scheduler groups workers with different
    /// slot counts into different classes.
    fn open(&self, session: u128, slots: u32) -> Command {
        let kind = KindVersions {
            kind: "mail".into(),
            min_version: 1,
            max_version: 1,
        };
        Command::OpenSession(Box::new(SessionSpec {
            session: SessionId(session),
            node: 1,
            worker: "worker".into(),
            class: WorkerClass {
                tenants: Vec::new(),
                queues: Vec::new(),
                kinds: vec![kind],
                labels: Vec::new(),
                slots,
                sqs_only: false,
            },
            ttl: 10_000,
            proposed_after: self.index,
            confirms_starts: false,
        }))
    }

    /// Builds a batch of enqueue commands. Each job has its own allocations, as it would if it were decoded from a log
    /// entry.
    fn jobs(&mut self) -> Vec<Command> {
        (0..BATCH)
            .map(|_| {
                self.next += 0x9_e377_9b97_f4a7_c15f;
                let number = (self.next >> 3) as usize;
                let tenant = &self.tenants[number % self.tenants.len()];
                let job_key = self.named.then(|| Name::from(format!("name-{number}")));
                let key = (!self.keys.is_empty()).then(|| LimitKey {
                    key: Arc::from(&*self.keys[number % self.keys.len()]),
                    cost: 1,
                });
                Command::Enqueue(Box::new(JobSpec {
                    id: JobId(self.next),
                    tenant: Arc::from(&**tenant),
                    queue: Arc::from("default"),
                    kind: Arc::from("mail"),
                    schema_version: 1,
                    payload: Payload {
                        data: Bytes::from(vec![7_u8; PAYLOAD]),
                        content_type: Arc::from("application/json"),
                        encoding: Encoding::Identity,
                        digest: 0,
                    },
                    priority: Priority::Normal,
                    available_at: 0,
                    idempotency_key: job_key.clone(),
                    options: JobOptions {
                        limits: JobLimits {
                            keys: key.into_iter().collect(),
                            ..JobLimits::default()
                        },
                        ..JobOptions::default()
                    }
                    .into(),
                    ordering: job_key.map(|key| {
                        Box::new(OrderingKey {
                            key,
                            policy: OrderingPolicy::SkipDead,
                        })
                    }),
                    metadata: Vec::new(),
                    seed: 1,
                    origin: Origin::Api,
                    history_searched: self.index,
                    start: Default::default(),
                    extras: None,
                }))
            })
            .collect()
    }

    fn reports(&mut self) -> Vec<Command> {
        let running = std::mem::take(&mut self.running);
        self.credits += BATCH as u64;
        let share = running.len().div_ceil(8).max(1);
        let mut reports: Vec<Command> = running
            .chunks(share)
            .zip(0_u128..)
            .map(|(chunk, session)| Command::Report {
                session: SessionId(session),
                results: chunk
                    .iter()
                    .map(|(job, lease)| AttemptReport {
                        job: *job,
                        lease: *lease,
                        outcome: AttemptOutcome::Succeeded { result: Bytes::new() },
                    })
                    .collect(),
                credit_total: self.credits.div_ceil(8),
            })
            .collect();
        for session in reports.len() as u128..8 {
            let credit_total = self.credits.div_ceil(8);
            reports.push(Command::Report {
                session: SessionId(session),
                results: Vec::new(),
                credit_total,
            });
        }
        reports
    }

    fn apply(&mut self, commands: Vec<Command>) {
        self.index += 1;
        self.now += 1;
        let applied = self.core.apply(
            self.index,
            CommandBatch {
                stamped_at: self.now,
                commands,
                memory: None,
            },
        );
        for event in applied.events {
            if let Event::Assigned(assignment) = event {
                self.running.push((assignment.spec.id, assignment.lease));
            }
        }
    }
}

/// Returns the resident memory of this process in bytes.
fn resident() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status
        .lines()
        .find(|line| line.starts_with("VmRSS:"))
        .unwrap_or_default();
    line.split_whitespace()
        .nth(1)
        .and_then(|kb| kb.parse::<u64>().ok())
        .unwrap_or(0)
        * 1024
}

/// Returns the CPU time that this thread has used, which excludes other load on the machine.
fn thread_time() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    Duration::from_nanos(
        text.split_whitespace()
            .next()
            .and_then(|ns| ns.parse().ok())
            .unwrap_or(0),
    )
}

/// Times the log entries that add and remove a worker unlike any other, for which the scheduler must create a new
/// worker class. Returns the longer duration.
#[expect(clippy::disallowed_methods, reason = "this measures the core and is not part of it")]
fn new_class(load: &mut Load) -> Duration {
    let session = SessionId(8);
    let both = [load.open(session.0, 9_999), Command::CloseSession { session }];
    let times = both.map(|command| {
        let start = Instant::now();
        load.apply(vec![command]);
        start.elapsed()
    });
    times[0].max(times[1])
}

#[expect(clippy::disallowed_methods, reason = "this measures the core and is not part of it")]
fn measure(backlog: usize, tenants: usize, keys: usize, named: usize, shared: usize) {
    let mut load = Load::new(tenants, keys, named == 1, shared == 1);
    let before = resident();
    let mut longest = Duration::ZERO;
    for round in 0..backlog / BATCH {
        let jobs = load.jobs();
        let start = Instant::now();
        load.apply(jobs);
        longest = longest.max(start.elapsed());
        if round % 50 == 0 {
            load.core.take_changes();
        }
    }
    load.core.take_changes();
    let per_job = resident().saturating_sub(before) / backlog.max(1) as u64;
    let new_class = new_class(&mut load);
    let rounds = 500;
    let (mut accepting, mut running) = (Duration::ZERO, Duration::ZERO);
    for round in 0..rounds + 50 {
        // Building the commands stands in for decoding them, which is not part of the core and is not timed.
        let jobs = load.jobs();
        let reports = load.reports();
        let from = thread_time();
        load.apply(jobs);
        let accepted = thread_time();
        load.apply(reports);
        let finished = thread_time();
        if round >= 50 {
            accepting += accepted.saturating_sub(from);
            running += finished.saturating_sub(accepted);
        }
        if round % 50 == 0 {
            load.core.take_changes();
        }
    }
    let jobs = f64::from(rounds) * BATCH as f64;
    println!(
        "{backlog:>10} {tenants:>8} {keys:>8} {named:>6} {shared:>6} {:>10.0} {:>10.0} {:>12.0} {per_job:>10} {:>11.1} {:>13.1}",
        accepting.as_nanos() as f64 / jobs,
        running.as_nanos() as f64 / jobs,
        jobs / (accepting + running).as_secs_f64(),
        longest.as_secs_f64() * 1_000.0,
        new_class.as_secs_f64() * 1_000.0,
    );
}

fn main() {
    let given: Vec<usize> = std::env::args().skip(1).filter_map(|text| text.parse().ok()).collect();
    if let [backlog, tenants, keys, named, shared] = given[..] {
        measure(backlog, tenants, keys, named, shared);
        return;
    }
    println!(
        "{:>10} {:>8} {:>8} {:>6} {:>6} {:>10} {:>10} {:>12} {:>10} {:>11} {:>13}",
        "queued",
        "tenants",
        "keys",
        "named",
        "shared",
        "ns/accept",
        "ns/run",
        "lives/s",
        "bytes/job",
        "longest, ms",
        "new class, ms"
    );
    for row in [
        ["1000", "1", "0", "0", "0"],
        ["10000", "1", "0", "0", "0"],
        ["100000", "1", "0", "0", "0"],
        ["1000000", "1", "0", "0", "0"],
        ["10000000", "1", "0", "0", "0"],
        ["100000", "1", "1000", "0", "0"],
        ["100000", "1", "100000", "0", "0"],
        ["100000", "100", "0", "0", "0"],
        ["100000", "10000", "0", "0", "0"],
        ["100000", "100000", "0", "0", "0"],
        ["1000000", "100000", "0", "0", "0"],
        ["2000000", "1", "0", "1", "0"],
        ["100000", "10", "1", "0", "1"],
        ["100000", "10000", "1", "0", "1"],
    ] {
        // Measure each row in its own process, because reusing memory that an earlier row freed would understate memory
        // use.
        let status = std::env::current_exe().and_then(|this| std::process::Command::new(this).args(row).status());
        assert!(
            status.as_ref().is_ok_and(ExitStatus::success),
            "measuring {row:?}: {status:?}"
        );
    }
}
