//! Tests that every worker gets starts at a saturated cluster limit, whether it streams or polls.

use std::collections::BTreeMap;

use muster_core::{
    AttemptOutcome, AttemptReport, Command, CommandBatch, Event, JobId, JobLimits, JobOptions, LEVEL_MAX, LeaseCommand,
    LimitKey, LimitLevel, LimitRule, LimitSelector, Millis, Name, RateLimit, Reply, SessionId, SessionSpec,
    TenantSettings, poller_id,
};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::Config;

use crate::checked::CheckedCore;
use crate::plain::{plain_job, plain_session};

/// The time from a poll until its fetch is applied.
const ROUND_TRIP: Millis = 5;
/// The number of starts that each worker must get.
const STARTS: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Protocol {
    Stream,
    LongPoll,
    /// Polls without waiting, at this interval.
    ShortPoll(Millis),
}

/// A worker with a queue of its own that is never empty.
#[derive(Clone, Debug)]
struct Worker {
    protocol: Protocol,
    slots: u32,
    run_time: Millis,
    /// The cost of its jobs, before it is reduced to the burst.
    cost: u32,
    /// Whether its jobs have the limit key `api`.
    has_key: bool,
    /// The tenant of its jobs.
    tenant: &'static str,
}

#[derive(Clone, Debug)]
struct Scenario {
    concurrency: u32,
    rate: Option<RateLimit>,
    /// The concurrency of the key `api`.
    key_limit: u32,
    is_key_shared: bool,
    workers: Vec<Worker>,
}

impl Scenario {
    fn cost(&self, worker: &Worker) -> u32 {
        self.rate.map_or(1, |rate| worker.cost.min(rate.burst))
    }

    /// A booking that blocks all other jobs waits only 10 seconds for the next poll.
    fn has_bounded_wait(&self) -> bool {
        let costs = || self.workers.iter().map(|worker| self.cost(worker));
        let can_spare = self.concurrency != 1 && self.rate.is_none_or(|rate| costs().all(|it| 2 * it <= rate.burst));
        let is_slow = |worker: &Worker| matches!(worker.protocol, Protocol::ShortPoll(10_000..));
        (self.concurrency > 0 || self.rate.is_some()) && (can_spare || !self.workers.iter().any(is_slow))
    }

    /// Returns the longest time that one start can take: the wait for the limit, and then for a poll.
    fn longest_start(&self) -> Millis {
        let time = |worker: &Worker| {
            let refill = self.rate.map_or(0, |rate| rate.period * u64::from(self.cost(worker)));
            let interval = match worker.protocol {
                Protocol::ShortPoll(interval) => interval,
                _ => 0,
            };
            worker.run_time + refill + interval
        };
        self.workers.iter().map(time).max().unwrap()
    }
}

fn scenario() -> impl Strategy<Value = Scenario> {
    let time = || prop_oneof![300..900u64, Just(1_000), 1_000..5_000u64, 15_000..28_000u64];
    let protocol = prop_oneof![
        Just(Protocol::Stream),
        Just(Protocol::LongPoll),
        time().prop_map(Protocol::ShortPoll)
    ];
    let run_time = prop_oneof![5 => time(), 1 => 70_000..90_000u64];
    let worker = (
        protocol,
        1..7u32,
        run_time,
        1..4u32,
        prop::bool::weighted(0.4),
        prop::sample::select(&["default", "other"][..]),
    );
    let worker = worker.prop_map(|(protocol, slots, run_time, cost, has_key, tenant)| Worker {
        protocol,
        slots,
        run_time,
        cost,
        has_key,
        tenant,
    });
    let rate = (time(), 1..8u32).prop_map(|(period, burst)| RateLimit {
        count: 1,
        period,
        burst,
    });
    (
        0..5u32,
        prop::option::of(rate),
        2..7u32,
        any::<bool>(),
        vec(worker, 2..5),
    )
        .prop_map(|(concurrency, rate, key_limit, is_key_shared, workers)| Scenario {
            concurrency,
            rate,
            key_limit,
            is_key_shared,
            workers,
        })
        .prop_filter("the wait is not bounded", Scenario::has_bounded_wait)
}

