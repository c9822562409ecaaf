//! The table of all errors. Each reason has a row in `docs/reference/errors.md`, and is never renamed or removed.
//!
//! An entry consists of the reason, its text in `ErrorInfo.reason`, its gRPC status, and the errors that have this reason:
//!
//! - `Name(fields) => (message)` declares a variant of [`Error`].
//! - `@[pattern]` selects an error of another crate, which has its own message.
//!
//! Either can be followed by `facts(key = value)` for `ErrorInfo.metadata` (or `optional_facts(pairs)`) and by `retry(delay)` for `RetryInfo`. A reason
//! without errors is used by [`Violation`].

use std::time::Duration;

use muster_core::{
    BacklogShortage, ClusterRefusal, JobId, JobState, LeaseId, LimitSelector, MemoryShortage, Name, NodeId, Refusal,
    Right, Role,
};
use muster_raft::{ReadError, Waits};

use super::declare::errors;
use super::{Code, Violation};
use crate::convert::{right_name, state_name};

/// The domain of every `ErrorInfo`.
pub const DOMAIN: &str = "muster";

/// The retry delay after an election or a full queue.
const RETRY_SOON: Duration = Duration::from_millis(100);
/// The retry delay for a call that is rejected for lack of memory, and so has to wait until jobs finish.
const RETRY_LATER: Duration = Duration::from_secs(1);

fn queued(what: Waits, own: bool) -> String {
    format!("{what}{}", if own { " of this tenant" } else { "" })
}

