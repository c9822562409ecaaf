//! The metrics of each tenant's memory and paced jobs, for a bounded number of tenants.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use muster_core::{MemoryCause, Name, TenantId};
use tokio::time::Instant;

use super::counters::{NAMED_MAX, other};
use super::text::Exposition;
use crate::api::Api;
use crate::bounds::ROWS_PER_LOCK;
use crate::errors::Error;

struct Load {
    tenant: Name,
    memory: u64,
    causes: Vec<(MemoryCause, u64)>,
    paced: u64,
}

/// The values of the largest tenants, and the sums of the rest under the name `other`.
#[derive(Debug)]
pub(super) struct TenantSeries {
    memory: BTreeMap<(Name, MemoryCause), u64>,
    paced: BTreeMap<Name, u64>,
}

impl Api {
    pub(super) async fn tenant_series(&self, deadline: Instant) -> Result<TenantSeries, Error> {
        let (mut loads, mut cursor) = (Vec::new(), Some(TenantId(0)));
        while let Some(after) = cursor {
            if Instant::now() >= deadline {
                return Err(Error::DeadlinePassed("timed out reading the memory of tenants"));
            }
            cursor = self.raft().read(|core| {
                let (views, next) = core.tenants_after(after, ROWS_PER_LOCK);
                let page = views.into_iter().map(|view| {
                    let causes = core.memory_by_cause(view.id);
                    Load {
                        memory: causes.iter().map(|(_, bytes)| bytes).sum(),
                        causes,
                        paced: core.paced_jobs(view.id),
                        tenant: view.name,
                    }
                });
                loads.extend(page.filter(|load| load.memory > 0 || load.paced > 0));
                next
            });
            tokio::task::yield_now().await;
        }
        Ok(TenantSeries::new(loads))
    }
}

impl TenantSeries {
    fn new(mut loads: Vec<Load>) -> Self {
        let [other, ..] = other();
        let label = |rank: usize, load: &Load| Name::clone(if rank < NAMED_MAX { &load.tenant } else { &other });
        let zeros = MemoryCause::ALL.iter().map(|cause| ((other.clone(), *cause), 0));
        let mut series = Self {
            memory: zeros.collect(),
            paced: BTreeMap::from([(other.clone(), 0)]),
        };
        // The sorts are stable, so that tenants with equal values keep their labels between scrapes.
        loads.sort_by_key(|load| Reverse(load.memory));
        for (rank, load) in loads.iter().enumerate() {
            for (cause, bytes) in &load.causes {
                *series.memory.entry((label(rank, load), *cause)).or_default() += bytes;
            }
        }
        loads.sort_by_key(|load| Reverse(load.paced));
        for (rank, load) in loads.iter().enumerate() {
            *series.paced.entry(label(rank, load)).or_default() += load.paced;
        }
        series
    }

    pub(super) fn write(&self, text: &mut Exposition) {
        let help = "Memory of a tenant that cannot be moved to disk.";
        text.family("muster_tenant_memory_bytes", "gauge", help);
        for ((tenant, cause), bytes) in &self.memory {
            text.sample(&[("tenant", tenant), ("cause", cause.as_str())], bytes);
        }
        let help = "Available jobs that are waiting for memory or for backlog capacity.";
        text.family("muster_tenant_paced_jobs", "gauge", help);
        for (tenant, jobs) in &self.paced {
            text.sample(&[("tenant", tenant)], jobs);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_metric_names_its_largest_tenants_and_sums_the_rest() {
        let loads = (1..=NAMED_MAX as u64 + 3).map(|size| Load {
            tenant: format!("t{size}").as_str().into(),
            memory: size,
            causes: vec![(MemoryCause::Routing, size)],
            paced: u64::from(size == 1),
        });
        let series = TenantSeries::new(loads.collect());
        assert_eq!(series.memory.len(), NAMED_MAX + MemoryCause::ALL.len());
        assert_eq!(series.memory[&(Name::from("other"), MemoryCause::Routing)], 1 + 2 + 3);
        assert_eq!(series.paced.len(), NAMED_MAX + 1);
        assert_eq!(series.paced[&Name::from("t1")], 1);
    }
}
