//! Tests how tenants share a limit, for generated weights and arrivals and behind a backlog on disk.

use std::collections::{BTreeMap, VecDeque};

use muster_core::{
    AttemptOutcome, AttemptReport, Command, CommandBatch, Core, Event, Eviction, JobId, LEVEL_MAX, LeaseId, LimitLevel,
    LimitRule, LimitSelector, Name, RateLimit, Reply, SessionId, TenantSettings, Twin,
};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::Config;

use crate::plain::{plain_job, plain_session};

const SESSION: SessionId = SessionId(1);
const RATE: RateLimit = RateLimit {
    count: 10,
    period: 1_000,
    burst: 1,
};

/// A core with one worker, and a limit on the queue `mail` that all tenants share.
struct Bench {
    twin: Twin,
    now: u64,
    jobs: u128,
    credits: u64,
    /// The running jobs with their tenants and whether they are limited, oldest first.
    running: VecDeque<(JobId, LeaseId, usize, bool)>,
    /// The tenant of each start under the limit.
    starts: Vec<usize>,
}

fn tenant(number: usize) -> Name {
    number.to_string().into()
}

impl Bench {
    fn new(weights: &[u32], rate: Option<RateLimit>, concurrency: u32) -> Self {
        let mut bench = Self {
            twin: Twin::of(&Core::new()).unwrap(),
            now: 1_000_000,
            jobs: 0,
            credits: 64,
            running: VecDeque::new(),
            starts: Vec::new(),
        };
        let selector = LimitSelector {
            level: LimitLevel::Queue,
            tenants: "*".into(),
            names: "mail".into(),
            shared: true,
        };
        let note = "".into();
        let mut commands = vec![
            Command::SetLevel { level: LEVEL_MAX },
            Command::SetLimit(Box::new(LimitRule {
                selector,
                rate,
                concurrency,
                note,
            })),
            Command::OpenSession(Box::new(plain_session(SESSION, 64))),
        ];
        commands.extend(weights.iter().enumerate().map(|(number, weight)| Command::SetTenant {
            name: tenant(number),
            settings: TenantSettings {
                weight: *weight,
                ..TenantSettings::default()
            },
            create_only: true,
        }));
        bench.apply(commands);
        bench.report(Vec::new());
        bench
    }

    fn apply(&mut self, commands: Vec<Command>) {
        let core = &mut self.twin.core;
        let batch = CommandBatch {
            stamped_at: self.now,
            commands,
            memory: None,
        };
        let applied = core.apply(core.meta().applied + 1, batch);
        assert!(!applied.replies.iter().any(|reply| matches!(reply, Reply::Refused(_))));
        for event in applied.events {
            if let Event::Assigned(given) = event {
                let (tenant, is_limited) = (given.spec.tenant.parse().unwrap(), &*given.spec.queue == "mail");
                self.running.push_back((given.spec.id, given.lease, tenant, is_limited));
                self.starts.extend(is_limited.then_some(tenant));
            }
        }
    }

    fn enqueue(&mut self, number: usize, queue: &str, count: usize) {
        let (tenant, queue) = (tenant(number), Name::from(queue));
        let jobs = (0..count).map(|_| {
            self.jobs += 1;
            let mut job = plain_job(JobId(self.jobs));
            (job.tenant, job.queue) = (tenant.clone(), queue.clone());
            Command::Enqueue(Box::new(job))
        });
        let commands = jobs.collect();
        self.apply(commands);
    }

    fn report(&mut self, jobs: Vec<(JobId, LeaseId, usize, bool)>) {
        self.credits += jobs.len() as u64;
        let report = Command::Report {
            session: SESSION,
            results: successes(jobs),
            credit_total: self.credits,
        };
        self.apply(vec![Command::Tick, report]);
    }

    /// Lets one token accrue, and finishes the oldest limited job and all others.
    fn step(&mut self) {
        self.now += 100;
        let (limited, others): (VecDeque<_>, _) = self.running.drain(..).partition(|(.., is_limited)| *is_limited);
        self.running = limited;
        let finished = others.into_iter().chain(self.running.pop_front()).collect();
        self.report(finished);
    }

    /// Returns the tenants of the next `count` starts under the limit.
    fn next_starts(&mut self, count: usize) -> Vec<usize> {
        self.starts.clear();
        (0..count).for_each(|_| self.step());
        assert_eq!(self.starts.len(), count, "the limit is not fully used");
        self.starts.clone()
    }

    fn assert_ten_starts_per_weight(&self, weights: &[u32]) {
        for (number, weight) in weights.iter().enumerate() {
            let count = self.starts.iter().filter(|tenant| **tenant == number).count() as u32;
            assert!(
                count.abs_diff(10 * weight) <= 1 + weight,
                "tenant {number} has {count} of {:?}",
                self.starts
            );
        }
        self.twin.core.check_invariants().unwrap();
    }
}

