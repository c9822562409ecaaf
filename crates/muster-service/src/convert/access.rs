//! Converts join tokens and rights to their public forms.

use muster_core::Right;
use muster_proto::v1;

use super::time::TimeOfDay;

/// Converts a token that permits a node to join the cluster.
pub(crate) fn join_token(row: &muster_core::JoinTokenRow, time: TimeOfDay) -> v1::JoinToken {
    v1::JoinToken {
        node_id: row.node,
        created_at: time.of(row.created_at),
        expires_at: time.of(row.expires_at),
        learner: !row.voter,
        replaces_node_id: row.replaces,
        peer_address: row.peer.to_string(),
        api_address: row.api.to_string(),
    }
}

/// Returns the name of a right for error messages and error metadata, such as `manage keys`.
pub(crate) fn right_name(right: Right) -> &'static str {
    match right {
        Right::Find => "find nodes",
        Right::Read => "read",
        Right::ReadPayloads => "read payloads",
        Right::Enqueue => "enqueue",
        Right::Automate => "automate",
        Right::Cancel => "cancel",
        Right::Work => "work",
        Right::Operate => "operate",
        Right::Limit => "change limits",
        Right::ReadKeys => "read keys",
        Right::ManageKeys => "manage keys",
        Right::ReadCluster => "read the cluster",
        Right::CreateTenants => "create tenants",
        Right::ManageTenants => "manage tenants",
        Right::ManageCluster => "manage the cluster",
        Right::Audit => "read the audit log",
    }
}
