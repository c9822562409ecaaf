//! Records who paused a queue, kind or schedule, or suspended a tenant, and when.

use serde::{Deserialize, Serialize};

use crate::core::Core;
use crate::level::Feature;
use crate::protocol::ids::{Name, TenantId, Timestamp};

/// The kind of object that was paused. The numbers are stored in row keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum PauseTarget {
    /// The whole tenant was suspended.
    Tenant = 0,
    /// A queue was paused.
    Queue = 1,
    /// A job kind was paused.
    Kind = 2,
    /// A schedule was paused.
    Schedule = 3,
}

/// Records who paused a queue, kind or schedule, or suspended a tenant, and when. It exists while the pause is in
/// effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseRow {
    /// The tenant that is suspended, or that owns the paused queue, kind or schedule.
    pub tenant: TenantId,
    /// The kind of object that was paused.
    pub target: PauseTarget,
    /// The name of the paused queue, kind or schedule; empty if the tenant is suspended.
    pub name: Name,
    /// The caller who requested the pause, as named in the audit log.
    pub by: Name,
    /// The replicated time of the pause.
    pub at: Timestamp,
}

impl Core {
    /// Returns who requested each of a tenant's current pauses or its suspension, and when.
    pub fn pauses(&self, tenant: TenantId) -> impl Iterator<Item = &PauseRow> {
        self.pauses
            .between((tenant, 0, Name::default()), (tenant, u8::MAX, Name::default()))
    }

    /// Records who paused a queue, kind or schedule, or suspended a tenant, and when. Removes the record if `paused` is
    /// false.
    pub(crate) fn note_pause(&mut self, tenant: TenantId, target: PauseTarget, name: &Name, paused: bool) {
        let name = name.clone();
        if paused && self.has(Feature::PauseOrigins) {
            let (by, at) = (self.entry.caller.clone().unwrap_or_default(), self.meta.now);
            self.pauses.insert(PauseRow {
                tenant,
                target,
                name,
                by,
                at,
            });
        } else {
            self.pauses.remove(&(tenant, target as u8, name));
        }
    }
}
