//! Commands for the audit log.

use serde::{Deserialize, Serialize};

use super::row::AuditedCall;
use crate::protocol::command::Command;
use crate::protocol::ids::{Millis, Name, RequestId, TenantId};
use crate::ranges::{AUDIT_BYTES, AUDIT_KEPT, OutOfRange};

/// What is done to the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuditCommand {
    /// Calls that changed something without a command, that showed payloads, or that were denied. By the node that served them, some at a
    /// time. A repeat under the same id adds nothing.
    Note {
        /// Random, by which a repeat is known.
        request: RequestId,
        /// The calls.
        notes: Vec<AuditNote>,
    },
    /// Says how long records are kept. By the API for an operator. Refused when a number is out of its range.
    Set(SetAudit),
}

/// Calls of one caller that have one outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditNote {
    /// The first of them.
    pub call: AuditedCall,
    /// Why nothing was done, as programs are told (`NOT_PERMITTED`); empty: it was.
    pub failed: Name,
    /// How many there were.
    pub count: u32,
    /// Who had the name of the call's tenant then; `None`: who has it now.
    pub tenant: Option<TenantId>,
}

/// Changes of what is kept; `None`: it stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAudit {
    /// How long.
    pub keep: Option<Millis>,
    /// How many bytes, about.
    pub bytes_max: Option<u64>,
}

impl SetAudit {
    /// Whether each number is in its range.
    pub fn check(&self) -> Result<(), OutOfRange> {
        if let Some(keep) = self.keep.filter(|keep| !AUDIT_KEPT.contains(keep)) {
            return Err(OutOfRange::new("keep", format!("{keep} ms"), "1 to 3650 days"));
        }
        match self.bytes_max {
            Some(bytes) if !AUDIT_BYTES.contains(&bytes) => Err(OutOfRange::new("bytes_max", bytes, "1 MiB to 1 TiB")),
            _ => Ok(()),
        }
    }
}

impl From<AuditCommand> for Command {
    fn from(command: AuditCommand) -> Self {
        Self::Audit(Box::new(command))
    }
}
