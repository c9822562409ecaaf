//! Tests that later jobs cannot starve a job that needs several limits, or a limit and a slot of other workers.

use std::collections::BTreeMap;

use muster_core::{
    AttemptOutcome, AttemptReport, Command, CommandBatch, Event, JobId, JobLimits, JobOptions, LEVEL_MAX, LimitKey,
    LimitLevel, LimitRule, LimitSelector, Millis, Name, RateLimit, Reply, SessionId, TenantId,
};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::Config;

use crate::checked::CheckedCore;
use crate::plain::{plain_job, plain_session};

const VICTIM: JobId = JobId(1);
/// The queue of the victim. Resource `n` has the queue, kind and limit key `n`.
const VICTIM_QUEUE: &str = "victim";
const SLOTS: u32 = 64;

/// A limit that the victim needs, and the endless stream of later jobs that saturates it.
#[derive(Clone, Debug)]
struct Resource {
    is_shared: bool,
    is_rate: bool,
    /// The concurrency or the burst.
    size: u32,
    /// The victim's cost, before it is reduced to the burst.
    cost: u32,
    /// The run time of the stream's jobs, or the interval between tokens.
    period: Millis,
    /// The delay before the stream's first job.
    offset: Millis,
}

#[derive(Clone, Debug)]
struct Scenario {
    resources: Vec<Resource>,
    /// Whether the first resource limits a kind instead of a key.
    has_kind: bool,
    /// Whether the victim has a worker of its own, and the run time of the unlimited jobs that keep it busy, or 0.
    worker: Option<Millis>,
    /// The number of earlier jobs under every limit that wait for a key of their own, which never opens.
    stuck: usize,
    /// The concurrency of the whole tenant, or 0.
    tenant_limit: u32,
}

impl Resource {
    fn victim_cost(&self) -> u32 {
        if self.is_rate { self.cost.min(self.size) } else { 1 }
    }

    /// Returns the longest time from a start until the limit can admit the victim.
    fn cycle(&self) -> Millis {
        self.period * u64::from(self.victim_cost())
    }

    /// Returns whether the limit can reserve a start for the victim and still admit other jobs.
    fn is_divisible(&self) -> bool {
        self.victim_cost() < self.size && self.victim_cost() <= self.size.div_ceil(2)
    }

    fn rule(&self, level: LimitLevel, names: Name) -> Command {
        let (count, period, burst) = (1, self.period, self.size);
        Command::SetLimit(Box::new(LimitRule {
            selector: LimitSelector {
                level,
                tenants: "*".into(),
                names,
                shared: self.is_shared,
            },
            rate: self.is_rate.then_some(RateLimit { count, period, burst }),
            concurrency: if self.is_rate { 0 } else { self.size },
            note: "".into(),
        }))
    }
}

impl Scenario {
    fn longest_cycle(&self) -> Millis {
        let cycles = self.resources.iter().map(Resource::cycle);
        cycles.chain(self.worker).max().unwrap()
    }

    /// A limit that cannot be divided waits only 10 seconds for a worker slot, and a shared one for anything.
    fn has_bounded_wait(&self) -> bool {
        let may_wait = |resource: &Resource| {
            let longest = if resource.is_shared {
                self.longest_cycle()
            } else {
                self.worker.unwrap_or(0)
            };
            resource.is_divisible() || longest * (self.resources.len() as u64) < 10_000
        };
        self.resources.iter().all(may_wait)
    }
}

fn period() -> impl Strategy<Value = Millis> {
    prop_oneof![300..900u64, Just(1_000), 1_000..5_000u64, 15_000..40_000u64]
}

fn scenario() -> impl Strategy<Value = Scenario> {
    let flags = (prop::bool::weighted(0.3), any::<bool>());
    let resource = (flags, 1..5u32, 1..5u32, period(), 0..2_000u64);
    let resource = resource.prop_map(|((is_shared, is_rate), size, cost, period, offset)| Resource {
        is_shared,
        is_rate,
        size,
        cost,
        period,
        offset,
    });
    let worker = prop_oneof![3 => Just(None), 1 => Just(Some(0)), 2 => period().prop_map(Some)];
    let stuck = prop_oneof![3 => Just(0), 1 => 1..6usize];
    let tenant_limit = prop_oneof![3 => Just(0), 1 => 2..8u32];
    (vec(resource, 1..4), any::<bool>(), worker, stuck, tenant_limit)
        .prop_map(|(resources, has_kind, worker, stuck, tenant_limit)| Scenario {
            resources,
            has_kind,
            worker,
            stuck,
            tenant_limit,
        })
        .prop_filter("the wait is not bounded", Scenario::has_bounded_wait)
}

