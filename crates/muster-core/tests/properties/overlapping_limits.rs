//! Tests jobs that need several shared limits: assignment comes to rest, replicas agree, and every job starts.

use std::collections::VecDeque;

use muster_core::{
    AttemptOutcome, AttemptReport, Command, CommandBatch, Event, JobId, JobLimits, JobOptions, LEVEL_MAX, LimitKey,
    LimitLevel, LimitRule, LimitSelector, Name, Priority, RateLimit, Reply, SessionId, TenantSettings,
};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::Config;

use crate::checked::CheckedCore;
use crate::plain::{plain_job, plain_session};

const KEYS: usize = 3;
const TENANTS: usize = 6;
const BURST: u32 = 4;
const SLOTS_MAX: u32 = 3;

#[derive(Clone, Debug)]
struct Job {
    tenant: usize,
    /// The cost for each key, or 0 if the job does not have the key.
    costs: Vec<u32>,
    slots: u32,
    is_urgent: bool,
}

#[derive(Clone, Debug)]
struct Step {
    wait: u64,
    jobs: Vec<Job>,
    /// The number of running jobs that finish, oldest first.
    finished: usize,
}

#[derive(Clone, Debug)]
struct Scenario {
    /// The tokens per minute and the concurrency of each key. 0 means unlimited.
    limits: Vec<(u32, u32)>,
    /// The level, tokens per minute and concurrency of each rule that is not shared.
    own_limits: Vec<(LimitLevel, (u32, u32))>,
    /// The weight and the guaranteed slots of each tenant.
    tenants: Vec<(u32, u32)>,
    /// The only tenant, if any, and the slots of each worker. The first accepts every job.
    workers: Vec<(Option<usize>, u32)>,
    steps: Vec<Step>,
}

fn job() -> impl Strategy<Value = Job> {
    let only = |cost| (0..KEYS).prop_map(move |own| (0..KEYS).map(|key| cost * u32::from(key == own)).collect());
    // A limiter saves tokens for a costly job while cheap ones lack slots or other limits.
    let shape = prop_oneof![
        3 => (only(BURST), Just(1)),
        3 => (only(1), 1..=SLOTS_MAX),
        1 => (Just(vec![1; KEYS]), 1..=SLOTS_MAX),
        1 => (vec(0..=BURST, KEYS), 1..=SLOTS_MAX),
    ];
    (0..TENANTS, shape, prop::bool::weighted(0.2)).prop_map(|(tenant, (costs, slots), is_urgent)| Job {
        tenant,
        costs,
        slots,
        is_urgent,
    })
}

fn limit() -> impl Strategy<Value = (u32, u32)> {
    prop_oneof![
        3 => (prop_oneof![2..10u32, 10..200u32], Just(0)),
        1 => (prop_oneof![Just(0), 2..200u32], 1..4u32),
    ]
}

fn scenario() -> impl Strategy<Value = Scenario> {
    let level = prop::sample::select(vec![LimitLevel::Cluster, LimitLevel::Tenant, LimitLevel::Key]);
    let own_limits = vec((level, prop_oneof![limit(), (Just(0), 1..4u32)]), 0..3);
    let tenant = (1..4u32, prop_oneof![3 => Just(0), 1 => 1..3u32]);
    let workers = vec((prop::option::of(0..TENANTS), 1..=SLOTS_MAX), 0..3);
    let step = (prop_oneof![0..1_200u64, 0..15_000u64], vec(job(), 0..4), 0..3usize);
    let steps = vec(
        step.prop_map(|(wait, jobs, finished)| Step { wait, jobs, finished }),
        1..24,
    );
    (
        vec(limit(), KEYS),
        own_limits,
        vec(tenant, TENANTS),
        SLOTS_MAX..6,
        workers,
        steps,
    )
        .prop_map(|(limits, own_limits, tenants, slots, others, steps)| Scenario {
            limits,
            own_limits,
            tenants,
            workers: std::iter::once((None, slots)).chain(others).collect(),
            steps,
        })
}

fn name(number: usize) -> Name {
    number.to_string().into()
}

fn rule(level: LimitLevel, names: Name, shared: bool, (count, concurrency): (u32, u32)) -> Command {
    let (tenants, period, burst) = ("*".into(), 60_000, BURST);
    Command::SetLimit(Box::new(LimitRule {
        selector: LimitSelector {
            level,
            tenants,
            names,
            shared,
        },
        rate: (count > 0).then_some(RateLimit { count, period, burst }),
        concurrency,
        note: "".into(),
    }))
}

struct Cluster {
    core: CheckedCore,
    now: u64,
    jobs: u128,
    /// The total credits of each worker.
    credits: Vec<u64>,
    /// The running jobs with their workers and slots, oldest first.
    running: VecDeque<(AttemptReport, usize, u32)>,
}

