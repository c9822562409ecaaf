//! The table of roles and their rights.

use serde::{Deserialize, Serialize};

/// A permission of a caller. `proto/muster/v1/rights.proto` explains each right and specifies which one each call
/// needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs, reason = "explained there")]
pub enum Right {
    Find,
    Read,
    ReadPayloads,
    Enqueue,
    Automate,
    Cancel,
    Work,
    Operate,
    Limit,
    ReadKeys,
    ManageKeys,
    ReadCluster,
    ManageTenants,
    ManageCluster,
    Audit,
    CreateTenants,
}

impl Right {
    /// Returns whether the right concerns the whole cluster. Only a role that is granted for all tenants confers such a
    /// right.
    pub fn is_of_cluster(self) -> bool {
        matches!(
            self,
            Self::ReadCluster | Self::CreateTenants | Self::ManageTenants | Self::ManageCluster
        )
    }

    /// Returns whether uses of the right are recorded in the audit log, which is the case for rights that change
    /// settings or cancel jobs.
    pub fn is_audited(self) -> bool {
        match self {
            Self::Automate
            | Self::Cancel
            | Self::Operate
            | Self::Limit
            | Self::ManageKeys
            | Self::CreateTenants
            | Self::ManageTenants
            | Self::ManageCluster => true,
            Self::Find
            | Self::Read
            | Self::ReadPayloads
            | Self::Enqueue
            | Self::Work
            | Self::ReadKeys
            | Self::ReadCluster
            | Self::Audit => false,
        }
    }
}

macro_rules! roles {
    ($($(#[$about:meta])* $role:ident $text:literal: $($right:ident)+;)+) => {
        /// A set of rights that can be granted for one tenant or for all tenants.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum Role {
            $($(#[$about])* $role,)+
        }

        impl Role {
            /// All roles.
            pub const ALL: &[Self] = &[$(Self::$role,)+];

            /// Returns the role's name, as used in the API and shown to users.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$role => $text,)+ }
            }

            /// Returns the role's rights. Everything else is denied.
            pub fn rights(self) -> &'static [Right] {
                match self { $(Self::$role => &[$(Right::$right,)+],)+ }
            }
        }
    };
}

roles! {
    /// Has read-only access, excluding payloads and results.
    Viewer "viewer": Find Read ReadCluster;
    /// Enqueues, reads and cancels jobs.
    Producer "producer": Find Read ReadPayloads Enqueue Automate Cancel;
    /// Runs jobs.
    Worker "worker": Find Work;
    /// Inspects, cancels and manages existing jobs.
    Operator "operator": Find Read ReadPayloads Cancel Operate ReadCluster;
    /// Has all rights within its tenants.
    TenantAdmin "tenant-admin": Find Read ReadPayloads Enqueue Automate Cancel Work Operate Limit ReadKeys ManageKeys ReadCluster Audit;
    /// Has all rights. Can only be granted for all tenants.
    ClusterAdmin "cluster-admin": Find Read ReadPayloads Enqueue Automate Cancel Work Operate Limit ReadKeys ManageKeys ReadCluster CreateTenants ManageTenants ManageCluster Audit;
    /// Reads API keys and the audit log.
    Auditor "auditor": Find ReadKeys ReadCluster Audit;
    /// Enqueues, runs, cancels and reads jobs. Keys can have this role from [`crate::THIRD_RELEASE`] on.
    Application "application": Find Read ReadPayloads Enqueue Cancel Work;
    /// Creates tenants as its key's [`crate::Provisioning`] specifies. Can only be granted for all tenants.
    Provisioner "provisioner": Find CreateTenants;
}

impl Role {
    /// Returns whether the role includes `right`.
    pub fn has(self, right: Right) -> bool {
        self.rights().contains(&right)
    }
}
