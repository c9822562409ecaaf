//! The harness for unit tests. After each entry, it checks the invariants, the written rows, a restored copy of the
//! core and copies that evict jobs.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::cold::EvictingTwins;
use crate::*;

pub(crate) struct Harness {
    pub(crate) core: Core,
    pub(crate) index: u64,
    pub(crate) now: u64,
    pub(crate) events: Vec<Event>,
    /// The memory limit for live jobs; 0 means unlimited.
    pub(crate) memory_limit: u64,
    /// The backlog limit; 0 means unlimited.
    pub(crate) backlog_limit: u64,
    /// The number of rows that may still be compared with cores that evict jobs, which is too slow for long tests.
    pub(crate) comparisons_left: usize,
}

impl Harness {
    /// Creates a harness at the highest feature level.
    pub(crate) fn new() -> Self {
        Self::at_level(LEVEL_MAX)
    }

    pub(crate) fn at_level(level: u32) -> Self {
        let mut core = Core::new();
        core.meta.level = level;
        if core.has(Feature::FairTimers) {
            core.order_timers_by_tenant();
        }
        Self {
            core,
            index: 0,
            now: 1_000_000,
            events: Vec::new(),
            memory_limit: 0,
            backlog_limit: 0,
            comparisons_left: 1_000,
        }
    }

    /// Applies one log entry to the state machine and to a copy restored from its stored rows, and asserts that both
    /// behave identically.
    pub(crate) fn all(&mut self, commands: Vec<Command>) -> Vec<Reply> {
        let before = self.core.rows();
        // Reverse the rows, because a restore must not depend on their order.
        let mut twin = Core::restore(before.iter().rev().cloned()).unwrap();
        self.index += 1;
        let batch = CommandBatch {
            stamped_at: self.now,
            commands,
            memory: self.core.memory_budget_for_entry(self.memory_limit, self.backlog_limit),
        };
        let other = twin.apply(self.index, batch.clone());
        let new_jobs: usize = batch.commands.iter().map(|command| command.new_jobs().len()).sum();
        self.comparisons_left = self.comparisons_left.saturating_sub(before.len() + new_jobs);
        let evicting = (self.comparisons_left > 0).then(|| EvictingTwins::of(&self.core).unwrap());
        let applied = self.core.apply(self.index, batch.clone());
        self.core.check_invariants().unwrap();
        if let Some(mut evicting) = evicting {
            evicting
                .follow(&self.core, &applied, |core| core.apply(self.index, batch.clone()))
                .unwrap();
            evicting.compare(&self.core).unwrap();
        }
        assert_eq!(applied.replies, other.replies);
        assert_eq!(applied.events, other.events);
        assert_eq!(self.core.meta(), twin.meta());
        assert_eq!(self.core.next_due(), twin.next_due());
        assert_eq!(self.core.replicated_memory(), twin.replicated_memory());
        for tenant in self.core.tenants.values() {
            assert_eq!(self.core.memory_of(tenant.row.id), twin.memory_of(tenant.row.id));
        }
        assert_written(before, &mut twin);
        self.events = applied.events;
        applied.replies
    }

    pub(crate) fn one(&mut self, command: Command) -> Reply {
        self.all(vec![command]).remove(0)
    }

    /// Enqueues a job and asserts that it is accepted.
    pub(crate) fn enqueue(&mut self, spec: JobSpec) {
        let id = spec.id;
        let Reply::Enqueued(enqueued) = self.one(Command::Enqueue(Box::new(spec))) else {
            panic!("refused")
        };
        assert_eq!((enqueued.job, enqueued.existed), (id, false));
    }

    pub(crate) fn open(&mut self, session: u128, credit_total: u64) {
        let opened = self.one(Command::OpenSession(Box::new(hello(session, self.index))));
        assert_eq!(opened, Reply::Done);
        self.report(session, vec![], credit_total);
    }

