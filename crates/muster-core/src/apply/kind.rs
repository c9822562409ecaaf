//! Pauses and resumes job kinds.

use super::out_of_range;
use crate::collections::refs::Position;
use crate::core::Core;
use crate::protocol::hash::{Effect, text};
use crate::protocol::ids::Name;
use crate::protocol::reply::{Refusal, Reply};
use crate::storage::stored_text::worded;
use crate::tenants::pauses::PauseTarget;
use crate::tenants::tenant::PAUSED_KINDS_MAX;

impl Core {
    pub(crate) fn pause_kind(&mut self, tenant: Name, kind: Name, paused: bool, note: Name) -> Result<Reply, Refusal> {
        let tenant = self.tenant_number(&tenant)?;
        let kinds = &mut self.tenants[tenant].paused_kinds;
        if paused && !kinds.contains(&kind) && kinds.len() >= PAUSED_KINDS_MAX {
            return Err(out_of_range(
                "kind",
                kind,
                &worded!(
                    self,
                    "at most {PAUSED_KINDS_MAX} paused kinds of a tenant; resume one first",
                    "at most {PAUSED_KINDS_MAX} paused kinds per tenant; resume one first"
                ),
            ));
        }
        if paused {
            kinds.insert(kind.clone());
        } else {
            kinds.remove(&kind);
        }
        let digest = text(&note) ^ u64::from(paused);
        self.effects
            .note(Effect::KindSet, u64::from(tenant.raw()) ^ text(&kind), digest);
        self.set_kind_paused(tenant, &kind, paused.then_some(note));
        self.note_pause(self.tenants[tenant].row.id, PauseTarget::Kind, &kind, paused);
        Ok(Reply::Done)
    }
}