fn name(number: usize) -> Name {
    number.to_string().into()
}

struct Cluster<'a> {
    scenario: &'a Scenario,
    core: CheckedCore,
    now: u64,
    jobs: u128,
    credits: BTreeMap<SessionId, u64>,
    /// The running jobs by their end, with their sessions.
    running: BTreeMap<(u64, JobId), (SessionId, AttemptReport)>,
    /// The stream of each waiting job: a resource, or `None` for the unlimited jobs of the victim's worker.
    streams: BTreeMap<JobId, Option<usize>>,
    /// The commands of the next log entry.
    commands: Vec<Command>,
    has_victim_started: bool,
}

impl<'a> Cluster<'a> {
    fn new(scenario: &'a Scenario) -> Self {
        let mut cluster = Self {
            scenario,
            core: CheckedCore::until(150),
            now: 1_000_000,
            jobs: 1,
            credits: BTreeMap::new(),
            running: BTreeMap::new(),
            streams: BTreeMap::new(),
            commands: vec![Command::SetLevel { level: LEVEL_MAX }],
            has_victim_started: false,
        };
        let mut queues: Vec<Name> = (0..scenario.resources.len()).map(name).collect();
        match scenario.worker {
            Some(_) => cluster.open(vec![VICTIM_QUEUE.into()], 1),
            None => queues.push(VICTIM_QUEUE.into()),
        }
        cluster.open(queues, SLOTS);
        for (number, resource) in scenario.resources.iter().enumerate() {
            let is_kind = number == 0 && scenario.has_kind;
            let level = if is_kind { LimitLevel::Kind } else { LimitLevel::Key };
            cluster.commands.push(resource.rule(level, name(number)));
        }
        if scenario.tenant_limit > 0 {
            let resource = Resource {
                is_shared: false,
                is_rate: false,
                size: scenario.tenant_limit,
                ..scenario.resources[0].clone()
            };
            cluster.commands.push(resource.rule(LimitLevel::Tenant, "*".into()));
        }
        cluster.apply();
        cluster
    }

    fn open(&mut self, queues: Vec<Name>, slots: u32) {
        let session = SessionId(self.credits.len() as u128 + 1);
        let mut spec = plain_session(session, slots);
        let mut limited = spec.class.kinds[0].clone();
        limited.kind = name(0);
        spec.class.kinds.insert(0, limited);
        spec.class.queues = queues;
        self.credits.insert(session, slots.into());
        self.commands.push(Command::OpenSession(Box::new(spec)));
    }

    fn enqueue(&mut self, id: JobId, queue: Name, mut keys: Vec<LimitKey>) {
        let mut spec = plain_job(id);
        let mut cost = 1;
        if self.scenario.has_kind && keys.first().is_some_and(|first| first.key == name(0)) {
            (spec.kind, cost) = (name(0), keys.remove(0).cost);
        }
        let options = JobOptions {
            limits: JobLimits { cost, keys },
            attempt_timeout: 0,
            ..JobOptions::default()
        };
        (spec.queue, spec.options) = (queue, options.into());
        self.commands.push(Command::Enqueue(Box::new(spec)));
    }

    fn next_id(&mut self) -> JobId {
        self.jobs += 1;
        JobId(self.jobs)
    }

    fn extend_stream(&mut self, stream: Option<usize>) {
        let id = self.next_id();
        self.streams.insert(id, stream);
        let keys = stream.map(name).into_iter().map(|key| LimitKey { key, cost: 1 });
        self.enqueue(id, stream.map_or(VICTIM_QUEUE.into(), name), keys.collect());
    }

    fn victim_keys(&self) -> Vec<LimitKey> {
        let resources = self.scenario.resources.iter().enumerate();
        let key = |(number, resource): (usize, &Resource)| LimitKey {
            key: name(number),
            cost: resource.victim_cost(),
        };
        resources.map(key).collect()
    }

