//! Models rate and concurrency limits: which rule applies, how many tokens a job start consumes, and which jobs are
//! blocked.

use muster_core::{JobId, JobSpec, JobState, LimitLevel, LimitRule, Name, RateLimit, Row, Timestamp};

use super::{Job, Model};
use crate::samples::SHARED_PATTERNS;

/// Identifies the subject of a rate or concurrency limit: the cluster, or one tenant, queue, kind or limit key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limiter {
    pub level: LimitLevel,
    /// For a shared limiter, the tenant pattern.
    pub tenant: Name,
    pub name: Name,
    pub shared: bool,
}

/// The model's token bucket for one rate limit, computed without rounding.
#[derive(Clone, Debug)]
pub struct Bucket {
    pub rate: RateLimit,
    /// The theoretical arrival time of the generic cell rate algorithm, in units of 1/`count` ms.
    pub arrival: u128,
    /// The jobs that this rate limit has blocked or may have blocked, and until when. A block ends only with a `Tick`
    /// command or when the job stops waiting.
    pub blocked_jobs: Vec<(JobId, Timestamp)>,
}

/// Whether a limit prevents a job from starting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HeldUp {
    No,
    /// A rate limit has enough tokens for the job, but may be blocking all starts because a job with a higher cost is
    /// waiting for tokens. Or a shared limit may be waiting briefly for a free slot for another job.
    Perhaps,
    /// The job is blocked until a certain time.
    ForAWhile,
    /// The job is blocked until the state changes, for example when another job finishes.
    Certainly,
}

impl Bucket {
    pub fn new(rate: RateLimit) -> Self {
        Self {
            rate,
            arrival: 0,
            blocked_jobs: Vec::new(),
        }
    }

    fn units(&self, at: Timestamp) -> u128 {
        u128::from(at) * u128::from(self.rate.count)
    }

    pub fn allows(&self, now: Timestamp, cost: u32) -> bool {
        let after = self.arrival.max(self.units(now)) + u128::from(cost) * u128::from(self.rate.period);
        after <= self.units(now) + u128::from(self.rate.burst) * u128::from(self.rate.period)
    }

    /// Returns the earliest time at which the bucket has enough tokens to start a job that costs `cost` tokens.
    fn allows_at(&self, now: Timestamp, cost: u32) -> Timestamp {
        let mut at = now;
        let mut step = 1_u64 << 40;
        while step > 0 {
            if !self.allows(at + step - 1, cost) {
                at += step;
            }
            step /= 2;
        }
        at
    }

    pub fn take(&mut self, now: Timestamp, cost: u32) {
        self.arrival = self.arrival.max(self.units(now)) + u128::from(cost) * u128::from(self.rate.period);
    }

    pub fn ticked(&mut self, now: Timestamp) {
        self.blocked_jobs.retain(|(_, until)| *until > now);
    }

    /// Returns the number of remaining tokens.
    pub fn level(&self, now: Timestamp) -> u32 {
        (0..=self.rate.burst)
            .rev()
            .find(|cost| self.allows(now, *cost))
            .unwrap_or(0)
    }

    /// Converts the bucket to a new rate, preserving the number of tokens used.
    pub fn converted(&self, rate: RateLimit, now: Timestamp) -> Self {
        let used = self.arrival.saturating_sub(self.units(now));
        let used = (used * u128::from(rate.period)).div_ceil(u128::from(self.rate.period));
        let mut new = Self::new(rate);
        if used > 0 {
            new.arrival = new.units(now) + used;
        }
        new
    }
}

impl Limiter {
    pub fn is_key(&self, key: &Name) -> bool {
        self.level == LimitLevel::Key && self.name == *key
    }
}

/// Returns the limiters that must allow this job to start (those of the cluster, and of its tenant, queue, kind and
/// limit keys), each with the job's cost in tokens. The shared limiters among them may have no rule.
pub fn limiters(spec: &JobSpec) -> Vec<(Limiter, u32)> {
    let limits = &spec.options.limits;
    let at = |level, tenant: &Name, name: &Name| Limiter {
        level,
        tenant: tenant.clone(),
        name: name.clone(),
        shared: false,
    };
    let none: Name = "".into();
    let mut all = vec![
        (at(LimitLevel::Cluster, &none, &none), limits.cost),
        (at(LimitLevel::Tenant, &spec.tenant, &none), limits.cost),
        (at(LimitLevel::Queue, &spec.tenant, &spec.queue), limits.cost),
        (at(LimitLevel::Kind, &spec.tenant, &spec.kind), limits.cost),
    ];
    all.extend((limits.keys.iter()).map(|key| (at(LimitLevel::Key, &spec.tenant, &key.key), key.cost)));
    let named = all[2..].to_vec();
    let matches = |pattern: &&str| spec.tenant.starts_with(pattern.trim_end_matches('*'));
    for pattern in SHARED_PATTERNS.into_iter().filter(matches) {
        for (mut limiter, cost) in named.clone() {
            (limiter.tenant, limiter.shared) = (pattern.into(), true);
            all.push((limiter, cost));
        }
    }
    all
}