errors! {
    FieldRequired "FIELD_REQUIRED" InvalidArgument {}
    OutOfRange "OUT_OF_RANGE" InvalidArgument {
        @[Refused(Refusal::OutOfRange { .. })];
    }
    FieldsExclusive "FIELDS_EXCLUSIVE" InvalidArgument {}
    NameInvalid "NAME_INVALID" InvalidArgument {}
    NameReserved "NAME_RESERVED" InvalidArgument {}
    AddressInvalid "ADDRESS_INVALID" InvalidArgument {}
    HostRefused "HOST_REFUSED" PermissionDenied {}
    IdInvalid "ID_INVALID" InvalidArgument {}
    EnumInvalid "ENUM_INVALID" InvalidArgument {}
    TooLong "TOO_LONG" InvalidArgument {}
    TooMany "TOO_MANY" InvalidArgument {}
    Duplicate "DUPLICATE" InvalidArgument {}
    PayloadTooLarge "PAYLOAD_TOO_LARGE" InvalidArgument {}
    RequestTooLarge "REQUEST_TOO_LARGE" InvalidArgument {}
    RequestUnreadable "REQUEST_UNREADABLE" InvalidArgument {
        Unreadable(cause: String) => ("the request could not be decoded: {cause}");
    }
    CallUnsupported "CALL_UNSUPPORTED" Unimplemented {
        Unsupported(cause: String) => ("this node does not support the call: {cause}");
    }
    PageTokenInvalid "PAGE_TOKEN_INVALID" InvalidArgument {}
    FrameInvalid "FRAME_INVALID" InvalidArgument {}
    KeyRequired "KEY_REQUIRED" Unauthenticated {
        KeyRequired { login: Vec<(&'static str, String)> } =>
            ("this cluster requires authentication: set MUSTER_KEY, or send `authorization: Bearer mst_…`")
            optional_facts(login.iter().cloned());
    }
    KeyInvalid "KEY_INVALID" Unauthenticated {
        // The message does not distinguish a mistyped, revoked or foreign key, so that it reveals nothing about
        // existing keys.
        KeyInvalid => ("the API key is mistyped, has been revoked, or belongs to another cluster");
    }
    KeyExpired "KEY_EXPIRED" Unauthenticated {
        KeyExpired => ("the key has expired; ask an administrator for a new one");
    }
    TokenExpired "TOKEN_EXPIRED" Unauthenticated {
        TokenExpired => ("the token has expired; run `muster login --oidc`, or get a new token from your identity provider");
    }
    TokenRefused "TOKEN_REFUSED" Unauthenticated {
        TokenRefused(cause: String) => ("{cause}");
    }
    WatchTokenInvalid "WATCH_TOKEN_INVALID" Unauthenticated {
        WatchTokenInvalid => ("the watch token is missing, has been altered, or belongs to another cluster");
    }
    WatchTokenExpired "WATCH_TOKEN_EXPIRED" Unauthenticated {
        WatchTokenExpired => ("the watch token has expired; request a new one from the application");
    }
    WatchForbidden "WATCH_FORBIDDEN" PermissionDenied {
        WatchForbidden(cause: String) => ("{cause}");
    }
    WatchTargetGone "WATCH_TARGET_GONE" NotFound {
        WatchTargetGone => ("the job, batch or workflow of this watch token is no longer retained");
    }
    NotPermitted "NOT_PERMITTED" PermissionDenied {
        NotPermitted { right: Right, role: Option<Role>, tenant: Name } => (
            "this call requires the right to {} in tenant {tenant:?}, which {} does not grant",
            right_name(*right), role.map_or("a role in individual tenants", Role::as_str)
        ) facts(right = right_name(*right), role = role.map_or("", Role::as_str), tenant = tenant);
        RoleNotGiven(role: Role) =>
            ("to grant the role {}, you must have all of its rights in that tenant", role.as_str()) facts(role = role.as_str());
    }
    KeyNotFound "KEY_NOT_FOUND" NotFound {
        KeyNotFound(key: String) => ("key {key} does not exist") facts(key = key);
    }
    TenantNotFound "TENANT_NOT_FOUND" NotFound {
        TenantNotFound(name: Name) => ("tenant {name:?} does not exist") facts(tenant = name);
        @[Refused(Refusal::UnknownTenant(name))] facts(tenant = name);
    }
    JobNotFound "JOB_NOT_FOUND" NotFound {
        JobNotFound(job: JobId) => ("job {job} does not exist in this tenant") facts(job = job);
        @[Refused(Refusal::UnknownJob(job))] facts(job = job);
    }
    LimitNotFound "LIMIT_NOT_FOUND" NotFound {
        LimitNotFound(rule: LimitSelector) =>
            ("there is no {}limit for {} {:?} in tenants {:?}", if rule.shared { "shared " } else { "" }, rule.level.as_str(), rule.names, rule.tenants);
    }
    OrderNotHeld "ORDER_NOT_HELD" NotFound {
        OrderNotHeld { queue: Name, key: Name } => ("no dead job is blocking ordering key {key:?} in queue {queue:?}");
    }
    ScheduleNotFound "SCHEDULE_NOT_FOUND" NotFound {
        @[Refused(Refusal::UnknownSchedule(_))];
    }
    CalendarNotFound "CALENDAR_NOT_FOUND" NotFound {
        @[Refused(Refusal::UnknownCalendar(_))];
    }
    ScheduleExists "SCHEDULE_EXISTS" AlreadyExists {
        @[Refused(Refusal::ScheduleExists(_))];
    }
    TenantExists "TENANT_EXISTS" AlreadyExists {
        @[Refused(Refusal::TenantExists(name))] facts(tenant = name);
    }
    TenantSuspended "TENANT_SUSPENDED" FailedPrecondition {
        @[Refused(Refusal::TenantSuspended { .. })];
    }
    TenantNotSuspended "TENANT_NOT_SUSPENDED" FailedPrecondition {
        @[Refused(Refusal::TenantNotSuspended(_))];
    }
    JobConflict "JOB_CONFLICT" AlreadyExists {
        @[Refused(Refusal::Conflict { first, what })] facts(first_job = first, field = what);
    }
    UniqueConflict "UNIQUE_CONFLICT" AlreadyExists {
        @[Refused(Refusal::UniqueConflict { holder, key })] facts(holder = holder, key = key);
    }
    GraphInvalid "GRAPH_INVALID" InvalidArgument {}
    WorkflowNotFound "WORKFLOW_NOT_FOUND" NotFound {
        @[Refused(Refusal::UnknownWorkflow(id))] facts(workflow = id);
    }
    WorkflowConflict "WORKFLOW_CONFLICT" AlreadyExists {
        @[Refused(Refusal::WorkflowConflict(id))] facts(workflow = id);
    }
    WorkflowGoesOn "WORKFLOW_GOES_ON" FailedPrecondition {
        @[Refused(Refusal::WorkflowGoesOn(id))] facts(workflow = id);
    }
    BatchNotFound "BATCH_NOT_FOUND" NotFound {
        @[Refused(Refusal::UnknownBatch(id))] facts(batch = id);
    }
    BatchConflict "BATCH_CONFLICT" AlreadyExists {
        @[Refused(Refusal::BatchConflict(id))] facts(batch = id);
    }
    BatchSealed "BATCH_SEALED" FailedPrecondition {
        @[Refused(Refusal::BatchSealed(id))] facts(batch = id);
    }
    BatchCancelled "BATCH_CANCELLED" FailedPrecondition {
        @[Refused(Refusal::BatchCancelled(id))] facts(batch = id);
    }
    EventConflict "EVENT_CONFLICT" AlreadyExists {
        @[Refused(Refusal::EventConflict(id))] facts(event = id);
    }
    EventRuleNotFound "EVENT_RULE_NOT_FOUND" NotFound {
        @[Refused(Refusal::UnknownEventRule(name))] facts(rule = name);
    }
    NotFound "NOT_FOUND" NotFound {
        @[Refused(Refusal::NotFound { name, .. })] facts(name = name);
    }
    JobNotDead "JOB_NOT_DEAD" FailedPrecondition {
        JobNotDead { job: JobId, state: JobState } =>
            ("job {job} is {}; only a dead, cancelled or expired job can be redriven", state_name(*state))
            facts(job = job, state = state_name(*state));
    }
    JobOfWorkflow "JOB_OF_WORKFLOW" FailedPrecondition {
        JobOfWorkflow { job: JobId, workflow: JobId } => (
            "job {job} belongs to a workflow; run it again with `muster workflow retry {workflow}`. A redrive with a new id runs it \
             on its own, without the results of its parents"
        ) facts(job = job, workflow = workflow);
    }
    JobOfParent "JOB_OF_PARENT" FailedPrecondition {
        JobOfParent { job: JobId, parent: JobId } =>
            ("job {job} is a child of job {parent}; redrive its parent, which starts the child again")
            facts(job = job, parent = parent);
        ParentCannotAdopt { job: JobId, parent: JobId, state: JobState } => (
            "job {job} is a child of job {parent}, which is {} and would not receive its result; a child can be redriven only \
             while its parent is dead, cancelled or expired", state_name(*state)
        ) facts(job = job, parent = parent);
    }
    FailureHandled "FAILURE_HANDLED" FailedPrecondition {
        FailureHandled(job: JobId) => (
            "the on_failure job of job {job} may have undone its steps; use --from-step NAME to run steps again, or --keep-steps \
             to skip the completed ones"
        ) facts(job = job);
        CancellationHandled { job: JobId, hook: JobId } => (
            "the hook {hook} acts on the cancellation of job {job}; cancel the hook if it has not started, or use --keep-steps \
             to redrive the job regardless"
        ) facts(job = job, hook = hook);
        HooksUnchecked { job: JobId, max: usize } => (
            "job {job} has more than {max} descendants, so their hooks were not all checked; use --keep-steps to \
             redrive it regardless"
        ) facts(job = job);
    }
    HookUnfinished "HOOK_UNFINISHED" FailedPrecondition {
        HookUnfinished { job: JobId, hook: JobId } => (
            "the failure hook {hook} of job {job} has not finished, and could undo the work of the redrive; wait for the hook \
             or cancel it"
        ) facts(job = job, hook = hook);
    }
    JobFinished "JOB_FINISHED" FailedPrecondition {
        @[Refused(Refusal::JobFinished { job, state })] facts(job = job, state = state_name(*state));
    }
    JobSuperseded "JOB_SUPERSEDED" FailedPrecondition {
        SupersededByRun { job: JobId, by: JobId } =>
            ("job {by} is a later run of job {job} and also matches the filter")
            facts(job = job, by = by);
        SupersededByParent { job: JobId, by: JobId } =>
            ("job {by} also matches the filter, and its replay creates its child {job} again")
            facts(job = job, by = by);
        SupersededHook { job: JobId, by: JobId } =>
            ("job {job} is a hook of job {by} or of its descendant, and that job has been redriven")
            facts(job = job, by = by);
        SupersededChild { job: JobId, by: JobId } =>
            ("the redrive of job {by} starts its descendant {job} again")
            facts(job = job, by = by);
        SupersededEarlier { job: JobId } =>
            ("a newer job with its unique key cancelled job {job}; to run it anyway, redrive it by id")
            facts(job = job);
        SupersededByKey { job: JobId, by: JobId } =>
            ("job {by} is newer than job {job} and has the same unique key")
            facts(job = job, by = by);
    }
    JobNotWaiting "JOB_NOT_WAITING" FailedPrecondition {
        JobNotWaiting { job: JobId, state: JobState } =>
            ("job {job} is {}; only a waiting job can be started early", state_name(*state));
    }
    JobNotOver "JOB_NOT_OVER" FailedPrecondition {
        JobNotOver { job: JobId, state: JobState } =>
            ("job {job} is {}; only a finished job can be deleted, so cancel it first", state_name(*state));
    }
    JobHoldsOrder "JOB_HOLDS_ORDER" FailedPrecondition {
        JobHoldsOrder(job: JobId) => ("dead job {job} is blocking its ordering key; redrive it, or release the key");
    }
    WorkerNotFound "WORKER_NOT_FOUND" NotFound {
        WorkerNotFound(session: String) => ("no connected worker has the session {session}");
    }
    PayloadLost "PAYLOAD_LOST" FailedPrecondition {
        PayloadLost(job: JobId) => ("the payload of job {job} is no longer in the object store") facts(job = job);
    }
    OtherItemRefused "OTHER_ITEM_REFUSED" FailedPrecondition {
        @[Refused(Refusal::OtherItemRefused { item })] facts(item = item);
    }
    LeaseLost "LEASE_LOST" FailedPrecondition {
        LeaseLost { job: JobId, lease: LeaseId } => (
            "fence {} of job {job} is no longer valid: the attempt timed out, the job was reassigned, or it has finished", lease.fence()
        );
        @[Refused(Refusal::LeaseLost { .. })];
    }
    StepKept "STEP_KEPT" AlreadyExists {
        @[Refused(Refusal::StepKept { .. })];
    }
    StepMismatch "STEP_MISMATCH" FailedPrecondition {
        @[Refused(Refusal::StepMismatch { name, stored, requested })] facts(step = name, stored = stored, requested = requested);
    }
    Deadlock "DEADLOCK" FailedPrecondition {
        @[Refused(Refusal::Deadlock { ancestor, key, .. })] facts(ancestor = ancestor, key = key);
    }
    SignalConflict "SIGNAL_CONFLICT" AlreadyExists {
        @[Refused(Refusal::SignalConflict(id))] facts(signal = id);
    }
    HolderStopping "HOLDER_STOPPING" Unavailable {
        @[Refused(Refusal::HolderStopping(job))] facts(job = job) retry(RETRY_SOON);
    }
    MailboxFull "MAILBOX_FULL" ResourceExhausted {
        @[Refused(Refusal::MailboxFull { job, signals, bytes })] facts(job = job, signals = signals, bytes = bytes) retry(RETRY_SOON);
    }
    SessionClosed "SESSION_CLOSED" FailedPrecondition {
        @[Refused(Refusal::SessionClosed)];
    }
    NodeNotFound "NODE_NOT_FOUND" NotFound {
        @[Refused(Refusal::Cluster(ClusterRefusal::UnknownNode { node }))] facts(node = node);
    }
    NodeIdUsed "NODE_ID_USED" AlreadyExists {
        @[Refused(Refusal::Cluster(ClusterRefusal::NodeIdUsed { node, next }))] facts(node = node, next = next);
    }
    AddressTaken "ADDRESS_TAKEN" AlreadyExists {
        @[Refused(Refusal::Cluster(ClusterRefusal::AddressTaken { address, node }))] facts(address = address, node = node);
    }
    RequestReused "REQUEST_REUSED" AlreadyExists {
        @[Refused(Refusal::RequestReused { .. })];
    }
    NodeRemoved "NODE_REMOVED" FailedPrecondition {
        @[Refused(Refusal::Cluster(ClusterRefusal::NodeRemoved { node, .. }))] facts(node = node);
    }
    ChangeUnderWay "CHANGE_UNDER_WAY" FailedPrecondition {
        @[Refused(Refusal::Cluster(ClusterRefusal::ChangeUnderWay { id, change }))] facts(change_id = id, change = change);
    }
    NoSuchChange "NO_SUCH_CHANGE" FailedPrecondition {
        @[Refused(Refusal::Cluster(ClusterRefusal::NoSuchChange { .. }))];
    }
    LastVoter "LAST_VOTER" FailedPrecondition {
        @[Refused(Refusal::Cluster(ClusterRefusal::LastVoter { node } | ClusterRefusal::LastUndrained { node }))] facts(node = node);
    }
    QuorumAtRisk "QUORUM_AT_RISK" FailedPrecondition {
        MajorityLost { silent: Vec<NodeId> } => (
            "nodes {silent:?} are unreachable, so the cluster has no majority and its membership cannot change. Restart them. If \
             their disks are permanently lost, stop the remaining nodes and run `muster cluster recover`"
        ) facts(silent = format!("{silent:?}"));
        QuorumAtRisk { node: NodeId, voters: usize, answering: usize, needed: usize, silent: Vec<NodeId> } => (
            "without node {node}, only {answering} of {voters} voters would be reachable, but a quorum needs {needed}; first restart \
             or remove the unreachable nodes {silent:?}"
        ) facts(node = node, silent = format!("{silent:?}"));
    }
    WrongRole "WRONG_ROLE" FailedPrecondition {
        @[Refused(Refusal::Cluster(ClusterRefusal::NotVoter { node } | ClusterRefusal::AlreadyVoter { node }))] facts(node = node);
    }
    CannotLead "CANNOT_LEAD" FailedPrecondition {
        CannotLead { node: NodeId, why: &'static str } => ("node {node} cannot become the leader: {why}") facts(node = node);
    }
    TokenInvalid "TOKEN_INVALID" FailedPrecondition {
        @[Refused(Refusal::Cluster(ClusterRefusal::TokenUnknown { .. } | ClusterRefusal::TokenExpired { .. }))];
        @[Refused(Refusal::Cluster(ClusterRefusal::TokenUsed { .. } | ClusterRefusal::AddressUnexpected { .. }))];
    }
    TooManyTokens "TOO_MANY_TOKENS" ResourceExhausted {
        @[Refused(Refusal::Cluster(ClusterRefusal::TooManyTokens { .. }))];
    }
    LevelUnsupported "LEVEL_UNSUPPORTED" FailedPrecondition {
        LevelUnsupported { level: u32, against: String } => (
            "{} cannot be activated: {against}",
            if *level == 0 { "the highest feature level".to_owned() } else { format!("feature level {level}") }
        );
    }
    LevelFalls "LEVEL_FALLS" FailedPrecondition {
        @[Refused(Refusal::LevelFalls { current, asked })] facts(level = asked, level_in_force = current);
    }
    ClocksDiffer "CLOCKS_DIFFER" FailedPrecondition {
        ClocksDiffer(offsets: String) =>
            ("a majority of the voters' clocks do not agree, or have not been reported recently; the offsets are {offsets}");
    }
    QuotaExceeded "QUOTA_EXCEEDED" ResourceExhausted {
        // A call that can never fit has no retry delay.
        @[Refused(Refusal::QuotaExceeded { tenant, excess })]
            facts(tenant = tenant, quota = excess.bound.as_str(), value = excess.value, limit = excess.limit)
            retry((excess.retry_after > 0).then(|| Duration::from_millis(excess.retry_after)));
    }
    Overloaded "OVERLOADED" ResourceExhausted {
        Overloaded { what: &'static str, value: usize, limit: usize, retry_after: Duration } =>
            ("this node has {value} {what} in flight, and its limit is {limit}")
            facts(what = what, value = value, limit = limit) retry(*retry_after);
        TenantOverloads { tenant: Name, what: &'static str, value: usize, limit: usize, retry_after: Duration } => (
            "tenant {tenant} has {value} {what} in flight on this node, and its current limit is {limit}; the remaining capacity is \
             reserved for other tenants"
        ) facts(tenant = tenant, what = what, value = value, limit = limit) retry(*retry_after);
        ProposalQueueFull { what: Waits, value: u64, limit: u64, own: bool, retry_after: Duration } =>
            ("not done: {value} {} are already queued, and the limit is {limit}", queued(*what, *own))
            facts(what = queued(*what, *own), value = value, limit = limit) retry(*retry_after);
        LeaderLate { waited: Duration, lag_max: Duration, retry_after: Duration } =>
            ("not done: commands have been queued on the leader for {waited:?}, longer than lag_max ({lag_max:?}), so new jobs are rejected")
            facts(what = "milliseconds of waiting on the leader", value = waited.as_millis(), limit = lag_max.as_millis())
            retry(*retry_after);
    }
    DiskFull "DISK_FULL" ResourceExhausted {
        DiskFull { retry_after: Duration } =>
            ("not done: the disks of a majority of the nodes are full; reads still work, and writes resume when space is freed")
            retry(*retry_after);
    }
    MemoryFull "MEMORY_FULL" ResourceExhausted {
        MemoryFull { used: u64, limit: u64, retry_after: Duration } => (
            "not done: live jobs use {used} of the {limit} bytes that memory_limit leaves for them; new jobs are accepted when others \
             have finished"
        ) facts(value = used, limit = limit) retry(*retry_after);
        StepAwaitsMemory(memory: Box<MemoryShortage>) => ("{memory}") facts(
            tenant = memory.tenant, held = memory.held, wanted = memory.wanted, allowed = memory.allowed, free = memory.free,
            limit = memory.limit, paced = true
        ) retry(RETRY_LATER);
        @[Refused(Refusal::MemoryFull(memory))] facts(
            tenant = memory.tenant, held = memory.held, wanted = memory.wanted, allowed = memory.allowed, free = memory.free,
            limit = memory.limit
        ) retry(RETRY_LATER);
    }
    BacklogFull "BACKLOG_FULL" ResourceExhausted {
        StepAwaitsBacklog(backlog: Box<BacklogShortage>) => ("{backlog}") facts(
            tenant = backlog.tenant, held = backlog.held, wanted = backlog.wanted, allowed = backlog.allowed, limit = backlog.limit,
            paced = true
        ) retry(RETRY_LATER);
        @[Refused(Refusal::BacklogFull(backlog))] facts(
            tenant = backlog.tenant, held = backlog.held, wanted = backlog.wanted, allowed = backlog.allowed, limit = backlog.limit
        ) retry(RETRY_LATER);
    }
    NotDone "NOT_DONE" Unavailable {
        NotDone(cause: String) => ("not done: {cause}") retry(RETRY_SOON);
        // There is no retry delay, because another node may be able to respond immediately.
        Behind(cause: ReadError) => ("not done: {cause}; try another node");
        StateMissing => ("not done: this node has not received the cluster's state yet; try another node");
        @[Refused(Refusal::SearchHistoryAgain { .. })] retry(RETRY_SOON);
    }
    LeadNotTaken "LEAD_NOT_TAKEN" Unavailable {
        LeadNotTaken { node: NodeId, now: String } =>
            ("node {node} did not become the leader in time; {now}") facts(node = node) retry(RETRY_SOON);
    }
    NodeDrained "NODE_DRAINED" Unavailable {
        Drained => ("this node is drained and accepts no workers; use another node") retry(RETRY_SOON);
    }
    Stopping "STOPPING" Unavailable {
        Stopping => ("this node is stopping; use another node") retry(RETRY_SOON);
    }
    OutcomeUnknown "OUTCOME_UNKNOWN" DeadlineExceeded {
        Unknown(cause: String) => ("the outcome is unknown: {cause}; retry with the same id") retry(RETRY_SOON);
        @[Refused(Refusal::RequestForgotten { .. })];
    }
    DeadlinePassed "DEADLINE_PASSED" DeadlineExceeded {
        DeadlinePassed(cause: &'static str) => ("the deadline of the call passed: {cause}");
    }
    StorageFailed "STORAGE_FAILED" DataLoss {
        Storage(cause: String) => ("reading stored jobs failed: {cause}");
    }
    ReadOnly "READ_ONLY" FailedPrecondition {
        ReadOnly => ("not done: this cluster is a read-only copy; to run jobs or make changes, restore the backup without --read-only");
    }
    BackupsNotConfigured "BACKUPS_NOT_CONFIGURED" FailedPrecondition {
        @[Backup(muster_object_storage::Error::NotConfigured)];
    }
    BackupBusy "BACKUP_BUSY" FailedPrecondition {
        @[Backup(muster_object_storage::Error::Busy { .. })];
    }
    BackupFailed "BACKUP_FAILED" Aborted {
        @[Backup(_)];
    }
    Internal "INTERNAL" Internal {
        Internal(cause: String) => ("internal error: {cause}");
        @[Refused(_)];
    }
}

#[cfg(test)]
mod tests {
    use super::Reason;

    #[test]
    fn every_reason_is_documented_with_its_status() {
        let page = include_str!("../../../../docs/reference/errors.md");
        for reason in Reason::ALL {
            let status = format!("{:?}", reason.code());
            let row = page
                .lines()
                .find(|line| line.starts_with(&format!("| `{}` |", reason.as_str())));
            let row = row.unwrap_or_else(|| panic!("docs/reference/errors.md lacks {}", reason.as_str()));
            let documented: String = row
                .split('`')
                .nth(3)
                .unwrap_or_default()
                .replace('_', "")
                .to_lowercase();
            assert_eq!(
                documented,
                status.to_lowercase(),
                "status of {} in docs/reference/errors.md",
                reason.as_str()
            );
        }
    }
}
