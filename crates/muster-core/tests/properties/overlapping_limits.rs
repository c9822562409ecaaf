//! Tests jobs that need several limits: assignment comes to rest, replicas agree, and every job starts.

use std::collections::VecDeque;

use muster_core::{
    AttemptOutcome, AttemptReport, Command, CommandBatch, Core, Event, JobError, JobExtras, JobId, JobLimits,
    JobOptions, JobState, LEVEL_MAX, LimitKey, LimitLevel, LimitRule, LimitSelector, Name, OnConflict, Priority,
    RateLimit, Reply, SessionId, TenantSettings, Unique, Until,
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
    queue: usize,
    /// Whether the job shares a unique key with the previous or the next job, which the earlier one holds until it starts.
    is_paired: bool,
}

/// A change that can make a reserved or booked start useless.
#[derive(Clone, Debug)]
enum Disruption {
    /// Cancels the job with this position among all jobs.
    Cancel(u128),
    /// Pauses or resumes queue 1 of tenant 0.
    Pause(bool),
    /// Sets the weight of queue 1 of tenant 0.
    Weigh(u32),
    /// Changes the limit of a key.
    Limit(usize, (u32, u32)),
    /// Makes the next finished job report that a key is throttled.
    Throttle(usize),
}

#[derive(Clone, Debug)]
struct Step {
    wait: u64,
    jobs: Vec<Job>,
    /// The number of running jobs that finish, oldest first.
    finished: usize,
    disruption: Option<Disruption>,
}

#[derive(Clone, Debug)]
struct Scenario {
    /// The tokens per minute and the concurrency of each key. 0 means unlimited.
    limits: Vec<(u32, u32)>,
    /// Whether the limit of each key is shared.
    shared: Vec<bool>,
    /// The level, tokens per minute and concurrency of each rule that is not shared.
    own_limits: Vec<(LimitLevel, (u32, u32))>,
    /// The weight and the guaranteed slots of each tenant.
    tenants: Vec<(u32, u32)>,
    /// The only tenant and the only queue, if any, and the slots of each worker.
    workers: Vec<(Option<usize>, Option<usize>, u32)>,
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
        queue: 0,
        is_paired: false,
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
    let workers = vec((prop::option::of(0..TENANTS), Just(None), 1..=SLOTS_MAX), 0..3);
    let step = (prop_oneof![0..1_200u64, 0..15_000u64], vec(job(), 0..4), 0..3usize);
    let steps = vec(
        step.prop_map(|(wait, jobs, finished)| Step {
            wait,
            jobs,
            finished,
            disruption: None,
        }),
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
            shared: vec![true; KEYS],
            own_limits,
            tenants,
            workers: std::iter::once((None, None, slots)).chain(others).collect(),
            steps,
        })
}