fn rule(level: LimitLevel, shared: bool, rate: Option<RateLimit>, concurrency: u32) -> Command {
    let selector = LimitSelector {
        level,
        tenants: "*".into(),
        names: "*".into(),
        shared,
    };
    Command::SetLimit(Box::new(LimitRule {
        selector,
        rate,
        concurrency,
        note: "".into(),
    }))
}

fn queue(worker: usize) -> Name {
    worker.to_string().into()
}

#[derive(Clone, Default)]
struct Progress {
    started: u32,
    finished: u32,
    /// The earliest time of the next poll.
    polls_at: u64,
    is_fetching: bool,
}

struct Cluster<'a> {
    scenario: &'a Scenario,
    core: CheckedCore,
    now: u64,
    ids: u128,
    progress: Vec<Progress>,
    /// The running jobs by their end, with their workers.
    running: BTreeMap<(u64, JobId), (usize, AttemptReport)>,
    /// The commands of the next log entry.
    commands: Vec<Command>,
    fetches: u32,
}

impl<'a> Cluster<'a> {
    fn new(scenario: &'a Scenario) -> Self {
        let mut cluster = Self {
            scenario,
            core: CheckedCore::until(100),
            now: 1_000_000,
            ids: 100,
            progress: vec![Progress::default(); scenario.workers.len()],
            running: BTreeMap::new(),
            commands: vec![
                Command::SetLevel { level: LEVEL_MAX },
                Command::SetTenant {
                    name: "other".into(),
                    settings: TenantSettings::default(),
                    create_only: false,
                },
                rule(LimitLevel::Cluster, false, scenario.rate, scenario.concurrency),
                rule(LimitLevel::Key, scenario.is_key_shared, None, scenario.key_limit),
            ],
            fetches: 0,
        };
        for (number, worker) in scenario.workers.iter().enumerate() {
            if worker.protocol == Protocol::Stream {
                let session = cluster.session(number, SessionId(number as u128 + 1));
                cluster.commands.push(Command::OpenSession(Box::new(session)));
            }
            (0..worker.slots).for_each(|_| cluster.enqueue(number));
        }
        cluster
    }

    fn next_id(&mut self) -> u128 {
        self.ids += 1;
        self.ids
    }

    fn session(&self, worker: usize, id: SessionId) -> SessionSpec {
        let mut spec = plain_session(id, self.scenario.workers[worker].slots);
        (spec.class.queues, spec.proposed_after) = (vec![queue(worker)], self.core.meta().applied);
        spec
    }

    fn enqueue(&mut self, number: usize) {
        let worker = &self.scenario.workers[number];
        let (key, cost) = ("api".into(), self.scenario.cost(worker));
        let keys = Vec::from_iter(worker.has_key.then_some(LimitKey { key, cost: 1 }));
        let options = JobOptions {
            limits: JobLimits { cost, keys },
            ..JobOptions::default()
        };
        let mut spec = plain_job(JobId(self.next_id()));
        (spec.tenant, spec.queue, spec.options) = (worker.tenant.into(), queue(number), options.into());
        self.commands.push(Command::Enqueue(Box::new(spec)));
    }

    /// Lets a polling worker with free slots propose a fetch if the state has a job for it, as a node does.
    fn poll(&mut self, number: usize) {
        let (worker, progress) = (&self.scenario.workers[number], &self.progress[number]);
        let free = worker.slots + progress.finished - progress.started;
        if worker.protocol == Protocol::Stream || free == 0 || progress.polls_at > self.now {
            return;
        }
        let is_fetching = progress.is_fetching;
        let id = SessionId(self.next_id());
        let mut session = self.session(number, id);
        session.class.slots = free;
        let poller = poller_id(&session.worker, &session.class);
        let has_job = self.core.fetchable(poller, free, self.now) != Some(0);
        if is_fetching {
            self.commands.push(LeaseCommand::Fetch { session, lease_for: 0 }.into());
            self.fetches += 1;
        }
        let progress = &mut self.progress[number];
        progress.is_fetching = has_job && !is_fetching;
        let delay = match worker.protocol {
            _ if progress.is_fetching => ROUND_TRIP,
            Protocol::ShortPoll(interval) => interval,
            _ => 0,
        };
        progress.polls_at = self.now + delay;
    }

