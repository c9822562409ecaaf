//! Reviving jobs that ended without success.

use super::out_of_range;
use crate::core::Core;
use crate::dead::RedriveId;
use crate::ids::JobId;
use crate::job::{JobSpec, JobState, Origin};
use crate::level::SECOND_RELEASE;
use crate::reply::{Enqueued, Refusal};

impl Core {
    /// The core can judge the old job only as long as it remembers it; the API has read it from history.
    pub(super) fn redrive(&mut self, from: JobId, mut spec: JobSpec, by: RedriveId) -> Result<Enqueued, Refusal> {
        let tenant = self.tenant_number(&spec.tenant)?;
        self.check_redrive(by, self.tenants[tenant as usize].row.id, &spec)?;
        if let Some((owner, state, _)) = self.known(from) {
            if owner != tenant {
                return Err(Refusal::UnknownJob(from));
            }
            if !self.may_revive(state) {
                let allowed = "dead, cancelled or expired";
                return Err(out_of_range("state", format!("{state:?}").to_lowercase(), allowed));
            }
        }
        spec.origin = Origin::Redrive;
        let enqueued = self.enqueue_from(spec, Some(from))?;
        if !enqueued.existed {
            self.count_redriven(by);
        }
        Ok(enqueued)
    }

    /// The first release revived dead jobs alone.
    fn may_revive(&self, state: JobState) -> bool {
        state == JobState::Dead || (state.is_revivable() && self.level() >= SECOND_RELEASE)
    }
}