    pub(crate) fn report(&mut self, session: u128, results: Vec<AttemptReport>, credit_total: u64) -> Vec<ReportReply> {
        match self.one(Command::Report {
            session: SessionId(session),
            results,
            credit_total,
        }) {
            Reply::Reported(replies) => replies,
            other => panic!("{other:?}"),
        }
    }

    /// Reports the outcome of a running job's attempt.
    pub(crate) fn end(&mut self, job: u128, outcome: AttemptOutcome) -> ReportReply {
        let lease = self.row(job).lease.expect("it runs").id;
        self.report(
            1,
            vec![AttemptReport {
                job: JobId(job),
                lease,
                outcome,
            }],
            0,
        )[0]
    }

    pub(crate) fn row(&self, job: u128) -> JobRow {
        (*self.core.resident_job(JobId(job)).expect("it lives")).clone()
    }

    pub(crate) fn state(&self, job: u128) -> Option<JobState> {
        self.core.resident_job(JobId(job)).map(|row| row.state)
    }

    /// Returns the row of a job that finished in the last entry.
    pub(crate) fn ended(&self, job: u128) -> JobRow {
        let found = self.events.iter().find_map(|event| match event {
            Event::JobEnded(row) if row.spec.id == JobId(job) => Some((**row).clone()),
            _ => None,
        });
        found.expect("it ended")
    }

    /// Returns the jobs that started in the last entry, in order.
    pub(crate) fn started(&self) -> Vec<u128> {
        let started = self.events.iter().filter_map(|event| match event {
            Event::Assigned(assignment) => Some(assignment.spec.id.0),
            _ => None,
        });
        started.collect()
    }

    /// Advances the clock to the next timer, applies a `Tick` command to fire it, and returns the elapsed time.
    pub(crate) fn tick(&mut self) -> u64 {
        let due = self.core.next_due().expect("something is due");
        let wait = due.saturating_sub(self.now);
        self.now = self.now.max(due);
        assert_eq!(self.one(Command::Tick), Reply::Done);
        assert!(
            self.core.next_due().is_none_or(|next| next > self.now),
            "a tick leaves nothing due"
        );
        wait
    }

    /// Sets a limit rule for the `default` tenant and asserts that it is accepted.
    pub(crate) fn limit(&mut self, level: LimitLevel, names: &str, rate: Option<(u32, Millis, u32)>, concurrency: u32) {
        let rule = rule(level, "default", names, rate, concurrency);
        assert_eq!(self.one(Command::SetLimit(Box::new(rule))), Reply::Done);
    }

    /// Returns the limiter for a name in the `default` tenant.
    pub(crate) fn limiter(&self, level: LimitLevel, name: &str) -> LimiterView {
        let view = self.core.limiter(level, TenantId(1), &name.into(), 10);
        view.expect("the tenant is there")
    }

    /// Sets the `default` tenant's quota on live jobs.
    pub(crate) fn jobs_max(&mut self, jobs_max: u64) {
        let quota = Quota {
            jobs_max,
            ..Quota::default()
        };
        self.set_tenant(
            "default",
            TenantSettings {
                quota,
                ..TenantSettings::default()
            },
        );
    }

    /// Returns the jobs that the state machine itself created in the last log entry, such as callbacks or
    /// notifications, in order.
    pub(crate) fn made(&self) -> Vec<JobSpec> {
        let made = self.events.iter().filter_map(|event| match event {
            Event::JobMade { spec, .. } => Some((**spec).clone()),
            _ => None,
        });
        made.collect()
    }

    /// Applies an action to the alert rule named `rule` in the `default` tenant.
    pub(crate) fn alert(&mut self, action: AlertAction) -> Reply {
        let (tenant, rule) = ("default".into(), "rule".into());
        self.one(AlertCommand { tenant, rule, action }.into())
    }

    pub(crate) fn suspend(&mut self, tenant: &str) {
        let (name, note) = (tenant.into(), "".into());
        assert_eq!(self.one(TenancyCommand::Suspend { name, note }.into()), Reply::Done);
    }