/// The resource that restricts a tenant to one job at a time.
#[derive(Clone, Copy, Debug)]
enum Bottleneck {
    Worker,
    Concurrency(LimitLevel),
    Rate(LimitLevel),
}

impl Bottleneck {
    fn any() -> impl Strategy<Value = Self> {
        let level = || prop_oneof![Just(LimitLevel::Tenant), Just(LimitLevel::Kind)];
        prop_oneof![
            Just(Self::Worker),
            level().prop_map(Self::Concurrency),
            level().prop_map(Self::Rate)
        ]
    }

    /// Returns the tenant's own rule, for jobs that last `length` steps.
    fn rule(self, number: usize, length: u64) -> Option<Command> {
        let (count, period) = (1, length * 1_000);
        let (level, rate, concurrency) = match self {
            Self::Worker => return None,
            Self::Concurrency(level) => (level, None, 1),
            Self::Rate(level) => (level, Some(RateLimit { count, period, ..RATE }), 0),
        };
        let selector = LimitSelector {
            level,
            tenants: tenant(number),
            names: "*".into(),
            shared: false,
        };
        let note = "".into();
        Some(Command::SetLimit(Box::new(LimitRule {
            selector,
            rate,
            concurrency,
            note,
        })))
    }
}

/// Simulates tenants that each have their own worker and a bottleneck, for which a job of `lengths[n]` steps outside the
/// shared limit is always waiting. Tenant 0 saturates the limit on another worker. Returns the longest time for which each of the other
/// tenants waited for a start under the limit, and tenant 0's number of starts.
fn waits_of_busy_tenants(
    bottleneck: Bottleneck,
    lengths: &[u64],
    rate: Option<RateLimit>,
    concurrency: u32,
    steps: u64,
) -> (Vec<u64>, usize) {
    let mut bench = Bench::new(&vec![1; lengths.len() + 1], rate, concurrency);
    let session = |number: usize| SessionId(number as u128 + 2);
    let slots = if matches!(bottleneck, Bottleneck::Worker) { 1 } else { 4 };
    let mut credits: Vec<u64> = std::iter::once(64).chain(lengths.iter().map(|_| slots)).collect();
    bench.apply(vec![Command::CloseSession { session: SESSION }]);
    bench.apply(
        (1..)
            .zip(lengths)
            .filter_map(|(number, length)| bottleneck.rule(number, *length))
            .collect(),
    );
    for (number, slots) in credits.iter().enumerate() {
        let mut spec = plain_session(session(number), *slots as u32);
        (spec.class.tenants, spec.proposed_after) = (vec![tenant(number)], bench.twin.core.meta().applied);
        bench.apply(vec![Command::OpenSession(Box::new(spec))]);
        bench.enqueue(number, "mail", if number == 0 { 70 } else { 2 });
        bench.enqueue(number, "other", if number == 0 { 0 } else { 2 });
    }
    let (mut since, mut longest) = (vec![0_u64; credits.len()], vec![0_u64; credits.len()]);
    let (mut started_at, mut own_starts) = (BTreeMap::<JobId, u64>::new(), 0);
    for step in 0..steps {
        bench.now += 1_000;
        bench.apply(vec![Command::Tick]);
        for number in 0..credits.len() {
            let is_due = |(job, _, tenant, is_limited): &(JobId, LeaseId, usize, bool)| {
                let age = step - started_at.get(job).unwrap_or(&step);
                *tenant == number && age >= if *is_limited { 1 } else { lengths[number - 1] }
            };
            let (finished, running): (VecDeque<_>, VecDeque<_>) = bench.running.drain(..).partition(is_due);
            bench.running = running;
            for (.., is_limited) in &finished {
                bench.enqueue(number, if *is_limited { "mail" } else { "other" }, 1);
            }
            credits[number] += finished.len() as u64;
            let (session, credit_total, results) = (session(number), credits[number], successes(finished));
            bench.apply(vec![Command::Report {
                session,
                results,
                credit_total,
            }]);
        }
        for (job, ..) in &bench.running {
            started_at.entry(*job).or_insert(step);
        }
        for number in bench.starts.drain(..) {
            since[number] = step;
            own_starts += usize::from(number == 0);
        }
        for (longest, since) in longest.iter_mut().zip(&since) {
            *longest = (step - since).max(*longest);
        }
    }
    bench.twin.core.check_invariants().unwrap();
    (longest.split_off(1), own_starts)
}

fn successes(jobs: impl IntoIterator<Item = (JobId, LeaseId, usize, bool)>) -> Vec<AttemptReport> {
    let result = || [].as_slice().into();
    let report = |(job, lease, _, _)| AttemptReport {
        job,
        lease,
        outcome: AttemptOutcome::Succeeded { result: result() },
    };
    jobs.into_iter().map(report).collect()
}

fn config() -> Config {
    Config {
        cases: crate::cases(30),
        ..crate::config()
    }
}

