//! The stored form of one interval.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::MINUTE;
use crate::protocol::ids::{Millis, TenantId, Timestamp};

/// What happened in a step of time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChartCounts {
    /// Jobs accepted.
    pub enqueued: u64,
    /// Attempts begun.
    pub started: u64,
    /// Jobs ended well.
    pub succeeded: u64,
    /// Attempts that failed, timed out, or whose worker vanished.
    pub failed: u64,
    /// Jobs that died.
    pub dead: u64,
    /// Jobs cancelled.
    pub cancelled: u64,
    /// Jobs expired.
    pub expired: u64,
    /// How long the jobs of the attempts begun had been available, all together.
    pub waited: Millis,
    /// The longest of these waits.
    pub longest_wait: Millis,
}

impl ChartCounts {
    /// An attempt begins after this wait.
    pub(crate) fn start(&mut self, wait: Millis) {
        self.started += 1;
        self.waited = self.waited.saturating_add(wait);
        self.longest_wait = self.longest_wait.max(wait);
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.enqueued += other.enqueued;
        self.started += other.started;
        self.succeeded += other.succeeded;
        self.failed += other.failed;
        self.dead += other.dead;
        self.cancelled += other.cancelled;
        self.expired += other.expired;
        self.waited = self.waited.saturating_add(other.waited);
        self.longest_wait = self.longest_wait.max(other.longest_wait);
    }

    /// How much happened.
    fn events(&self) -> u64 {
        self.enqueued + self.started + self.succeeded + self.failed + self.dead + self.cancelled + self.expired
    }
}

/// What happened in a step of time: a minute, or ten of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChartRow {
    /// Its end, in replicated time; 0: it is under way.
    pub until: Timestamp,
    /// Its beginning.
    pub from: Timestamp,
    /// Of all tenants together.
    pub all: ChartCounts,
    /// Of tenants that did something; by id once the step is over.
    pub tenants: Vec<ChartTenant>,
    /// There were more tenants, which did less.
    pub left_out: bool,
}

/// What happened in one tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChartTenant {
    /// The tenant.
    pub tenant: TenantId,
    /// What happened.
    pub counts: ChartCounts,
}

impl ChartRow {
    /// It is a minute that is over.
    pub(super) fn is_fine(&self) -> bool {
        self.until != 0 && self.until - self.from == MINUTE
    }

    /// Of one tenant, or of all.
    pub(super) fn of(&self, tenant: Option<TenantId>) -> Option<&ChartCounts> {
        let Some(id) = tenant else { return Some(&self.all) };
        let own = if self.until == 0 {
            self.tenants.iter().find(|own| own.tenant == id)
        } else {
            let at = self.tenants.binary_search_by_key(&id, |own| own.tenant);
            at.ok().map(|at| &self.tenants[at])
        };
        own.map(|own| &own.counts)
    }

    /// Keeps the tenants that did the most, so many at most, in the order of their ids.
    pub(super) fn settle(&mut self, tenants_max: usize) {
        if self.tenants.len() > tenants_max {
            let most_first = |own: &ChartTenant| (Reverse(own.counts.events()), own.tenant);
            self.tenants.select_nth_unstable_by_key(tenants_max, most_first);
            self.tenants.truncate(tenants_max);
            self.left_out = true;
        }
        self.tenants.sort_unstable_by_key(|own| own.tenant);
        self.tenants.shrink_to_fit();
    }

    /// Steps together, without their times.
    pub(super) fn sum(steps: &[Self]) -> Self {
        let mut sum = Self::default();
        let mut tenants: BTreeMap<TenantId, ChartCounts> = BTreeMap::new();
        for step in steps {
            sum.all.add(&step.all);
            sum.left_out |= step.left_out;
            for own in &step.tenants {
                tenants.entry(own.tenant).or_default().add(&own.counts);
            }
        }
        let own = tenants
            .into_iter()
            .map(|(tenant, counts)| ChartTenant { tenant, counts });
        sum.tenants = own.collect();
        sum
    }

    /// The tenants make up the whole, unless some were left out.
    pub(super) fn is_sound(&self) -> bool {
        let own = Self::sum(std::slice::from_ref(self)).tenants;
        let mut all = ChartCounts::default();
        for own in &own {
            all.add(&own.counts);
        }
        own.len() == self.tenants.len() && (self.left_out || all == self.all)
    }
}