impl Model {
    /// Returns the rule that applies to a limiter. An exact match takes precedence over a prefix, and a longer prefix
    /// over a shorter one. The tenant pattern is compared before the name pattern.
    pub fn rule_for(&self, limiter: &Limiter) -> Option<&LimitRule> {
        fn rank(pattern: &str, name: &str) -> Option<(bool, usize)> {
            match pattern.strip_suffix('*') {
                Some(start) => name.starts_with(start).then_some((false, start.len())),
                None => (pattern == name).then_some((true, 0)),
            }
        }
        let ranked = self
            .rules
            .iter()
            .filter(|rule| (rule.selector.level, rule.selector.shared) == (limiter.level, limiter.shared))
            .filter(|rule| !limiter.shared || rule.selector.tenants == limiter.tenant)
            .filter_map(|rule| {
                let tenants = rank(&rule.selector.tenants, &limiter.tenant)?;
                let names = rank(&rule.selector.names, &limiter.name)?;
                Some(((tenants, names), rule))
            });
        ranked.max_by_key(|(rank, _)| *rank).map(|(_, rule)| rule)
    }

    /// Returns the limiters that apply to a job. A shared limiter applies only if its rule limits something.
    pub fn active_limiters(&self, spec: &JobSpec) -> Vec<(Limiter, u32)> {
        let limits = |rule: &LimitRule| rule.rate.is_some() || rule.concurrency != 0;
        let mut all = limiters(spec);
        all.retain(|(limiter, _)| !limiter.shared || self.rule_for(limiter).is_some_and(limits));
        all
    }

    pub fn shared_limiters(&self, job: &Job) -> Vec<Limiter> {
        let all = self.active_limiters(&job.spec).into_iter().map(|(limiter, _)| limiter);
        all.filter(|limiter| limiter.shared).collect()
    }

    /// Returns whether a shared limiter may be keeping its turn for an available job for which no worker has free slots,
    /// or has reserved a start.
    fn may_wait_for_slot(&self, limiter: &Limiter) -> bool {
        let has_no_slot = |job: &Job| {
            let mut sessions = self.sessions.iter().filter(|session| session.gathers.is_none());
            let slots = u64::from(job.spec.options.slots);
            job.is(JobState::Available) && !sessions.any(|it| it.free() >= slots && job.matches(&it.spec.class))
        };
        self.reserving.contains(limiter) || (limiter.shared && self.behind(limiter, has_no_slot) > 0)
    }

    pub fn take_reservations(&mut self, rows: &[Row]) {
        let reserving = rows.iter().filter_map(|row| match row {
            Row::SharedGate(row) if matches!(row.order.reservation, Some(muster_core::Reservation::Granted { .. })) => {
                Some(Limiter {
                    level: row.gate.level,
                    tenant: row.tenants.clone(),
                    name: row.gate.name.clone(),
                    shared: true,
                })
            }
            _ => None,
        });
        self.reserving = reserving.collect();
        self.overtaking.clear();
        for row in rows {
            let Row::Gate(row) = row else { continue };
            let Some(record) = &row.overtaking else { continue };
            let tenant = self.tenants.iter().find(|tenant| tenant.id == row.tenant);
            let limiter = Limiter {
                level: row.level,
                tenant: tenant.expect("the limiter's tenant").name.clone(),
                name: row.name.clone(),
                shared: false,
            };
            self.reserving.extend(record.booking.map(|_| limiter.clone()));
            self.overtaking.push(limiter);
        }
    }

    /// Returns whether a job could start now, whatever its limiters have booked in this entry.
    pub fn is_admitted(&self, job: &Job) -> bool {
        let may_book = |(limiter, _): &(Limiter, u32)| self.overtaking.contains(limiter);
        self.held_up(job) == HeldUp::No && !limiters(&job.spec).iter().any(may_book)
    }

    pub fn change_rules(&mut self, change: impl FnOnce(&mut Vec<LimitRule>)) {
        change(&mut self.rules);
        let now = self.now;
        let old = std::mem::take(&mut self.buckets);
        for (limiter, bucket) in old {
            match self.rule_for(&limiter).and_then(|rule| rule.rate) {
                Some(rate) if rate == bucket.rate => self.buckets.push((limiter, bucket)),
                Some(rate) => {
                    let bucket = bucket.converted(rate, now);
                    self.buckets.push((limiter, bucket));
                }
                None => {}
            }
        }
    }

    pub fn throttle(&mut self, limiter: Limiter, until: Timestamp) {
        match self.throttled.iter_mut().find(|(other, _)| *other == limiter) {
            Some((_, known)) => *known = (*known).max(until),
            None => self.throttled.push((limiter, until)),
        }
    }

