//! Commands for the audit log.

use serde::{Deserialize, Serialize};

use super::row::AuditedCall;
use crate::protocol::command::Command;
use crate::protocol::ids::{Millis, Name, RequestId, TenantId};
use crate::ranges::{AUDIT_BYTES, AUDIT_RETENTION, OutOfRange};

/// A command for the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuditCommand {
    /// Records calls that changed something without a command, returned payloads or were denied. The node that served
    /// the calls proposes them in batches. A duplicate with the same id adds nothing.
    Note {
        /// A random id by which duplicates are detected.
        request: RequestId,
        /// The calls.
        notes: Vec<AuditNote>,
    },
    /// Sets the retention of records. Proposed by the API for an operator. Rejected if a value is out of range.
    Set(SetAudit),
}

/// One or more calls from the same caller with the same outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditNote {
    /// The first of the calls.
    pub call: AuditedCall,
    /// The API's error reason, such as `NOT_PERMITTED`; empty if the calls succeeded.
    pub failed: Name,
    /// The number of calls.
    pub count: u32,
    /// The id of the call's tenant at the time of the call. If it is `None`, the tenant's name is resolved when the
    /// note is applied.
    pub tenant: Option<TenantId>,
}

/// A partial update of the audit log's retention. Fields that are `None` are left unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAudit {
    /// The retention period.
    pub keep: Option<Millis>,
    /// The approximate size limit in bytes.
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
