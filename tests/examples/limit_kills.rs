//! Checks that rate and concurrency limits are exact across leader failures: `cargo run --release -p muster-tests
//! --example limit_kills -- --kills 200`.
//!
//! Two tenants saturate every limit on three nodes and three workers while the leader is killed repeatedly. Every time
//! window of the recorded log is then checked, using the timestamps of the log entries. The exit status is 1 if a limit
//! was exceeded.

#![allow(clippy::expect_used, reason = "a measurement stops at its first error")]

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Parser;
use muster_client::{Client, Context, Enqueue, JobError, Limit, LimitLevel, LimitSelector, NewTenant, RateLimit};
use muster_client::{RawJob, RawPayload, Worker};
use muster_sim::history::{Applied, LimitLevel as Level, RateLimit as Rate};
use muster_tests::excess::{Limiter, Starts, excess, max_tokens_per_period, recorded_log};
use muster_tests::{BackgroundWorker, Cluster, RECORD_APPLIED, eventually};

const NODES: [u64; 3] = [1, 2, 3];
const TIMEOUT: Duration = Duration::from_mins(1);
/// The minimum number of queued jobs of each type, which keeps the type's rate and concurrency limits saturated.
const BACKLOG: u64 = 80;
/// The number of jobs that must start under a leader before it is killed.
const MIN_STARTS_PER_LEADER: u64 = 10;
/// The maximum random delay before the leader is killed, which keeps kills from being aligned with job starts.
const MAX_KILL_DELAY_MS: u64 = 400;

#[derive(Parser)]
struct Args {
    /// How many leaders to kill.
    #[arg(long, default_value_t = 200)]
    kills: u32,
}

/// A rate or concurrency limit that the test configures and then verifies.
struct Rule {
    level: LimitLevel,
    tenants: &'static str,
    names: &'static str,
    /// The rate limit as (tokens per period, period in milliseconds, burst).
    rate: Option<(u32, u64, u32)>,
    concurrency: u32,
}

const fn rated(
    level: LimitLevel,
    tenants: &'static str,
    names: &'static str,
    count: u32,
    period: u64,
    burst: u32,
) -> Rule {
    Rule {
        level,
        tenants,
        names,
        rate: Some((count, period, burst)),
        concurrency: 0,
    }
}

const fn concurrency_rule(level: LimitLevel, tenants: &'static str, names: &'static str, concurrency: u32) -> Rule {
    Rule {
        level,
        tenants,
        names,
        rate: None,
        concurrency,
    }
}

const RULES: [Rule; 8] = [
    rated(LimitLevel::Cluster, "*", "*", 170, 1_000, 40),
    rated(LimitLevel::Tenant, "limited", "*", 70, 1_000, 20),
    rated(LimitLevel::Kind, "limited", "report", 60, 5_000, 20),
    rated(LimitLevel::Key, "limited", "api", 40, 1_000, 12),
    rated(LimitLevel::Key, "limited", "even", 10, 1_000, 1),
    rated(LimitLevel::Key, "limited", "bucket:*", 3, 1_000, 9),
    concurrency_rule(LimitLevel::Queue, "limited", "mail", 5),
    concurrency_rule(LimitLevel::Key, "limited", "account:*", 2),
];

/// A type of job: its tenant, kind and queue, and a function that sets the options of the nth job.
struct JobType {
    tenant: &'static str,
    kind: &'static str,
    queue: &'static str,
    options: fn(u64, Enqueue) -> Enqueue,
}

const JOB_TYPES: [JobType; 7] = [
    JobType {
        tenant: "limited",
        kind: "call",
        queue: "api",
        options: |number, options| options.limit_key_costing("api", 1 + number as u32 % 3),
    },
    JobType {
        tenant: "limited",
        kind: "call",
        queue: "both",
        options: |number, options| {
            let options = options.limit_key("api");
            options.limit_key(format!("bucket:{}", number % 3))
        },
    },
    JobType {
        tenant: "limited",
        kind: "call",
        queue: "even",
        options: |_, options| options.limit_key("even"),
    },
    JobType {
        tenant: "limited",
        kind: "report",
        queue: "reports",
        options: |_, options| options,
    },
    JobType {
        tenant: "limited",
        kind: "call",
        queue: "mail",
        options: |number, options| options.limit_key(format!("account:{}", number % 4)),
    },
    JobType {
        tenant: "limited",
        kind: "call",
        queue: "plain",
        options: |_, options| options,
    },
    JobType {
        tenant: "other",
        kind: "call",
        queue: "any",
        options: |_, options| options,
    },
];

