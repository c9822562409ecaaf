//! The table of roles and their rights.

use serde::{Deserialize, Serialize};

/// What a caller may do; `proto/muster/v1/rights.proto` explains each, and says which one a call needs.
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
}

impl Right {
    /// True for what concerns all tenants together: only a role for all of them gives it.
    pub fn is_of_cluster(self) -> bool {
        matches!(self, Self::ReadCluster | Self::ManageTenants | Self::ManageCluster)
    }

    /// True for what changes settings or ends jobs: who does it leaves a record.
    pub fn is_audited(self) -> bool {
        match self {
            Self::Automate
            | Self::Cancel
            | Self::Operate
            | Self::Limit
            | Self::ManageKeys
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
        /// What somebody is to a tenant, or to all.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum Role {
            $($(#[$about])* $role,)+
        }

        impl Role {
            /// All roles.
            pub const ALL: &[Self] = &[$(Self::$role,)+];

            /// For people and programs.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$role => $text,)+ }
            }

            /// What it may do. Everything else is denied.
            pub fn rights(self) -> &'static [Right] {
                match self { $(Self::$role => &[$(Right::$right,)+],)+ }
            }
        }
    };
}

roles! {
    /// Looks, but not at payloads and results.
    Viewer "viewer": Find Read ReadCluster;
    /// Brings jobs, follows and cancels them.
    Producer "producer": Find Read ReadPayloads Enqueue Automate Cancel;
    /// Runs jobs.
    Worker "worker": Find Work;
    /// Keeps jobs going.
    Operator "operator": Find Read ReadPayloads Cancel Operate ReadCluster;
    /// Everything within its tenants.
    TenantAdmin "tenant-admin": Find Read ReadPayloads Enqueue Automate Cancel Work Operate Limit ReadKeys ManageKeys ReadCluster Audit;
    /// Everything. Only for all tenants.
    ClusterAdmin "cluster-admin": Find Read ReadPayloads Enqueue Automate Cancel Work Operate Limit ReadKeys ManageKeys ReadCluster ManageTenants ManageCluster Audit;
    /// Sees who may do what, and who did.
    Auditor "auditor": Find ReadKeys ReadCluster Audit;
    /// Enqueues, runs, cancels and reads jobs. Keys can have this role from [`crate::THIRD_RELEASE`] on.
    Application "application": Find Read ReadPayloads Enqueue Cancel Work;
}

impl Role {
    /// Whether it gives this right.
    pub fn has(self, right: Right) -> bool {
        self.rights().contains(&right)
    }
}
