//! The field counts of format 1 (release 0.1), which is read but never written.
//!
//! Format 1 is `muster-encoding` without the field count before each struct. This table supplies those counts and must
//! never change. Fields added later decode as zero.

/// The number of fields that each stored struct and enum variant had in release 0.1, as a sorted table of type name,
/// variant name (empty for a struct) and count.
const FIELDS: &[(&str, &str, u8)] = &[
    ("AttemptOutcome", "Failed", 3),
    ("AttemptOutcome", "Snoozed", 1),
    ("AttemptOutcome", "Succeeded", 1),
    ("AttemptOutcome", "Throttled", 2),
    ("AttemptReport", "", 3),
    ("Backoff", "Exponential", 3),
    ("Backoff", "Fixed", 1),
    ("Backoff", "Linear", 2),
    ("Batch", "", 2),
    ("ChangeOutcome", "Undone", 1),
    ("ChangeRow", "", 6),
    ("ChangesRow", "", 2),
    ("ClosedSession", "", 2),
    ("ClusterCommand", "AbortChange", 2),
    ("ClusterCommand", "CreateJoinToken", 7),
    ("ClusterCommand", "Drain", 3),
    ("ClusterCommand", "EndChange", 2),
    ("ClusterCommand", "Join", 5),
    ("ClusterCommand", "RevokeJoinToken", 1),
    ("ClusterRefusal", "AddressTaken", 2),
    ("ClusterRefusal", "AddressUnexpected", 4),
    ("ClusterRefusal", "AlreadyVoter", 1),
    ("ClusterRefusal", "ChangeUnderWay", 2),
    ("ClusterRefusal", "LastUndrained", 1),
    ("ClusterRefusal", "LastVoter", 1),
    ("ClusterRefusal", "NoSuchChange", 1),
    ("ClusterRefusal", "NodeIdUsed", 2),
    ("ClusterRefusal", "NodeRemoved", 2),
    ("ClusterRefusal", "NotVoter", 1),
    ("ClusterRefusal", "TokenExpired", 3),
    ("ClusterRefusal", "TokenUnknown", 1),
    ("ClusterRefusal", "TokenUsed", 1),
    ("ClusterRefusal", "TooManyTokens", 1),
    ("ClusterRefusal", "UnknownNode", 1),
    ("Command", "Bootstrap", 1),
    ("Command", "Cancel", 2),
    ("Command", "ChangeTenant", 2),
    ("Command", "CloseSession", 1),
    ("Command", "EnqueueMany", 2),
    ("Command", "LoseSession", 1),
    ("Command", "Once", 4),
    ("Command", "OpenKey", 2),
    ("Command", "PauseKind", 4),
    ("Command", "PauseQueue", 4),
    ("Command", "QuietSession", 1),
    ("Command", "Redrive", 2),
    ("Command", "ReleaseOrder", 3),
    ("Command", "Report", 3),
    ("Command", "SetLevel", 1),
    ("Command", "SetPriority", 3),
    ("Command", "SetQueueWeight", 3),
    ("Command", "SetTenant", 3),
    ("Command", "Vouch", 1),
    ("EndedChange", "", 3),
    ("EndedJob", "", 6),
    ("EndedRow", "", 3),
    ("Enqueued", "", 3),
    ("Excess", "", 4),
    ("FleetKey", "", 3),
    ("FleetRow", "", 5),
    ("GateRow", "", 8),
    ("GatherRow", "", 2),
    ("JobError", "", 2),
    ("JobLimits", "", 2),
    ("JobOptions", "", 9),
    ("JobRow", "", 19),
    ("JobSpec", "", 15),
    ("JoinTokenRow", "", 8),
    ("KindCostRow", "", 3),
    ("KindVersions", "", 3),
    ("Lease", "", 5),
    ("LeaseId", "", 2),
    ("LimitKey", "", 2),
    ("LimitRule", "", 4),
    ("LimitSelector", "", 3),
    ("LineRow", "", 3),
    ("LogPosition", "", 3),
    ("MembershipChange", "Add", 2),
    ("MembershipChange", "Demote", 1),
    ("MembershipChange", "Promote", 1),
    ("MembershipChange", "Remove", 1),
    ("MembershipChange", "Replace", 2),
    ("MembershipChange", "SetAddress", 3),
    ("Meta", "", 2),
    ("MetaRow", "", 11),
    ("NodeRow", "", 10),
    ("OrderRow", "", 5),
    ("OrderingKey", "", 2),
    ("Payload", "", 3),
    ("QueueRow", "", 5),
    ("Quota", "", 3),
    ("RateLimit", "", 3),
    ("Refusal", "Conflict", 2),
    ("Refusal", "LevelFalls", 2),
    ("Refusal", "OtherCluster", 2),
    ("Refusal", "OtherItemRefused", 1),
    ("Refusal", "OutOfRange", 3),
    ("Refusal", "QuotaExceeded", 2),
    ("Refusal", "RequestForgotten", 1),
    ("Refusal", "RequestReused", 1),
    ("Refusal", "SearchHistoryAgain", 2),
    ("Reply", "ChangeBegun", 1),
    ("Reply", "JoinToken", 1),
    ("Reply", "Prioritised", 1),
    ("RequestRow", "", 5),
    ("SessionRow", "", 7),
    ("SessionSpec", "", 6),
    ("ShareRow", "", 8),
    ("TenantChanges", "", 7),
    ("TenantRow", "", 6),
    ("TenantSettings", "", 5),
    ("Totals", "", 9),
    ("WorkerClass", "", 5),
];

/// Returns the number of fields that a stored struct or enum variant had in format 1 (release 0.1).
pub(super) fn fields(name: &str, variant: Option<&str>) -> Option<u8> {
    let wanted = (name, variant.unwrap_or_default());
    let at = FIELDS.binary_search_by(|(name, variant, _)| (*name, *variant).cmp(&wanted));
    at.ok().map(|at| FIELDS[at].2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_is_sorted() {
        assert!(FIELDS.is_sorted());
        assert_eq!(fields("Batch", None), Some(2));
        assert_eq!(fields("Backoff", Some("Linear")), Some(2));
        assert_eq!(fields("Backoff", None), None);
    }
}