    /// Enqueues jobs like the victim whose last key has no token left for a month.
    fn enqueue_stuck_jobs(&mut self) {
        let resource = Resource {
            is_shared: false,
            is_rate: true,
            size: 1,
            cost: 1,
            period: 30 * 86_400_000,
            offset: 0,
        };
        self.commands.push(resource.rule(LimitLevel::Key, "stuck-*".into()));
        for number in 0..self.scenario.stuck {
            let (key, cost) = (format!("stuck-{number}").into(), 1);
            let own = vec![LimitKey { key, cost }];
            let id = self.next_id();
            self.enqueue(id, name(0), own.clone());
            self.apply();
            let id = self.next_id();
            self.enqueue(id, name(0), [self.victim_keys(), own].concat());
        }
    }

    /// Applies the pending commands and the results that are due, and replaces each job of a stream that starts.
    fn apply(&mut self) {
        let running = self.running.split_off(&(self.now + 1, JobId(0)));
        let finished = std::mem::replace(&mut self.running, running);
        let mut commands = vec![Command::Tick];
        commands.append(&mut self.commands);
        for (session, credits) in &mut self.credits {
            let own = finished.values().filter(|(holder, _)| holder == session);
            let results: Vec<_> = own.map(|(_, report)| report.clone()).collect();
            *credits += results.len() as u64;
            commands.push(Command::Report {
                session: *session,
                results,
                credit_total: *credits,
            });
        }
        let batch = CommandBatch {
            stamped_at: self.now,
            commands,
            memory: None,
        };
        let applied = self.core.apply(self.core.meta().applied + 1, batch);
        let refused = applied.replies.iter().find(|reply| matches!(reply, Reply::Refused(_)));
        assert_eq!(refused, None);
        self.core.check_invariants().unwrap();
        for event in applied.events {
            let Event::Assigned(given) = event else { continue };
            let (job, lease) = (given.spec.id, given.lease);
            self.has_victim_started |= job == VICTIM;
            let stream = self.streams.remove(&job);
            let length = match stream {
                Some(Some(number)) if !self.scenario.resources[number].is_rate => {
                    self.scenario.resources[number].period
                }
                Some(None) => self.scenario.worker.unwrap(),
                _ => 100,
            };
            let result = [].as_slice().into();
            let outcome = AttemptOutcome::Succeeded { result };
            let report = AttemptReport { job, lease, outcome };
            self.running.insert((self.now + length, job), (given.session, report));
            if let Some(stream) = stream {
                self.extend_stream(stream);
            }
        }
    }

    /// Applies an entry at each time at which something happens, until `end` or the start of the victim.
    fn run_until(&mut self, end: u64) {
        self.apply();
        while self.now < end && !self.has_victim_started {
            let next_end = self.running.keys().next().map(|(end, _)| *end);
            let next = [self.core.next_due(), next_end, Some(end)].into_iter().flatten().min();
            self.now = next.unwrap().max(self.now + 1);
            self.apply();
        }
    }
}

proptest! {
    #![proptest_config(Config { cases: crate::cases(150), ..crate::config() })]

    #[test]
    fn overtaken_job_waits_a_bounded_time(scenario in scenario()) {
        let mut cluster = Cluster::new(&scenario);
        cluster.enqueue_stuck_jobs();
        for (number, resource) in scenario.resources.iter().enumerate() {
            cluster.run_until(cluster.now + resource.offset);
            (0..resource.size + 2).for_each(|_| cluster.extend_stream(Some(number)));
        }
        if scenario.worker.is_some_and(|length| length > 0) {
            (0..2).for_each(|_| cluster.extend_stream(None));
        }
        cluster.enqueue(VICTIM, VICTIM_QUEUE.into(), cluster.victim_keys());
        let bound = 60_000 + (8 + 4 * scenario.resources.len() as u64) * scenario.longest_cycle();
        cluster.run_until(cluster.now + bound);
        let reasons = cluster.core.explain(TenantId(1), VICTIM).map(|it| it.reasons);
        prop_assert!(cluster.has_victim_started, "the job is still waiting after {bound} ms: {reasons:?}");
    }
}
