//! Quotas on the total size of a tenant's finished jobs in the history.
//!
//! The state machine cannot read the history, so it only counts what is added. The leader uses that count to decide
//! when to measure, and proposes a purge.

use serde::{Deserialize, Serialize};

use crate::apply::out_of_range;
use crate::core::Core;
use crate::jobs::job::JobRow;
use crate::protocol::ids::{Name, TenantId};
use crate::protocol::reply::Refusal;
use crate::ranges::HISTORY_QUOTA_MIN;

/// The bytes that every finished job counts towards its tenant's history quota, in addition to its input, result,
/// errors and log lines.
const FIXED_BYTES: u64 = 256;

/// A tenant's quota on the total size of its finished jobs in the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryQuotaRow {
    /// The tenant to which the quota applies.
    pub tenant: TenantId,
    /// The maximum total size of the tenant's finished jobs, as measured by [`JobRow::history_bytes`].
    pub bytes_max: u64,
    /// The total size in bytes of the tenant's jobs that have finished since its quota was set.
    pub added: u64,
}

impl JobRow {
    /// Returns the size that counts towards the history quota: the job's input, result, errors and log lines, excluding
    /// the object of a large payload.
    pub fn history_bytes(&self) -> u64 {
        let lines = self.logs.iter().flat_map(|attempt| &attempt.log.lines);
        let logged: usize = lines.map(|line| line.text.len()).sum();
        // Steps that were stored in the job's row at a lower feature level have no position, and are not counted.
        let steps = self.steps.iter().filter(|step| step.opened != 0 || step.position != 0);
        let steps: usize = steps.map(|step| step.bytes() + step.description_bytes()).sum();
        FIXED_BYTES + self.spec.bytes() + (self.result.len() + self.past.memory() + logged + steps) as u64
    }
}

impl Core {
    /// Returns a tenant's quota on the total size of its finished jobs, if it has one.
    pub fn history_quota(&self, tenant: TenantId) -> Option<&HistoryQuotaRow> {
        self.history_quotas.get(&tenant)
    }

    /// Returns every tenant's quota on the total size of its finished jobs.
    pub fn history_quotas(&self) -> impl Iterator<Item = &HistoryQuotaRow> {
        self.history_quotas.iter()
    }

    /// Sets a tenant's quota on the total size of its finished jobs, or removes the quota if `bytes_max` is 0.
    pub(crate) fn set_history_quota(&mut self, tenant: &Name, bytes_max: u64) -> Result<(), Refusal> {
        let tenant = self.owner(tenant)?;
        if (1..HISTORY_QUOTA_MIN).contains(&bytes_max) {
            return Err(out_of_range(
                "bytes_max",
                bytes_max,
                "at least 65536 (64 KiB), or 0 for no quota",
            ));
        }
        let added = self.history_quotas.remove(&tenant).map_or(0, |row| row.added);
        if bytes_max != 0 {
            self.history_quotas.insert(HistoryQuotaRow {
                tenant,
                bytes_max,
                added,
            });
        }
        Ok(())
    }

    pub(crate) fn count_for_history_quota(&mut self, job: &JobRow) {
        self.history_quotas
            .change(&job.tenant, |row| row.added += job.history_bytes());
    }
}
