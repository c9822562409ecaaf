//! The command that sets defaults.

use serde::{Deserialize, Serialize};

use super::row::{JobDefaults, OptionSet};
use crate::protocol::command::Command;
use crate::protocol::ids::Name;
use crate::tenants::limit::LimitLevel;

/// Changes the defaults of a queue or kind. By the API for an operator. Refused for a value out of its range, and when 1,000 queues, or as many
/// kinds, of the tenant have defaults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetDefaults {
    /// Owner.
    pub tenant: Name,
    /// [`LimitLevel::Queue`] or [`LimitLevel::Kind`].
    pub level: LimitLevel,
    /// The queue or kind; need not have jobs.
    pub name: Name,
    /// What is to have no default any more, unless `set` has one.
    pub clear: OptionSet,
    /// What is set; the rest stays as it is.
    pub set: JobDefaults,
}

impl From<SetDefaults> for Command {
    fn from(command: SetDefaults) -> Self {
        Self::SetDefaults(Box::new(command))
    }
}