    /// Returns a copy of the limiter's token bucket, or `None` if no rate limit applies to the limiter.
    pub fn bucket(&self, limiter: &Limiter) -> Option<Bucket> {
        let rate = self.rule_for(limiter)?.rate?;
        let known = self.buckets.iter().find(|(other, _)| other == limiter);
        Some(known.map_or_else(|| Bucket::new(rate), |(_, bucket)| bucket.clone()))
    }

    fn set_bucket(&mut self, limiter: Limiter, bucket: Bucket) {
        self.buckets.retain(|(other, _)| *other != limiter);
        self.buckets.push((limiter, bucket));
    }

    pub fn take_tokens(&mut self, spec: &JobSpec) {
        for (limiter, cost) in limiters(spec) {
            if let Some(mut bucket) = self.bucket(&limiter) {
                bucket.take(self.now, cost);
                self.set_bucket(limiter, bucket);
            }
        }
    }

    /// Returns true if the job's cost in tokens exceeds the burst size of a rate limit that applies to it, so that it
    /// cannot start under the current rules.
    pub fn too_costly(&self, spec: &JobSpec) -> bool {
        limiters(spec).iter().any(|(limiter, cost)| {
            let rate = self.rule_for(limiter).and_then(|rule| rule.rate);
            rate.is_some_and(|rate| *cost > rate.burst)
        })
    }

    pub fn behind(&self, limiter: &Limiter, what: impl Fn(&Job) -> bool) -> usize {
        let jobs = self.jobs.iter().filter(|job| job.is_live() && what(job));
        jobs.filter(|job| limiters(&job.spec).iter().any(|(own, _)| own == limiter))
            .count()
    }

    /// Returns true if the cluster-wide limit blocks all job starts or might do so. A rate limit that has blocked a job
    /// keeps blocking until the next `Tick` command.
    pub fn cluster_may_be_closed(&self) -> bool {
        let cluster = Limiter {
            level: LimitLevel::Cluster,
            tenant: "".into(),
            name: "".into(),
            shared: false,
        };
        let Some(rule) = self.rule_for(&cluster) else {
            return false;
        };
        let running = self.behind(&cluster, |job| job.lease.is_some());
        rule.rate.is_some() || (rule.concurrency != 0 && running >= rule.concurrency as usize)
    }

    /// Returns whether a rate limit, concurrency limit or throttled limit key prevents the job from starting now.
    pub fn held_up(&self, job: &Job) -> HeldUp {
        if self.too_costly(&job.spec) {
            return HeldUp::Certainly;
        }
        let held = |(limiter, cost): &(Limiter, u32)| {
            let rule = self.rule_for(limiter);
            let most = rule.map_or(0, |rule| rule.concurrency);
            if most != 0 && self.behind(limiter, |other| other.lease.is_some()) >= most as usize {
                return HeldUp::Certainly;
            }
            if self.throttled.iter().any(|(other, _)| other == limiter) {
                return HeldUp::ForAWhile;
            }
            let otherwise = if self.may_wait_for_slot(limiter) {
                HeldUp::Perhaps
            } else {
                HeldUp::No
            };
            let Some(bucket) = self.bucket(limiter) else {
                return otherwise;
            };
            if !bucket.allows(self.now, *cost) {
                return HeldUp::ForAWhile;
            }
            let costlier = |other: &Job| {
                other.is(JobState::Available)
                    && limiters(&other.spec).iter().any(|(own, cost)| {
                        own == limiter && *cost <= bucket.rate.burst && !bucket.allows(self.now, *cost)
                    })
            };
            let refused = |id| {
                self.jobs
                    .iter()
                    .any(|job| job.spec.id == id && job.is(JobState::Available))
            };
            if bucket.blocked_jobs.iter().any(|(id, _)| refused(*id)) || self.behind(limiter, costlier) > 0 {
                return HeldUp::Perhaps;
            }
            otherwise
        };
        self.active_limiters(&job.spec)
            .iter()
            .map(held)
            .max()
            .unwrap_or(HeldUp::No)
    }

    /// Records the waiting jobs for which a rate limit has too few tokens, because such a limit may block all starts
    /// until a later `Tick` command. Called at the end of a log entry.
    pub fn record_blocked_jobs(&mut self) {
        let now = self.now;
        let waiting: Vec<(JobId, Limiter, u32)> = self
            .jobs
            .iter()
            .filter(|job| job.is_live() && job.is(JobState::Available))
            .flat_map(|job| {
                limiters(&job.spec)
                    .into_iter()
                    .map(|(limiter, cost)| (job.spec.id, limiter, cost))
            })
            .collect();
        for (id, limiter, cost) in waiting {
            let Some(mut bucket) = self.bucket(&limiter) else {
                continue;
            };
            if cost <= bucket.rate.burst && !bucket.allows(now, cost) {
                bucket.blocked_jobs.push((id, bucket.allows_at(now, cost)));
                self.set_bucket(limiter, bucket);
            }
        }
    }
}