    /// Purges a suspended tenant that is small enough to be emptied by three commands.
    pub(crate) fn purge(&mut self, tenant: &str) {
        let empty = || TenancyCommand::Empty { name: tenant.into() }.into();
        assert!((0..3).any(|_| self.one(empty()) == Reply::Left { count: 0 }));
        let remove = TenancyCommand::Remove {
            name: tenant.into(),
            ended_jobs: 0,
        };
        assert!(matches!(self.one(remove.into()), Reply::Purged(_)));
    }

    pub(crate) fn set_tenant(&mut self, name: &str, settings: TenantSettings) -> Reply {
        self.one(Command::SetTenant {
            name: name.into(),
            settings,
            create_only: false,
        })
    }
}

/// Asserts that applying the changes of `core` to the rows `before` produces its current rows. `core` must have been
/// restored from `before`, so that it started without pending changes.
pub(crate) fn assert_written(before: Vec<Row>, core: &mut Core) {
    let by_key = |rows: Vec<Row>| -> BTreeMap<RowKey, Row> { rows.into_iter().map(|row| (row.key(), row)).collect() };
    let mut written = by_key(before);
    let promised = core.changes_len();
    let changes = core.take_changes();
    assert_eq!(promised, changes.put.len() + changes.deleted().count());
    let deleted: Vec<RowKey> = changes.deleted().collect();
    written.extend(by_key(changes.put));
    for key in deleted {
        written.remove(&key);
    }
    assert_eq!(written, by_key(core.rows()));
}

pub(crate) fn hello(session: u128, proposed_after: u64) -> SessionSpec {
    SessionSpec {
        session: SessionId(session),
        node: 1,
        worker: "worker".into(),
        class: WorkerClass {
            tenants: vec![],
            queues: vec![],
            kinds: vec![KindVersions {
                kind: "mail".into(),
                min_version: 1,
                max_version: 1,
            }],
            labels: vec![],
            slots: 16,
            sqs_only: false,
        },
        ttl: 10_000,
        proposed_after,
        confirms_starts: false,
    }
}

/// Builds a limit rule. `rate` contains the count, period and burst.
pub(crate) fn rule(
    level: LimitLevel,
    tenants: &str,
    names: &str,
    rate: Option<(u32, Millis, u32)>,
    concurrency: u32,
) -> LimitRule {
    let tenants = if level == LimitLevel::Cluster { "*" } else { tenants };
    LimitRule {
        selector: LimitSelector {
            level,
            tenants: tenants.into(),
            names: names.into(),
            shared: false,
        },
        rate: rate.map(|(count, period, burst)| RateLimit { count, period, burst }),
        concurrency,
        note: "".into(),
    }
}

/// Builds an alert rule that selects all jobs and has no destinations.
pub(crate) fn alert_rule(condition: AlertCondition) -> AlertRule {
    AlertRule {
        name: "rule".into(),
        condition,
        window: 60_000,
        queue: "".into(),
        kind: "".into(),
        schedule: "".into(),
        grouping: AlertGrouping::Kind,
        notify: Vec::new(),
        min_duration: 0,
        tenants: "".into(),
    }
}

/// Adds limit keys to a job, each with a cost of 1.
pub(crate) fn with_keys(mut spec: JobSpec, keys: &[&str]) -> JobSpec {
    spec.options.limits.keys = keys
        .iter()
        .map(|key| LimitKey {
            key: (*key).into(),
            cost: 1,
        })
        .collect();
    spec
}