/// State shared by the producers, the workers and the task that kills leaders.
#[derive(Default)]
struct Shared {
    stop: AtomicBool,
    starts: AtomicU64,
    /// The number of waiting jobs of each type, in the order of [`JOB_TYPES`].
    waiting: [AtomicU64; JOB_TYPES.len()],
}

async fn set_up(client: &Client) {
    for tenant in ["limited", "other"] {
        client.create_tenant(NewTenant::new(tenant)).await.expect("a tenant");
    }
    for rule in &RULES {
        let mut limit = Limit::new(LimitSelector::new(rule.level, rule.names).of_tenants(rule.tenants));
        limit = limit.concurrency(rule.concurrency);
        limit.rate = rule.rate.map(|(count, period, burst)| RateLimit {
            count,
            period: Duration::from_millis(period),
            burst,
        });
        client.set_limit(&limit).await.expect("a rule");
    }
}

/// Maintains a backlog of jobs of one type until the run is over.
async fn produce(client: Client, job_type: usize, shared: Arc<Shared>) -> u64 {
    let JobType {
        tenant,
        kind,
        queue,
        options,
    } = JOB_TYPES[job_type];
    let client = client.with_tenant(tenant).expect("a good name");
    let mut number = 0;
    while !shared.stop.load(Ordering::Relaxed) {
        if shared.waiting[job_type].load(Ordering::Relaxed) >= BACKLOG {
            tokio::time::sleep(Duration::from_millis(10)).await;
            continue;
        }
        let jobs: Vec<_> = (number..number + BACKLOG / 4)
            .map(|number| {
                let options = options(number, Enqueue::new().queue(queue).max_crashes(100));
                (RawJob::new(kind, job_type.to_string().into_bytes()), options)
            })
            .collect();
        number += BACKLOG / 4;
        let accepted = client.enqueue_many_raw(jobs).await;
        let accepted = accepted.iter().filter(|result| result.is_ok()).count();
        shared.waiting[job_type].fetch_add(accepted as u64, Ordering::Relaxed);
    }
    number
}

fn work(client: &Client, number: usize, shared: &Arc<Shared>) -> BackgroundWorker {
    let mut builder = Worker::builder(client)
        .name(format!("worker-{number}"))
        .tenant("*")
        .concurrency(40)
        .session_ttl(Duration::from_secs(1))
        .drain(Duration::from_secs(5));
    for kind in ["call", "report"] {
        let shared = Arc::clone(shared);
        builder = builder.raw_handler(kind, move |payload: RawPayload, context: Context| {
            let shared = Arc::clone(&shared);
            async move {
                shared.starts.fetch_add(1, Ordering::Relaxed);
                let job_type = std::str::from_utf8(&payload.data)
                    .ok()
                    .and_then(|text| text.parse().ok());
                if let Some(waiting) = job_type.and_then(|job_type: usize| shared.waiting.get(job_type)) {
                    // A job that restarts after its worker was disconnected is subtracted twice, so the producer
                    // enqueues one extra job.
                    let _ = waiting.try_update(Ordering::Relaxed, Ordering::Relaxed, |count| count.checked_sub(1));
                }
                // Run for 5 to 85 ms, derived from the fencing token.
                let time = 5 + (context.fence() >> 24).wrapping_mul(37) % 80;
                tokio::time::sleep(Duration::from_millis(time)).await;
                Ok::<_, JobError>(Bytes::new())
            }
        });
    }
    BackgroundWorker::run(builder.build().expect("good settings"))
}