impl Cluster {
    fn new(scenario: &Scenario) -> Self {
        let mut commands = vec![Command::SetLevel { level: LEVEL_MAX }];
        for (key, limit) in scenario.limits.iter().enumerate() {
            commands.push(rule(LimitLevel::Key, name(key), true, *limit));
        }
        for (level, limit) in &scenario.own_limits {
            commands.push(rule(*level, "*".into(), false, *limit));
        }
        for (number, &(weight, guaranteed_slots)) in scenario.tenants.iter().enumerate() {
            commands.push(Command::SetTenant {
                name: name(number),
                settings: TenantSettings {
                    weight,
                    guaranteed_slots,
                    ..TenantSettings::default()
                },
                create_only: true,
            });
        }
        for (number, (tenant, slots)) in scenario.workers.iter().enumerate() {
            let mut spec = plain_session(SessionId(number as u128 + 1), *slots);
            spec.class.tenants = tenant.iter().copied().map(name).collect();
            commands.push(Command::OpenSession(Box::new(spec)));
        }
        let mut cluster = Self {
            core: CheckedCore::new(),
            now: 1_000_000,
            jobs: 0,
            credits: scenario.workers.iter().map(|(_, slots)| u64::from(*slots)).collect(),
            running: VecDeque::new(),
        };
        cluster.apply(commands);
        cluster
    }

    fn apply(&mut self, commands: Vec<Command>) {
        let batch = CommandBatch {
            stamped_at: self.now,
            commands,
            memory: None,
        };
        let applied = self.core.apply(self.core.meta().applied + 1, batch);
        assert!(!applied.replies.iter().any(|reply| matches!(reply, Reply::Refused(_))));
        self.core.check_invariants().unwrap();
        for event in applied.events {
            if let Event::Assigned(given) = event {
                let result = [].as_slice().into();
                let report = AttemptReport {
                    job: given.spec.id,
                    lease: given.lease,
                    outcome: AttemptOutcome::Succeeded { result },
                };
                let worker = given.session.0 as usize - 1;
                self.running.push_back((report, worker, given.spec.options.slots));
            }
        }
    }

    fn enqueue(&mut self, job: &Job) -> Command {
        self.jobs += 1;
        let keys = job.costs.iter().enumerate().filter(|(_, cost)| **cost > 0);
        let keys = keys.map(|(key, &cost)| LimitKey { key: name(key), cost }).collect();
        let options = JobOptions {
            limits: JobLimits { cost: 1, keys },
            slots: job.slots,
            attempt_timeout: 0,
            ..JobOptions::default()
        };
        let mut spec = plain_job(JobId(self.jobs));
        (spec.tenant, spec.options) = (name(job.tenant), options.into());
        if job.is_urgent {
            spec.priority = Priority::High;
        }
        Command::Enqueue(Box::new(spec))
    }

    fn step(&mut self, step: &Step) {
        self.now += step.wait;
        let mut commands = vec![Command::Tick];
        commands.extend(step.jobs.iter().map(|job| self.enqueue(job)));
        let finished: Vec<_> = self.running.drain(..step.finished.min(self.running.len())).collect();
        for (worker, credits) in self.credits.iter_mut().enumerate() {
            let own = finished.iter().filter(|(_, holder, _)| *holder == worker);
            *credits += own.clone().map(|(.., slots)| u64::from(*slots)).sum::<u64>();
            commands.push(Command::Report {
                session: SessionId(worker as u128 + 1),
                results: own.map(|(report, ..)| report.clone()).collect(),
                credit_total: *credits,
            });
        }
        self.apply(commands);
        assert!(
            self.core.next_due().is_none_or(|due| due > self.now),
            "assignment has not come to rest"
        );
    }

    /// Finishes the running jobs, or else waits for the next timer, until no job is left.
    fn drain(&mut self) {
        let deadline = self.now + self.jobs as u64 * 300_000;
        while self.core.live().total() > 0 {
            let wait = match self.running.len() {
                0 => self.core.next_due().expect("a timer for the waiting jobs") - self.now,
                _ => 0,
            };
            let (jobs, finished) = (Vec::new(), usize::MAX);
            self.step(&Step { wait, jobs, finished });
            assert!(self.now <= deadline, "{:?} are still waiting", self.core.live());
        }
    }
}

proptest! {
    #![proptest_config(Config { cases: crate::cases(150), ..crate::config() })]

    #[test]
    fn every_job_starts(scenario in scenario()) {
        let mut cluster = Cluster::new(&scenario);
        scenario.steps.iter().for_each(|step| cluster.step(step));
        cluster.drain();
    }
}
