//! Charges the memory that no node can evict to tenants. [`Core::charged`] is the only list of it, and gives both the
//! cluster's total and each tenant's part.

use super::{GATE_MEMORY, LANE_MEMORY, PAIR_MEMORY, QUEUE_MEMORY, SHARED_LIMIT_MEMORY, TenantTotals};
use crate::check::same;
use crate::cold::COLD_LANE_MEMORY;
use crate::collections::refs::Position;
use crate::collections::refs::{GateRef, TenantRef};
use crate::core::Core;
use crate::dispatch::Lane;
use crate::level::Feature;
use crate::protocol::ids::TenantId;
use crate::tenants::limit::LimitLevel;
use crate::tenants::tenant::Tenant;

macro_rules! causes {
    ($($(#[$about:meta])* $cause:ident $name:literal,)+) => {
        /// The reason why a tenant uses memory that cannot be evicted.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum MemoryCause {
            $($(#[$about])* $cause,)+
        }

        impl MemoryCause {
            /// All causes.
            pub const ALL: &[Self] = &[$(Self::$cause),+];

            /// Returns the name of the cause in the API and in metrics.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$cause => $name,)+
                }
            }
        }

        impl Core {
            /// Returns the memory of all causes.
            #[inline]
            pub(crate) fn all_charged(&self, tenant: Option<&Tenant>) -> u64 {
                0 $(+ self.charged(MemoryCause::$cause, tenant))+
            }
        }
    };
}

causes! {
    /// The part of running jobs that can be evicted once they wait again.
    RunningJobs "running_jobs",
    /// Jobs that stay in memory while they wait.
    PinnedJobs "pinned_jobs",
    /// Queues, limit keys, and each combination of queue, kind, labels and limit keys.
    Routing "routing",
    /// Unique keys that are held for a fixed time.
    UniqueKeys "unique_keys",
    /// Schedules and their waiting runs.
    Schedules "schedules",
    /// Workflows, and the results that their jobs still need.
    Workflows "workflows",
    /// Batches and their callbacks.
    Batches "batches",
    /// Retained events and event rules.
    Events "events",
    /// The definitions of SQS queues.
    SqsQueues "sqs_queues",
}

/// How the memory of a kind of row is limited. `row_kinds!` requires one for each kind.
#[cfg(test)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Charge {
    /// The rows count towards their tenant's share of the memory.
    To(MemoryCause),
    /// The rows count towards the size of their job.
    WithJob,
    /// Nodes evict the rows.
    Evictable,
    /// Only a cluster administrator creates the rows, or a constant limits their number for the cluster or for each tenant.
    Bounded,
}

/// The structures that the jobs of a tenant, or of all tenants, share or leave behind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Overhead {
    pub(crate) lanes: u64,
    /// The memory of the lanes and of their shared limits.
    pub(crate) lane_memory: u64,
    /// The number of lanes that can never have cold jobs, because there are more lanes than evictable jobs.
    pinned_lanes: u64,
    pub(crate) limit_keys: u64,
    /// The number of ordering keys that dead jobs hold, including the cold ones.
    pub(crate) held_orders: u64,
}

impl Core {
    /// Returns the memory that a tenant uses for one cause, or that all tenants do.
    #[inline]
    pub(super) fn charged(&self, cause: MemoryCause, tenant: Option<&Tenant>) -> u64 {
        let id = tenant.map(|tenant| tenant.row.id);
        let part = |totals: &TenantTotals| id.map_or(totals.total(), |id| totals.of(id));
        let (jobs, overhead, queues) = match tenant {
            Some(tenant) => (&tenant.backlog, &tenant.overhead, tenant.queues.len()),
            None => (&self.backlog, &self.overhead, self.queues.len()),
        };
        match cause {
            MemoryCause::RunningJobs => jobs.running,
            MemoryCause::PinnedJobs => jobs.pinned,
            MemoryCause::Routing => {
                overhead.lane_memory
                    + (overhead.lanes - overhead.pinned_lanes) * COLD_LANE_MEMORY
                    + overhead.limit_keys * GATE_MEMORY
                    + queues as u64 * QUEUE_MEMORY
            }
            MemoryCause::UniqueKeys => part(&self.unique.memory),
            MemoryCause::Schedules => part(&self.schedules.owned.memory) + part(&self.schedules.owned.waiting),
            MemoryCause::Workflows => part(&self.workflows.memory),
            MemoryCause::Batches => part(self.batches.memory()) + part(self.batches.reserved()),
            MemoryCause::Events => part(self.waits.memory()) + self.event_rules.memory(id),
            MemoryCause::SqsQueues => part(&self.sqs.memory),
        }
    }

    /// Returns the approximate number of bytes that live jobs and their related rows use on this node.
    pub fn memory(&self) -> u64 {
        if !self.has(Feature::Pacing) {
            return self.legacy_memory() + self.dispatch.gates().of_jobs() as u64 * GATE_MEMORY;
        }
        self.replicated_memory() + self.evictable_memory() + self.local_limiter_memory() - self.paged
    }

