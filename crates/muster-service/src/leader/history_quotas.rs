//! Enforces history quotas on the leader by purging each tenant's oldest finished jobs.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_core::{HistoryCommand, HistoryQuotaRow, JobFilter, JobId, LogIndex, TenantId};
use tokio::time::{Instant, Sleep};

use super::runner::LeaderTask;
use crate::api::Api;
use crate::errors::Error;
use crate::services::jobs::list::HISTORY_BUDGET;

/// The pause between two checks of the tenants' quotas on the size of their finished jobs.
const INTERVAL: Duration = Duration::from_secs(2);
/// The timeout for reading one page of a tenant's finished jobs, and for committing their removal.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The number of finished jobs per read while a tenant's history is measured. Each can have a payload of several MiB.
const PAGE: usize = 32;
/// A tenant's history is measured again only after it has grown by its quota divided by this number, because a
/// measurement reads up to a whole quota of jobs.
const GROWTH_DIVISOR: u64 = 10;
/// The maximum number of finished jobs that one command can delete by id.
const DELETE_MAX: usize = 1_000;

/// The finished jobs that must be removed so that a tenant's history fits into its quota.
#[derive(Default)]
struct Excess {
    /// If set, all of the tenant's jobs that finished at or before this log index are removed.
    up_to: Option<LogIndex>,
    /// More recent jobs that are removed by id: each exceeds the quota alone, or finished in the same log entry as jobs
    /// that fit.
    jobs: Vec<JobId>,
}

impl Excess {
    fn commands(self, tenant: &str) -> impl Iterator<Item = HistoryCommand> + use<> {
        let purge = self.up_to.map(|as_of| HistoryCommand::Purge {
            tenant: tenant.into(),
            filter: JobFilter {
                as_of,
                ..JobFilter::default()
            },
        });
        let delete = (!self.jobs.is_empty()).then(|| HistoryCommand::Delete {
            tenant: tenant.into(),
            jobs: self.jobs,
        });
        purge.into_iter().chain(delete)
    }
}

/// The last measurement of each tenant's history: its quota record at that time, and the bytes that remained after
/// trimming.
type Measured = BTreeMap<TenantId, (HistoryQuotaRow, u64)>;

/// The leader's task that removes a tenant's oldest finished jobs when its history exceeds its quota.
#[derive(Default)]
pub(super) struct HistoryQuotas {
    measured: Measured,
}

impl LeaderTask for HistoryQuotas {
    const FAILURE: &'static str = "could not enforce a history quota; retrying";

    async fn run_once(&mut self, api: &Api) -> Result<(), Error> {
        api.enforce_history_quotas(&mut self.measured).await
    }

    fn pause(&self, _: Duration) -> Sleep {
        muster_raft::next_tick(INTERVAL)
    }
}

fn needs_measuring(quota: &HistoryQuotaRow, last: Option<&(HistoryQuotaRow, u64)>) -> bool {
    let last = last.filter(|(then, _)| then.bytes_max == quota.bytes_max && then.added <= quota.added);
    last.is_none_or(|(then, size)| {
        let growth = quota.added - then.added;
        size + growth > quota.bytes_max && growth >= quota.bytes_max / GROWTH_DIVISOR
    })
}

impl Api {
    async fn enforce_history_quotas(&self, measured: &mut Measured) -> Result<(), Error> {
        let due: Vec<HistoryQuotaRow> = self.raft().read(|core| {
            measured.retain(|tenant, _| core.history_quota(*tenant).is_some());
            core.history_quotas()
                .filter(|quota| needs_measuring(quota, measured.get(&quota.tenant)))
                .copied()
                .collect()
        });
        for quota in due {
            let (size, excess) = self.measure_history(quota).await?;
            let deadline = Instant::now() + TIMEOUT;
            self.linearize(deadline).await?;
            // An operator may have raised the quota while the history was being measured.
            let is_current = self.raft().read(|core| {
                core.history_quota(quota.tenant)
                    .is_some_and(|now| now.bytes_max == quota.bytes_max)
            });
            let tenant = self.tenant_name(quota.tenant);
            for command in excess.commands(&tenant).filter(|_| is_current).collect::<Vec<_>>() {
                tracing::info!(
                    tenant,
                    quota = quota.bytes_max,
                    "the history exceeds its quota; removing finished jobs"
                );
                self.propose(command.into(), deadline).await?;
            }
            measured.insert(quota.tenant, (quota, size));
        }
        Ok(())
    }

    /// Returns the total size of the tenant's newest finished jobs that fit into its history quota, and the jobs that
    /// do not fit.
    async fn measure_history(&self, quota: HistoryQuotaRow) -> Result<(u64, Excess), Error> {
        let (mut size, mut excess, mut cursor) = (0, Excess::default(), None);
        let mut full_at = None;
        loop {
            let read = move |store: &muster_store::StateStore| {
                store.history_list(quota.tenant, &JobFilter::default(), cursor, PAGE, HISTORY_BUDGET)
            };
            let (jobs, next) = self.read_history(Instant::now() + TIMEOUT, read).await?;
            for job in jobs {
                if full_at.is_some_and(|index| job.changed_index < index) || excess.jobs.len() == DELETE_MAX {
                    excess.up_to = Some(job.changed_index);
                    return Ok((size, excess));
                }
                let bytes = job.history_bytes();
                if size + bytes <= quota.bytes_max {
                    size += bytes;
                    continue;
                }
                excess.jobs.push(job.spec.id);
                if bytes <= quota.bytes_max {
                    full_at = Some(job.changed_index);
                }
            }
            cursor = next;
            if cursor.is_none() {
                return Ok((size, excess));
            }
        }
    }
}
