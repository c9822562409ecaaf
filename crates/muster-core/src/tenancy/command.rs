//! Commands that suspend and purge tenants.

use serde::{Deserialize, Serialize};

use crate::protocol::command::Command;
use crate::protocol::ids::{Name, TenantId, Timestamp};

/// A command that provisions, suspends, resumes or purges a whole tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TenancyCommand {
    /// Suspends a tenant: no more of its jobs are accepted or started, but running jobs continue. Proposed by the API
    /// on behalf of an operator.
    Suspend {
        /// The tenant's name.
        name: Name,
        /// The reason for the suspension, shown to the tenant's users and to other operators.
        note: Name,
    },
    /// Resumes a tenant. Proposed by the API on behalf of an operator. Succeeds even if the tenant is not suspended.
    Resume {
        /// The tenant's name.
        name: Name,
    },
    /// Requests cancellation of some of the tenant's running jobs. The API proposes it repeatedly until
    /// [`crate::Reply::Left`] reports that none remain.
    StopJobs {
        /// The tenant's name.
        name: Name,
    },
    /// Cancels some of the live jobs of a suspended tenant as part of a purge, and releases the ordering keys that its
    /// dead jobs hold. The API proposes it repeatedly until [`crate::Reply::Left`] reports that none remain. Rejected
    /// unless the tenant is suspended.
    Empty {
        /// The tenant's name.
        name: Name,
    },
    /// Removes all remaining data of a suspended tenant, and frees its name. Proposed by the API at the end of a purge.
    /// Rejected for the built-in tenants, and has no effect while the tenant has live jobs or ordering keys that dead
    /// jobs hold.
    Remove {
        /// The tenant's name.
        name: Name,
        /// The number of finished jobs in the tenant's history. The API counts them, because the core cannot read the
        /// history.
        ended_jobs: u64,
    },
    /// Creates a tenant with the settings and quotas of another. Proposed by the API for a provisioning key. Rejected if
    /// the name is taken, if the template has been purged, or if the cluster has 100,000 tenants.
    Provision {
        /// The new tenant's name.
        name: Name,
        /// The tenant whose settings are copied.
        template: TenantId,
    },
}

impl From<TenancyCommand> for Command {
    fn from(command: TenancyCommand) -> Self {
        Self::Tenancy(Box::new(command))
    }
}

/// A summary of the data that the purge of a tenant removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgeReceipt {
    /// The id of the purged tenant, which is never reused.
    pub tenant: u64,
    /// The number of live jobs that were cancelled.
    pub live_jobs: u64,
    /// The number of finished jobs that were removed.
    pub ended_jobs: u64,
    /// The number of API keys that were deleted because they were only for this tenant.
    pub keys: u64,
    /// The number of limit rules that were deleted because they named the tenant.
    pub limits: u64,
    /// When the tenant was purged, in replicated time.
    pub at: Timestamp,
    /// The sequence number of the audit log record for this purge, if the call is audited.
    pub record: u64,
}

impl PurgeReceipt {
    /// Returns the id of the purged tenant.
    pub fn id(&self) -> TenantId {
        TenantId(self.tenant)
    }

    /// Formats the receipt as JSON for the audit log.
    pub(crate) fn text(&self) -> Name {
        format!(
            r#"{{"tenantId":{},"liveJobs":{},"endedJobs":{},"keys":{},"limits":{}}}"#,
            self.tenant, self.live_jobs, self.ended_jobs, self.keys, self.limits
        )
        .into()
    }
}