    /// Returns the memory of the limiters of queues and kinds. They are not replicated: a restored node lacks those whose
    /// rule was deleted.
    pub(super) fn local_limiter_memory(&self) -> u64 {
        (self.dispatch.gates().of_jobs() as u64 - self.overhead.limit_keys) * GATE_MEMORY
    }

    /// Returns the memory that is charged to tenants, which is the same on all replicas. It includes the payloads that this
    /// node has moved to mapped files.
    pub(crate) fn replicated_memory(&self) -> u64 {
        if self.has(Feature::Pacing) {
            self.all_charged(None)
        } else {
            self.legacy_replicated_memory()
        }
    }

    /// Returns the memory that is charged to one tenant.
    pub fn memory_of(&self, tenant: TenantId) -> u64 {
        self.tenant_by_id(tenant)
            .map_or(0, |tenant| self.all_charged(Some(tenant)))
    }

    /// Returns the causes for which a tenant uses memory, with their bytes.
    pub fn memory_by_cause(&self, tenant: TenantId) -> Vec<(MemoryCause, u64)> {
        let charged = |cause: &MemoryCause| Some((*cause, self.charged(*cause, Some(self.tenant_by_id(tenant)?))));
        MemoryCause::ALL
            .iter()
            .filter_map(charged)
            .filter(|(_, bytes)| *bytes > 0)
            .collect()
    }

    /// Applies a change to the overhead of a tenant and to that of the cluster.
    pub(crate) fn change_overhead(&mut self, tenant: TenantRef, change: impl Fn(&mut Overhead)) {
        change(&mut self.tenants[tenant].overhead);
        change(&mut self.overhead);
    }

    /// Counts a lane that was created (`sign` is 1) or removed (-1).
    pub(crate) fn count_lane(&mut self, lane: &Lane, sign: i64) {
        let memory = self.memory_of_lane(lane).cast_signed();
        self.change_overhead(lane.tenant, |overhead| {
            overhead.lanes = overhead.lanes.saturating_add_signed(sign);
            overhead.lane_memory = overhead.lane_memory.saturating_add_signed(sign * memory);
        });
        self.count_pinned_lanes(lane.tenant);
    }

    /// Updates `pinned_lanes` after the number of a tenant's lanes, jobs or pinned jobs has changed.
    #[inline]
    pub(crate) fn count_pinned_lanes(&mut self, number: TenantRef) {
        let tenant = &mut self.tenants[number];
        if tenant.backlog.pinned_jobs > 0 || tenant.overhead.pinned_lanes > 0 {
            self.overhead.pinned_lanes -= tenant.overhead.pinned_lanes;
            tenant.overhead.pinned_lanes = pinned_lanes(tenant);
            self.overhead.pinned_lanes += tenant.overhead.pinned_lanes;
        }
    }

    /// Returns the memory overhead of a lane (a group of jobs with the same routing and limits), including its labels
    /// and limit keys. A job with distinct labels has its own lane.
    fn memory_of_lane(&self, lane: &Lane) -> u64 {
        let route = &self.dispatch.routes().get(lane.route).key;
        let labels = route.labels.iter().chain(&route.preferred);
        let labels: u64 = labels
            .map(|(key, value)| PAIR_MEMORY + (key.len() + value.len()) as u64)
            .sum();
        let keys: usize = lane.limits.keys.iter().map(|key| key.key.len()).sum();
        LANE_MEMORY + labels + keys as u64
    }

    /// Recounts the overhead, and checks that the tenants' memory adds up to the total.
    pub(crate) fn check_accounts(&self) -> Result<(), String> {
        let mut counted = self.tenants.map(|tenant| Overhead {
            pinned_lanes: pinned_lanes(tenant),
            ..Overhead::default()
        });
        for (_, lane) in self.dispatch.lanes().iter() {
            counted[lane.tenant].lanes += 1;
            counted[lane.tenant].lane_memory += self.memory_of_lane(lane);
        }
        for (_, gate) in self.dispatch.gates().iter_from(GateRef::FIRST) {
            let counted = &mut counted[gate.key.tenant];
            counted.limit_keys += u64::from(gate.key.level == LimitLevel::Key && gate.key.pattern().is_none());
            counted.lane_memory += u64::from(gate.is_member()) * SHARED_LIMIT_MEMORY;
        }
        for (_, queue) in self.queues.iter() {
            counted[queue.tenant].held_orders += queue.held_orders.len() as u64 + queue.cold_orders;
        }
        for (number, tenant) in self.tenants.iter() {
            same("a tenant's overhead", tenant.overhead, counted[number])?;
        }
        let parts = self.tenants.values().map(|tenant| self.all_charged(Some(tenant)));
        same("the memory of all tenants", self.all_charged(None), parts.sum())
    }
}

fn pinned_lanes(tenant: &Tenant) -> u64 {
    (tenant.overhead.lanes + tenant.backlog.pinned_jobs)
        .saturating_sub(tenant.live.total())
        .min(tenant.overhead.lanes)
}
