//! Code that an application written for release 0.2 may contain: a literal of every exhaustive struct, and a match on
//! every variant of every exhaustive enum. It stops compiling if one of these types gains or loses a field or variant,
//! or becomes `non_exhaustive`. Do not update these lists; add a method or a new type instead.

use muster_client::*;

macro_rules! struct_literals {
    ($($name:ident { $($field:ident),* })*) => {$(
        const _: fn($name) -> $name = |value| $name { $($field: value.$field),* };
    )*};
}

macro_rules! full_matches {
    ($($name:ident: $variants:pat,)*) => {$(
        const _: fn($name) = |value| match value {
            $variants => {}
        };
    )*};
}

struct_literals! {
    ArchiveInfo { active, archived_index, lag_entries, lag, last_sent, gaps, error }
    AttemptHolder { session_id, worker, node_id }
    AuditChecked { number, hash, more, fault }
    AuditPage { records, next }
    AuditSearch { tenant, caller, action, object, from, before, oldest_first, page_size, after }
    Backlog { before, wait }
    BackupInfo { id, log_index, state_hash, files, bytes, new_files, new_bytes, live_jobs, took, signed_by }
    BackupProgress { step, done, total }
    BackupStatus { node_id, location, signed_by, encrypted_to, running, last_id, last_finished, last_log_index,
        last_bytes, last_new_bytes, last_took, error, interval, archive }
    CancelGrace { level, name, grace }
    ClusterStatus { cluster_id, node_id, term, leader_id, last_log_index, committed_index, applied_index, members,
        version, scheduled, blocked, available, running, retrying, state_hash, durability, membership_index, joint,
        change, last_change, next_node_id, storage, memory, time_ahead_ms }
    Enqueued { id, state, existed }
    FetchJobs { kinds, queues, slots, wait, lease_for, name }
    FetchedJob { id, tenant, queue, kind, schema_version, payload, content_type, limit_keys, metadata, fence, attempt,
        checkpoint, heartbeat_timeout, time_left, parents, batch, event }
    Grant { tenant, role }
    HeldOrder { ordering_key, held_by, next, waiting }
    HistoryChange { retention, disk_percent, bytes_max }
    JobDefaults { max_attempts, max_crashes, backoff, attempt_timeout, expires_in, heartbeat_timeout, deadline,
        priority, slots, required_labels, preferred_labels, unique_until, on_conflict }
    JobExplanation { job, reasons, holder, position, backlog, share, workers, expected_start, gatherer }
    JobFailure { class, message }
    JobInfo { id, tenant, queue, kind, schema_version, payload, payload_stored, data_withheld, content_type, encoding,
        priority, state, enqueued_at, available_at, started_at, ended_at, attempts, max_attempts, crashes, max_crashes,
        failure, result, redriven_from, idempotency_key, metadata, changed_index, limit_keys, cost, ordering_key,
        ordering_policy, sequence, required_labels, preferred_labels, slots, attempt_failure, returns, schedule,
        scheduled_for, redriven_as, group, backoff, attempt_timeout, expires_in, run_at, unique, attempt_history,
        attempts_left_out, cancel_asked, cancel_until, cancel_outcome, on_cancel, on_cancel_job, cancelled_parent,
        workflow, workflow_job, origin, parent, batch, wait_for, event, steps, progress, expected_end,
        heartbeat_timeout, deadline, suspected_stuck, lease_until }
    JobPage { jobs, next }
    JobsMemory { used_bytes, limit_bytes }
    JoinToken { token, expires_at }
    JoinTokenInfo { node_id, created_at, expires_at, learner, replaces }
    KeyInfo { id, name, grants, created_at, expires_at, used_at }
    KindInfo { name, paused, note, available, running, mean_run, workers, defaults }
    LanePosition { before, available }
    Limit { selector, rate, concurrency, note }
    LimitInfo { limit, names, running, waiting, closed }
    LimitSelector { level, tenants, names }
    LimitWait { level, name, cause, opens_at, rule, cost, tokens, running, waiting, parked, holders }
    LimiterInfo { rules, tokens, running, waiting, state, opens_at, holders, waiters, too_costly }
    ListJobs { queue, kind, states, page_size, page }
    LogLine { at, text }
    MemberInfo { node_id, api_address, peer_address, role, matched_index, reachable, drained, drain_note,
        worker_sessions, clock_ahead_ms }
    MemberLevel { node_id, understands }
    MembershipChange { id, change, node_id, begun_at, ended_at, outcome, reason, stage }
    NewNode { node_id, ttl, learner, replaces, peer_address, api_address }
    NewRedrive { jobs, rate, limit, payload, merge_json }
    NewTenant { name, weight, payload_bytes_max, quota, priority_order, guaranteed_slots }
    OrderingWait { ordering_key, held_by, first, first_state, before }
    ParentJob { name, need }
    PriorityChange { changed, not_live }
    Progress { done, total, unit, message, at }
    QueueInfo { name, paused, note, scheduled, blocked, available, running, retrying, oldest_wait, unroutable, weight,
        defaults }
    Quota { jobs_max, bytes_max, enqueue_rate }
    RateLimit { count, period, burst }
    RawJob { kind, schema_version, payload, content_type }
    RawPayload { data, content_type }
    Retention { queue, kind, state, time }
    StorageInfo { refilling, room, disk_free_bytes, disk_reserve_bytes }
    TenantChange { weight, payload_bytes_max, jobs_max, bytes_max, enqueue_rate, priority_order, guaranteed_slots }
    TenantInfo { name, weight, payload_bytes_max, priority_order, totals, scheduled, blocked, available, running,
        retrying, quota, bytes, enqueue_tokens, concurrency, guaranteed_slots, running_slots, retention, schedules_max,
        suspended }
    TenantShare { weight, tenants, weights, before, queue, before_by_guarantee, guarantee }
    TenantTotals { enqueued, started, succeeded, dead, cancelled, expired, failures, crashes, run_time }
    Unique { key, until, on_conflict }
    UniqueKeyWait { key, holder, holder_state, until }
    UnroutableJobs { queue, kind, schema_version, required_labels, jobs, oldest_wait, workers, slots }
    UpgradeInfo { level, level_possible, members }
    WorkerInfo { session_id, name, node_id, tenants, queues, kinds, labels, opened_at, running, credits, quiet, slots,
        gathers, drained }
    WorkerMatch { open, tenant, queue, kind, version, labels, accept, quiet, running, free, most_free }
    WorkflowRun { id, existed }
}

full_matches! {
    Backoff: Backoff::Fixed(_) | Backoff::Linear { base: _, cap: _ } | Backoff::Exponential { base: _, cap: _,
        jitter_percent: _ },
    CatchUp: CatchUp::None | CatchUp::Last(_) | CatchUp::All(_),
    Need: Need::Succeeded | Need::Ended | Need::Failed,
    OnConflict: OnConflict::Reject | OnConflict::ReturnExisting | OnConflict::Replace | OnConflict::Debounce |
        OnConflict::Supersede,
    OrderingPolicy: OrderingPolicy::SkipDead | OrderingPolicy::Strict,
    Overlap: Overlap::Skip | Overlap::BufferOne | Overlap::BufferAll | Overlap::CancelRunning | Overlap::Allow,
    Priority: Priority::Critical | Priority::High | Priority::Normal | Priority::Low | Priority::Bulk,
    PriorityOrder: PriorityOrder::Aging(_) | PriorityOrder::Strict | PriorityOrder::Fifo,
    UniqueUntil: UniqueUntil::Finished | UniqueUntil::Started | UniqueUntil::For(_),
}
