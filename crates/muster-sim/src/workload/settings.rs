//! Generates tenant settings, defaults and limit rules.

use muster_core::{
    AGING_STRICT, JobDefaults, JobState, Keep, LimitLevel, LimitRule, LimitSelector, Name, OptionSet, Quota, RateLimit,
    SetDefaults, TenantSettings,
};

use crate::workload::{Action, COST_MAX, Profile, Rng, SHARED, Selector};

impl Profile {
    /// Returns a call that replaces all settings of a tenant with random values.
    pub(crate) fn tenant_settings(&self, tenant: &str, rng: &mut Rng) -> Action {
        let settings = TenantSettings {
            weight: rng.between(1, 300) as u32,
            quota: self.quota(rng),
            aging: match rng.below(5) {
                0 => 0,
                1 => AGING_STRICT,
                2 => self.time(1, 50, rng),
                3 => self.time(50, 2_000, rng),
                _ => TenantSettings::default().aging,
            },
            guaranteed_slots: match rng.below(4) {
                0 => rng.between(1, 4) as u32,
                1 => rng.between(4, 40) as u32,
                _ => 0,
            },
            retention: self.retention(rng),
            ..TenantSettings::default()
        };
        Action::SetTenant(tenant.into(), settings)
    }

    fn quota(&self, rng: &mut Rng) -> Quota {
        let mut bound = |low, high| if rng.percent(35) { rng.between(low, high) } else { 0 };
        let jobs_max = bound(8, 60) * self.load_scale;
        let bytes_max = bound(10, 100) * self.load_scale * self.payload_bytes;
        let count = bound(40, 300) as u32;
        Quota {
            jobs_max,
            bytes_max,
            enqueue_rate: (count > 0).then(|| RateLimit {
                count,
                period: 1_000,
                burst: rng.between(3, 30) as u32,
            }),
            schedules_max: 0,
        }
    }

    /// Returns random retention rules for finished jobs: either none, or one each for all jobs, a state, a kind, and a
    /// kind and state.
    fn retention(&self, rng: &mut Rng) -> Vec<Keep> {
        if rng.percent(50) {
            return Vec::new();
        }
        let (dead, kinds) = (Some(JobState::Dead), self.kinds);
        let rules = [("", None), ("", dead), (kinds[0].name, None), (kinds[1].name, dead)];
        let rules = rules.map(|(kind, state)| Keep {
            queue: "".into(),
            kind: kind.into(),
            state,
            time: rng.pick(&[0, 1, 100, 700]) * self.time_scale,
        });
        rules.to_vec()
    }

    pub(super) fn queue_weight(&self, tenant: Name, rng: &mut Rng) -> Action {
        let queue = rng.pick(self.queues).into();
        let weight = if rng.percent(30) { 0 } else { rng.between(1, 400) as u32 };
        Action::SetQueueWeight { tenant, queue, weight }
    }

    /// Returns a call that replaces the default `max_attempts` and `backoff` of a random queue or kind.
    pub(super) fn defaults(&self, tenant: Name, rng: &mut Rng) -> Action {
        let queue = (LimitLevel::Queue, rng.pick(self.queues));
        let (level, name) = rng.pick(&[queue, (LimitLevel::Kind, self.kinds[0].name)]);
        let set = JobDefaults {
            max_attempts: rng.percent(70).then(|| rng.between(2, 7) as u32),
            backoff: rng.percent(80).then(|| self.backoff(rng)),
            ..JobDefaults::default()
        };
        let clear = OptionSet::NONE
            .with(OptionSet::MAX_ATTEMPTS, set.max_attempts.is_none())
            .with(OptionSet::BACKOFF, set.backoff.is_none());
        Action::SetDefaults(Box::new(SetDefaults {
            tenant,
            level,
            name: name.into(),
            clear,
            set,
        }))
    }

    pub(super) fn change_limit(&self, rng: &mut Rng) -> Action {
        let chosen = rng.pick(self.limits);
        if rng.percent(20) {
            Action::DeleteLimit(selector(chosen))
        } else {
            self.limit(chosen, rng)
        }
    }

    /// Returns a call that sets the limit rule `chosen` to a random rate and concurrency.
    pub(crate) fn limit(&self, chosen: Selector, rng: &mut Rng) -> Action {
        // Limits with a wide scope are higher, or they would hide all other limits.
        let scope = match chosen.0 {
            LimitLevel::Cluster => 6,
            _ if chosen.1 == SHARED => 2,
            LimitLevel::Tenant | LimitLevel::Kind => 2,
            LimitLevel::Queue | LimitLevel::Key => 1,
        };
        let factor = scope * self.load_scale as u32;
        Action::SetLimit(LimitRule {
            selector: selector(chosen),
            rate: rng.percent(45).then(|| RateLimit {
                count: rng.between(40, 300) as u32 * factor,
                period: 1_000,
                burst: rng.between(COST_MAX.into(), 20) as u32 * factor,
            }),
            concurrency: if rng.percent(50) {
                rng.between(1, 8) as u32 * factor
            } else {
                0
            },
            note: "workload".into(),
        })
    }
}

fn selector((level, tenants, names): Selector) -> LimitSelector {
    LimitSelector {
        level,
        tenants: if tenants == SHARED { "*" } else { tenants }.into(),
        shared: tenants == SHARED,
        names: names.into(),
    }
}
