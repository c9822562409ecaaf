//! The stored form of the charts' job counts for one time interval.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::MINUTE;
use crate::protocol::ids::{Millis, TenantId, Timestamp};

/// The job counts and start latencies of one time interval in a chart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChartCounts {
    /// Jobs accepted.
    pub enqueued: u64,
    /// Attempts started.
    pub started: u64,
    /// Jobs that succeeded.
    pub succeeded: u64,
    /// Attempts that failed, timed out or were lost with their worker.
    pub failed: u64,
    /// Jobs that became dead.
    pub dead: u64,
    /// Jobs cancelled.
    pub cancelled: u64,
    /// Jobs expired.
    pub expired: u64,
    /// The total start latency of the started attempts, measured from when their jobs became available.
    pub waited: Millis,
    /// The longest time that an attempt in the interval waited to start after its job became available.
    pub longest_wait: Millis,
}

impl ChartCounts {
    /// Counts an attempt that starts `wait` milliseconds after its job became available.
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

    /// Returns the sum of all job and attempt counters, as a measure of activity.
    fn events(&self) -> u64 {
        self.enqueued + self.started + self.succeeded + self.failed + self.dead + self.cancelled + self.expired
    }
}

/// The job counts of a time interval of one or ten minutes, per tenant and in total, for charts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChartRow {
    /// The end of the interval on the log's clock; 0 for the current minute.
    pub until: Timestamp,
    /// The start of the interval.
    pub from: Timestamp,
    /// The total counts of all tenants.
    pub all: ChartCounts,
    /// The counts of the active tenants, sorted by id once the interval is complete.
    pub tenants: Vec<ChartTenant>,
    /// Whether the separate counts of some tenants were omitted because too many tenants were active. The total still
    /// includes them.
    pub left_out: bool,
}

/// The job counts of one tenant in one time interval of a chart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChartTenant {
    /// The tenant whose jobs are counted.
    pub tenant: TenantId,
    /// The tenant's job counts and start latencies in the interval.
    pub counts: ChartCounts,
}

impl ChartRow {
    /// Returns whether this is a completed one-minute interval.
    pub(super) fn is_completed_minute(&self) -> bool {
        self.until != 0 && self.until - self.from == MINUTE
    }

    /// Returns the counts of one tenant, or the total if `tenant` is `None`.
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

    /// Retains the `tenants_max` most active tenants and sorts them by id.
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

    /// Sums the counts of several intervals. The result's times are not set.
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

    /// Returns whether each tenant appears once and, unless some were omitted, their counts add up to the total.
    pub(super) fn is_sound(&self) -> bool {
        let own = Self::sum(std::slice::from_ref(self)).tenants;
        let mut all = ChartCounts::default();
        for own in &own {
            all.add(&own.counts);
        }
        own.len() == self.tenants.len() && (self.left_out || all == self.all)
    }
}
