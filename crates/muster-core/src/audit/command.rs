//! Commands for the audit log.

use serde::{Deserialize, Serialize};

use super::row::AuditedCall;
use crate::protocol::command::Command;
use crate::protocol::ids::{Millis, Name, RequestId, TenantId};
use crate::ranges::{AUDIT_BYTES, AUDIT_RETENTION, OutOfRange};

/// A command for the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuditCommand {
    /// Adds audit records for API calls that changed something without a replicated command, returned payloads or were
    /// denied. The node that served the calls proposes them in batches. A duplicate with the same id adds nothing.
    Note {
        /// A random id by which a duplicate of this batch of audit records is detected.
        request: RequestId,
        /// The API calls to record in the audit log.
        notes: Vec<AuditNote>,
    },
    /// Sets the retention period and size limit of the audit log. Proposed by the API for an operator. Rejected if a
    /// value is out of range.
    Set(SetAudit),
}

/// An entry for the audit log that stands for one or more API calls from the same caller with the same outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditNote {
    /// The first of the API calls that this audit entry stands for.
    pub call: AuditedCall,
    /// The API's error reason, such as `NOT_PERMITTED`; empty if the calls succeeded.
    pub failed: Name,
    /// The number of API calls that this audit entry stands for.
    pub count: u32,
    /// The id of the call's tenant at the time of the call. If it is `None`, the tenant's name is resolved when the
    /// command is applied.
    pub tenant: Option<TenantId>,
}

/// A partial update of the audit log's retention. Fields that are `None` are left unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAudit {
    /// How long audit records are retained.
    pub keep: Option<Millis>,
    /// The approximate size limit of the audit log, in bytes.
    pub bytes_max: Option<u64>,
}

impl SetAudit {
    /// Checks that each value is in range.
    pub fn check(&self) -> Result<(), OutOfRange> {
        if let Some(keep) = self.keep.filter(|keep| !AUDIT_RETENTION.contains(keep)) {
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
