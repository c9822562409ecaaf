//! Generates jobs and their options.

use muster_core::{
    Backoff, Blob, Entrance, JobId, JobLimits, JobOptions, JobSpec, LimitKey, Millis, Name, OnConflict, OrderingKey,
    OrderingPolicy, Origin, Payload, Priority, Start, TenantId, Timestamp, Unique, Until,
};

use crate::workload::{DURABLE, Profile, Rng, Workload, weighted};

/// The most rate limit tokens that starting a generated job can cost. No generated rate limit has a smaller burst.
pub const COST_MAX: u32 = 3;
/// A label that some jobs require, and that some workers must therefore have.
pub const LABEL: (&str, &str) = ("disk", "fast");
/// The shortest deadline that the cluster accepts.
const DEADLINE_MIN: Millis = 1_000;
/// The size, in bytes, of the generated payloads that are large enough for the object store.
const LARGE_BYTES: u64 = 40_000;
/// The size of a generated payload in bytes, before the chaos test pads it.
pub(super) const PAYLOAD_BYTES: usize = 22;

/// Returns a version 7 UUID, as the client libraries generate them.
pub(super) fn new_id(now: Timestamp, rng: &mut Rng) -> JobId {
    let high = now << 16 | 0x7000 | rng.below(0x1000);
    JobId(u128::from(high) << 64 | u128::from(1 << 63 | rng.word() >> 2))
}

/// Builds a test job's payload from its handler's argument and other content. All payloads have the same size, so that
/// replacing one does not change a tenant's usage of its quota.
pub(super) fn payload(argument: u64, content: u64) -> Payload {
    Payload {
        data: format!("{argument:05} {content:016x}").into(),
        ..Payload::default()
    }
}

impl Profile {
    /// Returns a job without special options that finishes quickly.
    pub fn plain(&self, tenant: &str, id: JobId) -> JobSpec {
        let options = JobOptions {
            max_attempts: 2,
            max_crashes: self.crashes.end as u32,
            backoff: Backoff::Fixed {
                delay: 20 * self.time_scale,
            },
            attempt_timeout: self.kinds[0].timeout.end,
            ..JobOptions::default()
        };
        JobSpec {
            id,
            tenant: tenant.into(),
            queue: self.queues[0].into(),
            kind: self.kinds[0].name.into(),
            schema_version: 1,
            payload: payload(5, 0),
            priority: Priority::Normal,
            available_at: 0,
            idempotency_key: None,
            options: options.into(),
            ordering: None,
            metadata: Vec::new(),
            seed: 0,
            origin: Origin::Api,
            history_searched: 0,
            start: Start::default(),
            extras: None,
        }
    }

    /// Returns the children that a handler reports with its success. Some are rejected because their batch does not exist.
    pub fn children(&self, tenant: &str, now: Timestamp, rng: &mut Rng) -> Vec<JobSpec> {
        let mut children: Vec<JobSpec> = (0..2).map(|_| self.plain(tenant, new_id(now, rng))).collect();
        if rng.percent(15) {
            children[1].put_in_batch(new_id(now, rng), Entrance::Outside);
        }
        // The cluster tags this child if its parent was redriven.
        children[0].extras.get_or_insert_default().unique = Some(Unique {
            key: children[0].id.to_string().into(),
            until: Until::Finished,
            on_conflict: OnConflict::Replace,
            max_wait: 0,
        });
        children
    }

    /// Returns a job with random options, but without an idempotency key, a unique key or an `on_cancel` job.
    pub fn job(&self, tenant: &str, now: Timestamp, rng: &mut Rng) -> JobSpec {
        let kind = weighted(self.kinds, |kind| kind.weight, rng);
        let label = |key: &str, value: &str| vec![(Name::from(key), Name::from(value))];
        let options = JobOptions {
            max_attempts: rng.between(kind.attempts.start, kind.attempts.end) as u32,
            max_crashes: rng.between(self.crashes.start, self.crashes.end) as u32,
            backoff: self.backoff(rng),
            attempt_timeout: rng.between(kind.timeout.start, kind.timeout.end),
            fail_on_timeout: kind.fail_on_timeout,
            expires_in: if rng.percent(8) { self.time(20, 500, rng) } else { 0 },
            required_labels: if rng.percent(5) {
                label(LABEL.0, LABEL.1)
            } else {
                Vec::new()
            },
            preferred_labels: match rng.below(20) {
                0 | 1 => label(LABEL.0, LABEL.1),
                2 => label("zone", "nowhere"),
                _ => Vec::new(),
            },
            limits: self.job_limits(kind.limit_key, rng),
            // Every worker has at least four slots.
            slots: if rng.percent(12) { rng.between(2, 5) as u32 } else { 1 },
            ..JobOptions::default()
        };
        let has_deadline = rng.percent(7);
        let delay = match rng.below(100) {
            // The job has little time between its start and its deadline.
            0..30 if has_deadline => DEADLINE_MIN - rng.below(50),
            88.. => self.time(1, 1_500, rng),
            _ => 0,
        };
        let mut spec = JobSpec {
            queue: rng.pick(self.queues).into(),
            kind: kind.name.into(),
            payload: payload(rng.between(kind.argument.start, kind.argument.end), rng.word()),
            priority: rng.pick(&Priority::ALL),
            available_at: if delay > 0 { now + delay } else { 0 },
            options: options.into(),
            ordering: rng.percent(13).then(|| Box::new(self.ordering(rng))),
            seed: rng.word(),
            ..self.plain(tenant, new_id(now, rng))
        };
        if kind.heartbeat_timeout > 0 {
            spec.extras.get_or_insert_default().heartbeat_timeout = kind.heartbeat_timeout;
        }
        if has_deadline {
            spec.extras.get_or_insert_default().deadline = DEADLINE_MIN.max(delay + self.time(1, 60, rng));
        }
        spec
    }

