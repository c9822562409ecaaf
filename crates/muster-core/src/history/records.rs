//! Records: data that callers write directly to the history, either to broadcast it or to store it.
//!
//! A record is never live and adds only a bounded amount to the state in memory, so the limits on live jobs do not apply to it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::apply::out_of_range;
use crate::core::Core;
use crate::jobs::job::{JobRow, JobSpec, JobState, Origin};
use crate::level::Feature;
use crate::protocol::hash::{Effect, digest, text};
use crate::protocol::ids::{JobId, Millis, TenantId, Timestamp};
use crate::protocol::reply::{Event, Refusal, Reply};
use crate::storage::row::EndedJob;

/// How long a record stays in the history, regardless of the retention rules.
pub const RECORD_RETENTION: Millis = 300_000;

/// Returns the id that a reader watches to be notified of a tenant's new records of one kind.
pub fn record_channel(tenant: TenantId, kind: &str) -> JobId {
    JobId(u128::from(tenant.0) << 64 | u128::from(text(kind)))
}

/// Writes records to the history as jobs that have succeeded. Proposed by the API for a client. A record whose id is
/// known is skipped. Rejected while the tenant is suspended, and at the first record that exceeds its enqueue rate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreRecords {
    /// The records, which all belong to one tenant. Their ids come from [`JobId::of_record`].
    pub records: Vec<JobSpec>,
    /// The earliest time at which the records may leave the history, or [`Timestamp::MAX`] for never. The retention rules
    /// can keep them for longer.
    pub retain_until: Timestamp,
}

impl JobId {
    /// Returns the id of the stored record for which a tenant has chosen the id `given`. It cannot be that of another job.
    #[must_use]
    pub fn of_record(tenant: TenantId, given: Self) -> Self {
        Self(given.scattered().0 ^ u128::from(tenant.0)).scattered()
    }
}

impl JobSpec {
    /// Fails for a stored record, which no worker expects.
    pub fn check_runnable(&self) -> Result<(), Refusal> {
        if self.options.max_attempts == 0 {
            return Err(out_of_range("job", "a stored record", "a job that can run"));
        }
        Ok(())
    }
}

impl Core {
    #[cold]
    #[allow(
        clippy::boxed_local,
        reason = "unboxing it here keeps the stack frame of `command` small"
    )]
    pub(crate) fn store_records(&mut self, command: Box<StoreRecords>) -> Result<Reply, Refusal> {
        self.needs(Feature::Records)?;
        for mut spec in command.records {
            let tenant = self.tenant_number(&spec.tenant)?;
            self.check_not_suspended(tenant)?;
            if self.known(spec.id).is_some() {
                continue;
            }
            self.check_enqueue_rate(tenant)?;
            self.take_enqueue_token(tenant);
            spec.options.max_attempts = 0;
            let (id, fingerprint) = (spec.id, spec.fingerprint());
            let leaves_at = match self.leaves_at(tenant, &spec, JobState::Succeeded) {
                time if time == 0 || command.retain_until == Timestamp::MAX => 0,
                time => time.max(command.retain_until),
            };
            let row = self.row_without_attempts(self.tenants[tenant].row.id, spec, fingerprint);
            let remembered = EndedJob {
                job: id,
                tenant: row.tenant,
                state: row.state,
                fingerprint,
                idempotency_key: None,
                lease: None,
                report_digest: 0,
                merged_into: None,
            };
            let ended = self.ended.push(self.entry.index, self.meta.now, remembered);
            self.known.insert(id, ended.into());
            self.entry.ended += 1;
            self.emit_record(JobRow { leaves_at, ..row });
        }
        Ok(Reply::Done)
    }

    #[cold]
    #[allow(
        clippy::boxed_local,
        reason = "unboxing it here keeps the stack frame of `command` small"
    )]
    pub(crate) fn write_record(&mut self, template: Box<JobSpec>) -> Result<Reply, Refusal> {
        self.needs(Feature::Records)?;
        let tenant = self.tenant_number(&template.tenant)?;
        self.check_not_suspended(tenant)?;
        // The caller chooses `seed`, so it must not determine the id.
        let position = digest(&(Origin::Record, self.entry.accepted));
        let mut spec = self.job_from(&template, Origin::Record, position);
        spec.seed = template.seed;
        let fingerprint = spec.fingerprint();
        let mut row = self.row_without_attempts(self.tenants[tenant].row.id, spec, fingerprint);
        row.leaves_at = row.ended_at.saturating_add(RECORD_RETENTION);
        self.emit_record(row);
        Ok(Reply::Done)
    }

    fn emit_record(&mut self, row: JobRow) {
        self.effects.note(Effect::RecordWritten, row.sequence, row.fingerprint);
        self.count_record(&row);
        self.count_for_history_quota(&row);
        self.entry.events.push(Event::RecordWritten(Arc::new(row)));
    }
}