/// A term and the id of its leader. Later leaderships compare greater; one term can have several leaders in succession.
type Leadership = (u64, u64);

/// Returns the term and id of node `id`, if that node reports itself as the leader.
async fn leadership_of(cluster: &Cluster, id: u64) -> Option<Leadership> {
    let status = cluster.status(id).await?;
    (status.leader_id == Some(id)).then_some((status.term, id))
}

/// Waits for a leader whose term and id compare greater than `after`, and returns them. Nodes may continue to report a
/// leader that has been killed.
async fn next_leadership(cluster: &Cluster, after: Leadership) -> Leadership {
    eventually("a new leader", TIMEOUT, || async {
        for id in NODES {
            if let Some(leadership) = leadership_of(cluster, id)
                .await
                .filter(|leadership| *leadership > after)
            {
                return Some(leadership);
            }
        }
        None
    })
    .await
}

/// Kills and restarts the leader `kills` times, each time while it is starting jobs.
async fn kill(cluster: &mut Cluster, kills: u32, shared: &Shared) {
    let begin = Instant::now();
    let mut leadership = (0, 0);
    let mut killed = 0;
    while killed < kills {
        let next = next_leadership(cluster, leadership).await;
        let before = shared.starts.load(Ordering::Relaxed);
        eventually("jobs start under the new leader", TIMEOUT, || async {
            (shared.starts.load(Ordering::Relaxed) >= before + MIN_STARTS_PER_LEADER).then_some(())
        })
        .await;
        tokio::time::sleep(Duration::from_millis(rand::random_range(0..MAX_KILL_DELAY_MS))).await;
        // Another node may have become the leader in the meantime.
        if leadership_of(cluster, next.1).await != Some(next) {
            continue;
        }
        leadership = next;
        cluster.kill(leadership.1);
        cluster.start_node(leadership.1);
        killed += 1;
        if killed % 20 == 0 {
            eprintln!(
                "{killed} of {kills} leaders killed after {:.0} s",
                begin.elapsed().as_secs_f64()
            );
        }
    }
}

/// Checks the job starts in the log against every configured limit, prints the results, and returns the total amount by
/// which limits were exceeded.
fn check_limits(log: &[Applied], kills: u32) -> u64 {
    let starts = Starts::of(log);
    let everything: Limiter = (Level::Cluster, "".into(), "".into());
    // The first entries of a log have no timestamp.
    let (Some(first), Some(last)) = (log.iter().find(|entry| entry.now > 0), log.last()) else {
        return 0;
    };
    let mut terms: Vec<u64> = log.iter().map(|entry| entry.term).collect();
    terms.dedup();
    println!(
        "{kills} leaders killed, {} terms with entries, {} entries, {} starts",
        terms.len(),
        log.len(),
        starts.rated(&everything).len()
    );
    println!(
        "the log's time went on by {:.1} s, the clock by {:.1} s\n",
        last.now.saturating_sub(first.now) as f64 / 1e3,
        last.at.saturating_sub(first.at) as f64 / 1e6
    );
    println!(
        "{:<34} {:>8} {:>8} {:>10} {:>8} {:>7} {:>15}",
        "limit", "starts", "tokens", "most seen", "allowed", "excess", "if one less"
    );
    let mut all = 0;
    for rule in &RULES {
        let level = match rule.level {
            LimitLevel::Cluster => Level::Cluster,
            LimitLevel::Tenant => Level::Tenant,
            LimitLevel::Queue => Level::Queue,
            LimitLevel::Kind => Level::Kind,
            _ => Level::Key,
        };
        let limiters = starts.limiters(level, rule.names.trim_end_matches('*'));
        let limiters = limiters
            .iter()
            .filter(|(level, tenant, _)| *level == Level::Cluster || **tenant == *rule.tenants);
        let mut row = Row::default();
        for limiter in limiters.filter(|(_, _, name)| matches_name(rule, name)) {
            row.add(rule, &starts, limiter);
        }
        row.print(rule);
        all += row.excess;
    }
    all
}