    pub(super) fn time(&self, low: Millis, high: Millis, rng: &mut Rng) -> Millis {
        rng.between(low, high) * self.time_scale
    }

    pub(super) fn backoff(&self, rng: &mut Rng) -> Backoff {
        let scale = self.time_scale;
        match rng.below(4) {
            0 => Backoff::Fixed {
                delay: self.time(0, 100, rng),
            },
            1 => Backoff::Linear {
                base: 20 * scale,
                cap: 50 * scale,
            },
            _ => Backoff::Exponential {
                base: 15 * scale,
                cap: 200 * scale,
                jitter_percent: 20,
            },
        }
    }

    fn ordering(&self, rng: &mut Rng) -> OrderingKey {
        OrderingKey {
            key: rng.pick(self.ordering_keys).into(),
            policy: if rng.percent(35) {
                OrderingPolicy::Strict
            } else {
                OrderingPolicy::SkipDead
            },
        }
    }

    fn job_limits(&self, required: Option<&'static str>, rng: &mut Rng) -> JobLimits {
        let count = if rng.percent(20) { rng.between(1, 3) } else { 0 };
        let mut names: Vec<&str> = (0..count).map(|_| rng.pick(self.limit_keys)).chain(required).collect();
        names.sort_unstable();
        names.dedup();
        let mut cost = |percent| if rng.percent(percent) { COST_MAX } else { 1 };
        JobLimits {
            cost: cost(10),
            keys: (names.into_iter().map(|key| LimitKey {
                key: key.into(),
                cost: cost(20),
            }))
            .collect(),
        }
    }
}

impl Workload {
    /// Returns a job without an idempotency key or unique key, as batches and atomic enqueues require.
    pub(super) fn keyless_job(&mut self, tenant: &Name, rng: &mut Rng) -> JobSpec {
        let profile = self.profile;
        let mut spec = profile.job(tenant, self.now, rng);
        self.jobs_created += 1;
        self.remember(spec.id, tenant.clone());
        if &*spec.kind == DURABLE {
            self.durable_jobs.push(spec.id, tenant.clone());
        }
        if rng.percent(15) {
            let mut next = JobSpec {
                origin: Origin::Cancel,
                ..profile.plain(tenant, JobId(0))
            };
            next.follow_cancel_of(spec.id);
            spec.extras.get_or_insert_default().on_cancel = Some(Box::new(next));
        }
        // The built-in backoff is long, so only jobs that normally succeed rely on defaults.
        if &*spec.kind == profile.kinds[0].name && rng.percent(20) {
            let JobOptions {
                max_attempts, backoff, ..
            } = JobOptions::default();
            spec.options = JobOptions {
                max_attempts,
                backoff,
                ..(*spec.options).clone()
            }
            .into();
        }
        spec
    }

    /// Returns a job that can have any option.
    pub(super) fn any_job(&mut self, tenant: &Name, rng: &mut Rng) -> JobSpec {
        let mut spec = self.keyless_job(tenant, rng);
        match rng.below(100) {
            0..13 => self.add_idempotency_key(&mut spec, rng),
            13..23 => self.add_unique_key(&mut spec, rng),
            23..25 => store_payload(&mut spec),
            _ => {}
        }
        spec
    }

    /// Adds an idempotency key. Most jobs with the same key are duplicates, and the others conflict.
    fn add_idempotency_key(&self, spec: &mut JobSpec, rng: &mut Rng) {
        let key = (self.jobs_created / 8).saturating_sub(rng.below(20));
        spec.idempotency_key = Some(format!("key-{}-{key}", self.number).into());
        if rng.percent(90) {
            (spec.kind, spec.payload) = (self.profile.kinds[0].name.into(), payload(5, key));
        }
    }

    fn add_unique_key(&self, spec: &mut JobSpec, rng: &mut Rng) {
        let profile = self.profile;
        let hold = Until::For(200 * profile.time_scale);
        let mut unique = Unique {
            key: format!("unique-{}", rng.below(2)).into(),
            until: rng.pick(&[Until::Finished, Until::Finished, Until::Started, hold]),
            on_conflict: rng.pick(&OnConflict::ALL),
            max_wait: 0,
        };
        if unique.on_conflict == OnConflict::Debounce {
            let delay = profile.time(1, 300, rng);
            (spec.available_at, spec.start) = (0, Start::After(delay));
            if rng.percent(40) {
                unique.max_wait = delay + profile.time(0, 200, rng);
            }
        }
        spec.extras.get_or_insert_default().unique = Some(unique);
    }
}

/// Marks a payload as large. The simulator proposes the reference, and the chaos test sends a payload of that size.
fn store_payload(spec: &mut JobSpec) {
    spec.set_blob(Some(Blob {
        cluster: 0,
        tenant: TenantId(0),
        job: spec.id,
        hash: [0; 32],
        bytes: LARGE_BYTES,
        stored_at: 0,
        fingerprint: spec.fingerprint(),
    }));
}