/// Generates a backlog of mostly one tenant, whose jobs overtake each other at limits and at the workers of two queues.
fn backlog() -> impl Strategy<Value = Scenario> {
    let job = (job(), prop::bool::weighted(0.15), 0..2usize, prop::bool::weighted(0.7)).prop_map(
        |(job, is_other, queue, is_paired)| Job {
            tenant: is_other.into(),
            queue,
            is_paired,
            ..job
        },
    );
    let limit = || prop_oneof![limit(), (Just(0), 1..4u32)];
    let disruption = prop_oneof![
        any::<u128>().prop_map(Disruption::Cancel),
        any::<bool>().prop_map(Disruption::Pause),
        (0..2u32).prop_map(|weight| Disruption::Weigh(50 * weight)),
        (0..KEYS, limit()).prop_map(|(key, limit)| Disruption::Limit(key, limit)),
        (0..KEYS).prop_map(Disruption::Throttle),
    ];
    let wait = prop_oneof![3 => 0..1_200u64, 1 => 0..15_000u64];
    let step = (wait, vec(job, 0..4), 0..3usize, prop::option::weighted(0.2, disruption));
    let step = step.prop_map(|(wait, jobs, finished, disruption)| Step {
        wait,
        jobs,
        finished,
        disruption,
    });
    let limits = (vec(limit(), KEYS), vec(prop::bool::weighted(0.3), KEYS));
    (scenario(), limits, vec(SLOTS_MAX..6, 2), vec(step, 1..40)).prop_map(|(base, (limits, shared), slots, steps)| {
        let of_queues = (0..).zip(slots).map(|(queue, slots)| (None, Some(queue), slots));
        Scenario {
            limits,
            shared,
            workers: of_queues.chain(base.workers[1..].iter().copied()).collect(),
            steps,
            ..base
        }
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
    shared: Vec<bool>,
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
            commands.push(rule(LimitLevel::Key, name(key), scenario.shared[key], *limit));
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
        for (number, (tenant, queue, slots)) in scenario.workers.iter().enumerate() {
            let mut spec = plain_session(SessionId(number as u128 + 1), *slots);
            spec.class.tenants = tenant.iter().copied().map(name).collect();
            spec.class.queues = queue.iter().copied().map(name).collect();
            commands.push(Command::OpenSession(Box::new(spec)));
        }
        let mut cluster = Self {
            core: CheckedCore::new(),
            shared: scenario.shared.clone(),
            now: 1_000_000,
            jobs: 0,
            credits: scenario.workers.iter().map(|(.., slots)| u64::from(*slots)).collect(),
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
        let (index, mut restored) = (self.core.meta().applied + 1, Core::restore(self.core.rows()).unwrap());
        let applied = self.core.apply(index, batch.clone());
        assert!(
            restored.apply(index, batch).events == applied.events,
            "a restored replica disagrees"
        );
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
        (spec.tenant, spec.queue, spec.options) = (name(job.tenant), name(job.queue), options.into());
        if job.is_urgent {
            spec.priority = Priority::High;
        }
        if job.is_paired {
            let mut extras = JobExtras::from(Unique {
                key: name(self.jobs as usize / 2),
                until: Until::Started,
                on_conflict: OnConflict::Replace,
                max_wait: 0,
            });
            // The child of a step keeps its payload, so the later job waits for the key.
            extras.parent_step = Some("step".into());
            spec.extras = Some(Box::new(extras));
        }
        Command::Enqueue(Box::new(spec))
    }

    fn disrupt(&mut self, disruption: &Disruption) -> Option<Command> {
        let (tenant, queue, note) = (name(0), name(1), "".into());
        match *disruption {
            Disruption::Cancel(position) => {
                let job = JobId(1 + position.checked_rem(self.jobs)?);
                let row = self.core.resident_job(job)?;
                (row.state == JobState::Available && row.spec.tenant == tenant)
                    .then_some(Command::Cancel { tenant, job })
            }
            Disruption::Pause(paused) => Some(Command::PauseQueue {
                tenant,
                queue,
                paused,
                note,
            }),
            Disruption::Weigh(weight) => Some(Command::SetQueueWeight { tenant, queue, weight }),
            Disruption::Limit(key, limit) => Some(rule(LimitLevel::Key, name(key), self.shared[key], limit)),
            Disruption::Throttle(key) => {
                self.running.front_mut()?.0.outcome = AttemptOutcome::Throttled {
                    key: name(key),
                    retry_after: 5_000,
                    why: JobError::default(),
                    shared: true,
                };
                None
            }
        }
    }

    fn step(&mut self, step: &Step) {
        self.now += step.wait;
        let mut commands = vec![Command::Tick];
        commands.extend(step.disruption.as_ref().and_then(|it| self.disrupt(it)));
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
        // A limiter that stops saving tokens may still have to end an expired throttle.
        if self.core.next_due().is_some_and(|due| due <= self.now) {
            self.apply(vec![Command::Tick]);
        }
        assert!(
            self.core.next_due().is_none_or(|due| due > self.now),
            "assignment has not come to rest"
        );
    }

    /// Finishes the running jobs, or else waits for the next timer, until no job is left.
    fn drain(&mut self) {
        let resume = self.disrupt(&Disruption::Pause(false));
        self.apply(resume.into_iter().collect());
        let deadline = self.now + self.jobs as u64 * 300_000;
        while self.core.live().total() > 0 {
            let wait = match self.running.len() {
                0 => self.core.next_due().expect("a timer for the waiting jobs") - self.now,
                _ => 0,
            };
            self.step(&Step {
                wait,
                jobs: Vec::new(),
                finished: usize::MAX,
                disruption: None,
            });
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

    #[test]
    fn every_job_of_a_disrupted_backlog_starts(scenario in backlog()) {
        let mut cluster = Cluster::new(&scenario);
        scenario.steps.iter().for_each(|step| cluster.step(step));
        cluster.drain();
    }
}