    /// Applies the results and fetches that are due, replaces each job that starts, and advances to the next event.
    fn step(&mut self) {
        let running = self.running.split_off(&(self.now + 1, JobId(0)));
        let finished = std::mem::replace(&mut self.running, running);
        for (number, worker) in self.scenario.workers.iter().enumerate() {
            let own = finished.values().filter(|(holder, _)| *holder == number);
            let results: Vec<_> = own.map(|(_, report)| report.clone()).collect();
            self.progress[number].finished += results.len() as u32;
            if worker.protocol == Protocol::Stream || !results.is_empty() {
                self.commands.push(Command::Report {
                    session: SessionId(number as u128 + 1),
                    results,
                    credit_total: (worker.slots + self.progress[number].finished).into(),
                });
            }
            if self.progress[number].is_fetching {
                self.poll(number);
            }
        }
        let batch = CommandBatch {
            stamped_at: self.now,
            commands: [vec![Command::Tick], std::mem::take(&mut self.commands)].concat(),
            memory: None,
        };
        let applied = self.core.apply(self.core.meta().applied + 1, batch);
        let refused = applied.replies.iter().find(|reply| matches!(reply, Reply::Refused(_)));
        assert_eq!(refused, None);
        if self.core.meta().applied < 500 {
            self.core.check_invariants().unwrap();
        }
        for event in applied.events {
            let Event::Assigned(given) = event else { continue };
            let (job, lease, worker) = (given.spec.id, given.lease, given.spec.queue.parse::<usize>().unwrap());
            let result = [].as_slice().into();
            let outcome = AttemptOutcome::Succeeded { result };
            let end = self.now + self.scenario.workers[worker].run_time;
            self.running
                .insert((end, job), (worker, AttemptReport { job, lease, outcome }));
            self.progress[worker].started += 1;
            self.enqueue(worker);
        }
        for number in 0..self.progress.len() {
            self.poll(number);
        }
        let polls = self.progress.iter().map(|it| it.polls_at).filter(|at| *at > self.now);
        let next_end = self.running.keys().next().map(|(end, _)| *end);
        let next = polls.chain(next_end).chain(self.core.next_due()).min();
        // A waiting poll checks the state at least every 10 seconds.
        self.now = next.unwrap_or(u64::MAX).clamp(self.now + 1, self.now + 10_000);
    }
}

proptest! {
    #![proptest_config(Config { cases: crate::cases(60), ..crate::config() })]

    #[test]
    fn every_worker_gets_starts_at_a_saturated_cluster_limit(scenario in scenario()) {
        let mut cluster = Cluster::new(&scenario);
        let (begin, workers) = (cluster.now, scenario.workers.len() as u64);
        let wanted = |number: usize| scenario.workers[number].slots + STARTS;
        let bound = 8 * workers * u64::from(6 + STARTS) * scenario.longest_start();
        loop {
            cluster.step();
            prop_assert!(scenario.concurrency == 0 || cluster.running.len() <= scenario.concurrency as usize);
            let starts: Vec<u32> = cluster.progress.iter().map(|it| it.started).collect();
            let elapsed = cluster.now - begin;
            // Each worker may fetch when it could get a start, to join the queue, and to renew its poller.
            let fetches_max = workers * (4 * u64::from(starts.iter().sum::<u32>()) + elapsed / 10_000 + 4);
            prop_assert!(u64::from(cluster.fetches) <= fetches_max, "{} fetches for {starts:?}", cluster.fetches);
            if starts.iter().enumerate().all(|(number, started)| *started >= wanted(number)) {
                break;
            }
            prop_assert!(elapsed < bound, "the workers have started {starts:?} jobs after {elapsed} ms");
        }
    }
}
