//! Commands that suspend and purge tenants.

use serde::{Deserialize, Serialize};

use crate::protocol::command::Command;
use crate::protocol::ids::{Name, TenantId, Timestamp};

/// What is done to a tenant as a whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TenancyCommand {
    /// Nothing is accepted or started for it from now on; what runs goes on. By the API for an operator.
    Suspend {
        /// Name.
        name: Name,
        /// Why, for its people and the next operator.
        note: Name,
    },
    /// It goes on. By the API for an operator. A success also when it is not suspended.
    Resume {
        /// Name.
        name: Name,
    },
    /// Asks some of its running jobs to stop, as a cancel does. By the API, again and again until [`crate::Reply::Left`] says 0.
    StopJobs {
        /// Name.
        name: Name,
    },
    /// Ends some of the live jobs of a suspended tenant, and frees ordering keys. By the API, again and again until [`crate::Reply::Left`] says
    /// 0. Refused unless it is suspended.
    Empty {
        /// Name.
        name: Name,
    },
    /// Removes all else that a suspended tenant without live jobs has, and frees its name. By the API at the end of a purge. Refused for a
    /// tenant that the cluster itself needs, and while something is left.
    Remove {
        /// Name.
        name: Name,
        /// Ended jobs in its history, as counted by the API: only the shell has them.
        ended_jobs: u64,
    },
}

impl From<TenancyCommand> for Command {
    fn from(command: TenancyCommand) -> Self {
        Self::Tenancy(Box::new(command))
    }
}

/// What a purge removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgeReceipt {
    /// The identity that nobody has any more.
    pub tenant: u64,
    /// Live jobs, ended as cancelled.
    pub live_jobs: u64,
    /// Ended jobs.
    pub ended_jobs: u64,
    /// Keys that were for this tenant alone.
    pub keys: u64,
    /// Rules of the rule book that named it.
    pub limits: u64,
    /// When, in replicated time.
    pub at: Timestamp,
    /// Number of the record in the audit log, if the call is audited.
    pub record: u64,
}

impl PurgeReceipt {
    /// The tenant.
    pub fn id(&self) -> TenantId {
        TenantId(self.tenant)
    }

    /// As it stands in the audit log.
    pub(crate) fn text(&self) -> Name {
        format!(
            r#"{{"tenantId":{},"liveJobs":{},"endedJobs":{},"keys":{},"limits":{}}}"#,
            self.tenant, self.live_jobs, self.ended_jobs, self.keys, self.limits
        )
        .into()
    }
}