/// Builds a job of the `default` tenant with a fixed backoff of 100 ms.
pub(crate) fn job(id: u128) -> JobSpec {
    JobSpec {
        id: JobId(id),
        tenant: "default".into(),
        queue: "q".into(),
        kind: "mail".into(),
        schema_version: 1,
        payload: Payload {
            data: Bytes::from_static(b"hello"),
            ..Payload::default()
        },
        priority: Priority::Normal,
        available_at: 0,
        idempotency_key: None,
        options: JobOptions {
            backoff: Backoff::Fixed { delay: 100 },
            ..JobOptions::default()
        }
        .into(),
        ordering: None,
        metadata: vec![],
        seed: 7,
        origin: Origin::Api,
        history_searched: u64::MAX,
        start: Default::default(),
        extras: None,
    }
}

/// Builds a job with a unique key.
pub(crate) fn unique(id: u128, key: &str, until: Until, on_conflict: OnConflict) -> JobSpec {
    JobSpec {
        extras: Some(Box::new(JobExtras::from(Unique {
            key: key.into(),
            until,
            on_conflict,
            max_wait: 0,
        }))),
        payload: Payload {
            data: Bytes::from(id.to_string()),
            ..Payload::default()
        },
        ..job(id)
    }
}

/// Returns a job of 10 KB that waits for an event, and therefore stays in memory.
pub(crate) fn waiter(id: u128) -> JobSpec {
    let mut spec = job(id);
    spec.payload.data = vec![0; 10_000].into();
    spec.extras.get_or_insert_default().wait = Some(Box::new(EventWait {
        name: "paid".into(),
        ..EventWait::default()
    }));
    spec
}

pub(crate) fn succeeded() -> AttemptOutcome {
    AttemptOutcome::Succeeded {
        result: Bytes::from_static(b"done"),
    }
}

pub(crate) fn with_children(children: Vec<JobSpec>) -> AttemptOutcome {
    AttemptOutcome::SucceededWith {
        result: Bytes::new(),
        children,
    }
}

pub(crate) fn snoozed(delay: Millis) -> AttemptOutcome {
    let why = JobError::default();
    AttemptOutcome::Snoozed { delay, why }
}

pub(crate) fn throttled(key: &str, retry_after: Millis) -> AttemptOutcome {
    AttemptOutcome::Throttled {
        key: key.into(),
        retry_after,
        why: JobError::default(),
        shared: false,
    }
}

pub(crate) fn failed(retryable: bool, retry_after: Millis) -> AttemptOutcome {
    let error = JobError {
        class: "oops".into(),
        message: "it broke".into(),
        details: "".into(),
    };
    AttemptOutcome::Failed {
        error,
        retryable,
        retry_after,
    }
}

/// Runs a test scenario at the feature level of release 0.2 and at the highest level, and returns both results in that
/// order.
pub(crate) fn before_and_after<T>(scenario: impl Fn(&mut Harness) -> T) -> (T, T) {
    let run = |level| scenario(&mut Harness::at_level(level));
    (run(SECOND_RELEASE), run(LEVEL_MAX))
}

pub(crate) fn strict(spec: JobSpec) -> JobSpec {
    let (key, policy) = ("account".into(), OrderingPolicy::Strict);
    JobSpec {
        ordering: Some(Box::new(OrderingKey { key, policy })),
        ..spec
    }
}

impl Harness {
    /// Redrives a finished job under the id `id`.
    pub(crate) fn redrive(&mut self, old: &JobRow, id: u128) -> Reply {
        self.one(Command::Redrive {
            from: old.spec.id,
            spec: Box::new(old.redriven(JobId(id), 1, u64::MAX, self.core.level())),
            by: 0,
        })
    }

    pub(crate) fn cancel(&mut self, job: u128) {
        let (tenant, job) = ("default".into(), JobId(job));
        assert!(matches!(self.one(Command::Cancel { tenant, job }), Reply::Cancelled(_)));
    }

    /// Lets each started job succeed until no more start, and returns them in order.
    pub(crate) fn run_one_by_one(&mut self) -> Vec<u128> {
        let mut order = Vec::new();
        while let [job] = self.started()[..] {
            order.push(job);
            self.end(job, succeeded());
        }
        order
    }
}