/// Returns whether a limiter's name matches the rule, given that their prefixes match. Cluster and tenant limiters have
/// empty names.
fn matches_name(rule: &Rule, name: &str) -> bool {
    match rule.names {
        "*" => name.is_empty(),
        exact if !exact.ends_with('*') => name == exact,
        _ => true,
    }
}

#[derive(Default)]
struct Row {
    names: u64,
    starts: u64,
    tokens: u64,
    most: u64,
    excess: u64,
    /// The amount by which the same job starts would exceed the limit if its burst or concurrency were lower by one. A
    /// positive value shows that the limit was saturated and that the check can detect a violation.
    excess_if_tighter: u64,
}

impl Row {
    fn add(&mut self, rule: &Rule, starts: &Starts, limiter: &Limiter) {
        let rated = starts.rated(limiter);
        self.names += 1;
        self.starts += rated.len() as u64;
        self.tokens += rated.iter().map(|(_, tokens)| tokens).sum::<u64>();
        if let Some((count, period, burst)) = rule.rate {
            let rate = Rate { count, period, burst };
            self.most = self.most.max(max_tokens_per_period(rate, rated));
            self.excess += excess(rate, rated);
            let burst = burst - 1;
            self.excess_if_tighter += excess(Rate { burst, ..rate }, rated);
        } else {
            let most = u64::from(starts.peak_concurrency(limiter));
            self.most = self.most.max(most);
            self.excess += most.saturating_sub(u64::from(rule.concurrency));
            self.excess_if_tighter += most.saturating_sub(u64::from(rule.concurrency) - 1);
        }
    }

    fn print(&self, rule: &Rule) {
        let (limit, allowed) = match rule.rate {
            Some((count, period, burst)) => (
                format!("{count} in {} s, burst {burst}", period / 1_000),
                u64::from(count + burst),
            ),
            None => (format!("{} at once", rule.concurrency), u64::from(rule.concurrency)),
        };
        let name = match self.names {
            0 | 1 => format!("{} {}", rule.level, rule.names.trim_end_matches('*')),
            names => format!("{} {} ({names})", rule.level, rule.names),
        };
        println!(
            "{:<34} {:>8} {:>8} {:>10} {:>8} {:>7} {:>15}",
            format!("{}: {limit}", name.trim_end()),
            self.starts,
            self.tokens,
            self.most,
            allowed,
            self.excess,
            self.excess_if_tighter
        );
    }
}

async fn run(args: &Args) -> u64 {
    let mut cluster = Cluster::prepare("");
    let applied = cluster.path().join("applied");
    for id in NODES {
        cluster.set_environment(id, RECORD_APPLIED, &applied.display().to_string());
    }
    cluster.start_all();
    cluster.leader().await;
    let client = cluster.client().await;
    set_up(&client).await;
    let shared = Arc::new(Shared::default());
    let mut producers = Vec::new();
    for job_type in 0..JOB_TYPES.len() {
        producers.push(tokio::spawn(produce(client.clone(), job_type, Arc::clone(&shared))));
    }
    let mut workers = Vec::new();
    for id in NODES {
        let own = cluster.client_at(id).await;
        workers.push(work(&own, id as usize, &shared));
    }
    kill(&mut cluster, args.kills, &shared).await;
    shared.stop.store(true, Ordering::Relaxed);
    for producer in producers {
        producer.await.expect("a producer");
    }
    for worker in workers {
        worker.stop().await;
    }
    cluster.agree().await;
    cluster.kill_all();
    let log = recorded_log(&applied, &NODES).expect("one log, the same on all nodes");
    check_limits(&log, args.kills)
}

fn main() -> ExitCode {
    let args = Args::parse();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let excess = runtime.block_on(run(&args));
    println!("\nmost seen, allowed: tokens in any window as long as the period; jobs at once.");
    println!(
        "excess: tokens over burst + count x length / period in the fullest of all windows; jobs at once too many."
    );
    println!(
        "if one less: the excess that the same starts would have under a burst, or a number at once, of one less."
    );
    println!("total excess: {excess}");
    ExitCode::from(u8::from(excess > 0))
}
