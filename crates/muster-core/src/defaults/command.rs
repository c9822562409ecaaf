//! The command that sets the default job options of a queue or kind.

use serde::{Deserialize, Serialize};

use super::row::{JobDefaults, OptionSet};
use crate::protocol::command::Command;
use crate::protocol::ids::Name;
use crate::tenants::limit::LimitLevel;

/// Changes the default job options of a queue or kind. Proposed by the API on behalf of an operator. Rejected if a
/// value is out of range, or if more than 1,000 of the tenant's queues, or of its kinds, would have defaults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetDefaults {
    /// The tenant that owns the queue or kind.
    pub tenant: Name,
    /// Whether `name` is a queue ([`LimitLevel::Queue`]) or a job kind ([`LimitLevel::Kind`]).
    pub level: LimitLevel,
    /// The name of the queue or kind, which does not need to have any jobs.
    pub name: Name,
    /// The defaults to remove. A value in `set` takes precedence.
    pub clear: OptionSet,
    /// The defaults to set. Options that are neither set nor cleared are unchanged.
    pub set: JobDefaults,
}

impl From<SetDefaults> for Command {
    fn from(command: SetDefaults) -> Self {
        Self::SetDefaults(Box::new(command))
    }
}