proptest! {
    #![proptest_config(config())]

    /// Tenant 0 also has unlimited jobs, which advance its virtual time at the workers.
    #[test]
    fn tenants_share_tokens_by_weight(weights in vec(1..5u32, 2..5), unlimited in 0..20usize, head_start in 0..50usize) {
        let mut bench = Bench::new(&weights, Some(RATE), 0);
        bench.enqueue(1, "mail", 200);
        bench.next_starts(head_start);
        (0..weights.len()).for_each(|number| bench.enqueue(number, "mail", 200));
        bench.starts.clear();
        for _ in 0..10 * weights.iter().sum::<u32>() {
            bench.enqueue(0, "other", unlimited);
            bench.step();
        }
        bench.assert_ten_starts_per_weight(&weights);
    }

    /// Every second free slot has a token, which has long been waiting. The others go to tenant 0's unlimited jobs.
    #[test]
    fn tenants_share_tokens_by_weight_while_the_workers_are_busy(weights in vec(1..5u32, 2..5)) {
        let mut bench = Bench::new(&weights, Some(RateLimit { period: 17_000, ..RATE }), 0);
        (0..weights.len()).for_each(|number| bench.enqueue(number, "mail", 100));
        bench.enqueue(0, "other", 500);
        bench.starts.clear();
        for _ in 0..20 * weights.iter().sum::<u32>() {
            for _ in 0..3 {
                bench.now += 500;
                bench.report(Vec::new());
            }
            let oldest = bench.running.pop_front();
            bench.report(oldest.into_iter().collect());
        }
        bench.assert_ten_starts_per_weight(&weights);
    }

    #[test]
    fn tenants_share_concurrency_by_weight(weights in vec(1..5u32, 2..5), unlimited in 0..20usize) {
        let concurrency = 2 * weights.iter().sum::<u32>();
        let mut bench = Bench::new(&weights, None, concurrency);
        (0..weights.len()).for_each(|number| bench.enqueue(number, "mail", 200));
        for _ in 0..3 * concurrency {
            bench.enqueue(0, "other", unlimited);
            bench.next_starts(1);
        }
        for (number, weight) in weights.iter().enumerate() {
            let running = bench.running.iter().filter(|(.., tenant, is_limited)| *is_limited && *tenant == number);
            prop_assert_eq!(running.count() as u32, 2 * weight, "tenant {}", number);
        }
        bench.twin.core.check_invariants().unwrap();
    }

    /// Half of the limit serves these tenants in turn, and each needs at most one job's length to use its reservation.
    #[test]
    fn busy_tenants_wait_a_bounded_time(bottleneck in Bottleneck::any(), lengths in vec(2..30u64, 1..9), limit in 2..12u32, is_rate in any::<bool>()) {
        let rate = RateLimit { count: limit, period: 1_000, burst: limit };
        let (waits, own_starts) = waits_of_busy_tenants(bottleneck, &lengths, is_rate.then_some(rate), if is_rate { 0 } else { limit }, 600);
        let turns = (lengths.len() as u64).div_ceil(limit.div_ceil(2).into());
        let bound = (turns + 2) * (lengths.iter().max().unwrap() + 2);
        prop_assert!(waits.iter().all(|wait| *wait <= bound), "{waits:?} exceed {bound}");
        prop_assert!(own_starts >= 150 * (limit as usize / 2), "tenant 0 has only {own_starts} starts");
    }

    #[test]
    fn tenant_that_enqueues_one_job_at_a_time_does_not_starve_a_backlog(is_rate in any::<bool>(), weight in 1..3u32) {
        let mut bench = Bench::new(&[weight, 1], is_rate.then_some(RATE), u32::from(!is_rate));
        bench.enqueue(0, "mail", 100);
        let mut starts = vec![1];
        for _ in 0..40 {
            if starts.last() == Some(&1) {
                bench.enqueue(1, "mail", 1);
            }
            starts.extend(bench.next_starts(1));
        }
        let count = starts.iter().filter(|tenant| **tenant == 0).count();
        prop_assert!((19..=28).contains(&count), "{starts:?}");
    }
}

/// The backlog has a million jobs with `MUSTER_CASES=20000`.
#[test]
fn quiet_tenant_gets_one_of_the_next_two_starts_despite_a_cold_backlog() {
    for (rate, concurrency) in [(Some(RATE), 0), (None, 2)] {
        let mut bench = Bench::new(&[100, 100], rate, concurrency);
        for _ in 0..crate::cases(50) {
            bench.enqueue(0, "mail", 1_000);
            let mut eviction = Eviction::new(0);
            while bench.twin.core.evict_some(&mut eviction, 1_000) {}
            bench.twin.advance_checkpoint();
        }
        assert!(bench.twin.core.cold_stats().jobs >= u64::from(crate::cases(50)) * 990);
        for round in 0..5 {
            bench.next_starts(round + 2);
            bench.enqueue(1, "mail", 1);
            assert!(bench.next_starts(2).contains(&1));
        }
    }
}
