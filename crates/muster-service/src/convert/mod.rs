//! Converts core types to protobuf messages. The opposite direction is in `validate`, because input must be checked
//! first.

pub(crate) mod attempts;
pub(crate) mod events;
pub(crate) mod groups;
pub(crate) mod options;
pub(crate) mod routing;
pub(crate) mod stats;

use std::collections::HashMap;
use std::time::Duration;

use muster_core::ranges::SCHEDULES_DEFAULT;
use muster_core::{
    AGING_STRICT, Encoding, JobError, JobId, JobRow, JobSpec, JobState, KindVersions, KindView, LimitLevel, LimitRule,
    LimitUse, Millis, Name, OrderView, OrderingPolicy, Origin, Payload, Priority, QueueView, RateLimit, ReportReply,
    Returned, SessionView, TenantView, Timestamp, UnroutableView, WorkerMatch,
};
use muster_proto::v1;

use crate::bounds::FAR_MAX;
use crate::convert::groups::group_name;
use muster_core::Right;
use muster_core::{Keep, ParentEnd};

/// The last millisecond of the year 9999. Protobuf has no later timestamps, and one would fail a whole JSON response.
const TIMESTAMP_MAX: Timestamp = 253_402_300_799_999;

/// A length of time.
pub(crate) fn duration(duration: Duration) -> prost_types::Duration {
    millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

/// A duration in milliseconds, capped at the 10,000 years that protobuf allows.
pub(crate) fn millis(millis: Millis) -> prost_types::Duration {
    let millis = millis.min(FAR_MAX);
    prost_types::Duration {
        seconds: i64::try_from(millis / 1_000).unwrap_or(i64::MAX),
        nanos: ((millis % 1_000) * 1_000_000) as i32,
    }
}

/// The same, with 0 for none.
pub(crate) fn some_millis(length: Millis) -> Option<prost_types::Duration> {
    (length != 0).then(|| millis(length))
}

/// A timestamp, capped at the end of the year 9999. 0 means "never" and becomes absent.
pub(crate) fn timestamp(at: Timestamp) -> Option<prost_types::Timestamp> {
    let at = at.min(TIMESTAMP_MAX);
    (at != 0).then(|| prost_types::Timestamp {
        seconds: i64::try_from(at / 1_000).unwrap_or(i64::MAX),
        nanos: ((at % 1_000) * 1_000_000) as i32,
    })
}

/// What is added to times of the state for the time of day, in milliseconds.
#[derive(Clone, Copy)]
pub(crate) struct TimeOfDay(pub(crate) i64);

impl TimeOfDay {
    /// An instant as people's clocks show it; 0 and the last one stand for "never" and become absent.
    pub(crate) fn of(self, at: Timestamp) -> Option<prost_types::Timestamp> {
        let known = (at != Timestamp::MAX).then_some(at)?;
        timestamp(known).and(timestamp(at.saturating_add_signed(self.0).max(1)))
    }

    /// An estimated time; absent if it is after the year 9999.
    pub(crate) fn estimate(self, at: Timestamp) -> Option<prost_types::Timestamp> {
        self.of(at)
            .filter(|_| at.saturating_add_signed(self.0) <= TIMESTAMP_MAX)
    }
}

/// The state's number in the proto, which is the core's.
pub(crate) fn state(state: JobState) -> i32 {
    match state {
        JobState::Scheduled => v1::JobState::Scheduled,
        JobState::Blocked => v1::JobState::Blocked,
        JobState::Available => v1::JobState::Available,
        JobState::Running => v1::JobState::Running,
        JobState::Retrying => v1::JobState::Retrying,
        JobState::Succeeded => v1::JobState::Succeeded,
        JobState::Dead => v1::JobState::Dead,
        JobState::Cancelled => v1::JobState::Cancelled,
        JobState::Expired => v1::JobState::Expired,
    }
    .into()
}

/// The state as people write it.
pub(crate) fn state_name(state: JobState) -> &'static str {
    match state {
        JobState::Scheduled => "scheduled",
        JobState::Blocked => "blocked",
        JobState::Available => "available",
        JobState::Running => "running",
        JobState::Retrying => "retrying",
        JobState::Succeeded => "succeeded",
        JobState::Dead => "dead",
        JobState::Cancelled => "cancelled",
        JobState::Expired => "expired",
    }
}

/// Urgency.
pub(crate) fn priority(priority: Priority) -> i32 {
    match priority {
        Priority::Critical => v1::Priority::Critical,
        Priority::High => v1::Priority::High,
        Priority::Normal => v1::Priority::Normal,
        Priority::Low => v1::Priority::Low,
        Priority::Bulk => v1::Priority::Bulk,
    }
    .into()
}

/// What the handler gets; the bytes are shared, not copied.
pub(crate) fn payload(payload: &Payload) -> v1::Payload {
    v1::Payload {
        data: payload.data.clone(),
        content_type: payload.content_type.to_string(),
        encoding: match payload.encoding {
            Encoding::Identity => v1::Encoding::Unspecified,
            Encoding::Zstd => v1::Encoding::Zstd,
        }
        .into(),
        json: None,
        digest: 0,
        stored_bytes: 0,
    }
}

/// Pairs.
pub(crate) fn pairs(pairs: &[(Name, Name)]) -> HashMap<String, String> {
    pairs
        .iter()
        .map(|(key, value)| (key.to_string(), value.to_string()))
        .collect()
}

/// A job as it stands.
pub(crate) fn job(row: &JobRow) -> v1::Job {
    v1::Job {
        payload: Some(v1::Payload {
            stored_bytes: row.spec.blob().map_or(0, |blob| blob.bytes),
            ..payload(&row.spec.payload)
        }),
        result: row.result.clone(),
        attempt_history: attempts::ended(row),
        attempts_left_out: row.past.left_out,
        steps: steps(&row.steps),
        on_cancel_job: on_cancel(&row.spec).map(|next| options::spec(next, true)),
        event: events::received(&row.spec, true).map(Box::new),
        ..job_with_details(row)
    }
}

/// A job with its attempts, for somebody who may not see payloads and results.
pub(crate) fn job_withheld(row: &JobRow) -> v1::Job {
    v1::Job {
        data_withheld: true,
        attempt_history: attempts::ended(row),
        attempts_left_out: row.past.left_out,
        ..job_with_details(row)
    }
}

fn job_with_details(row: &JobRow) -> v1::Job {
    let (error, attempt_error) = errors(row.state, row.error.as_ref(), row.returned.as_ref(), detailed_error);
    v1::Job {
        error,
        attempt_error,
        ..job_without_data(row)
    }
}

/// A job as lists show it: without payload and result.
pub(crate) fn job_without_data(row: &JobRow) -> v1::Job {
    let spec = &row.spec;
    let (error, attempt_error) = errors(row.state, row.error.as_ref(), row.returned.as_ref(), job_error);
    let time = TimeOfDay(row.clock_offset);
    v1::Job {
        id: spec.id.to_string(),
        tenant: spec.tenant.to_string(),
        queue: spec.queue.to_string(),
        kind: spec.kind.to_string(),
        schema_version: spec.schema_version,
        payload: None,
        data_withheld: false,
        priority: priority(spec.priority),
        state: state(row.state),
        enqueued_at: time.of(row.enqueued_at),
        available_at: time.of(row.available_at),
        started_at: time.of(row.started_at),
        ended_at: time.of(row.ended_at),
        attempts: row.attempts,
        max_attempts: spec.options.max_attempts,
        max_crashes: spec.options.max_crashes,
        crashes: row.crashes,
        error,
        attempt_error,
        result: bytes::Bytes::new(),
        redriven_from: row.redriven_from.map(|id| id.to_string()).unwrap_or_default(),
        idempotency_key: spec.idempotency_key.as_deref().unwrap_or_default().to_owned(),
        metadata: pairs(&spec.metadata),
        changed_index: row.changed_index,
        limit_keys: options::limit_keys(spec),
        cost: spec.options.limits.cost,
        ordering_key: ordering_key(spec),
        ordering_policy: ordering_policy(spec),
        sequence: sequence(spec, row.sequence),
        first_sequence: sequence(spec, row.first_sequence()),
        required_labels: pairs(&spec.options.required_labels),
        preferred_labels: pairs(&spec.options.preferred_labels),
        slots: spec.options.slots,
        returns: row.returned.as_ref().map_or(0, |returned| returned.times),
        result_json: None,
        schedule: spec
            .scheduled_by()
            .map_or_else(String::new, |(schedule, _)| schedule.to_owned()),
        scheduled_for: spec.scheduled_by().and_then(|(_, instant)| instant.parse().ok()),
        redriven_as: row.redriven_as.map(|id| id.to_string()).unwrap_or_default(),
        group: group_name(row.group),
        backoff: Some(options::backoff(&spec.options.backoff)),
        attempt_timeout: some_millis(spec.options.attempt_timeout),
        expires_in: some_millis(spec.options.expires_in),
        run_at: options::run_at(spec, time),
        unique: spec.unique().map(options::unique),
        progress: row.progress.as_ref().map(|progress| v1::Progress {
            done: progress.done,
            total: progress.total,
            unit: progress.unit.to_string(),
            message: progress.message.to_string(),
            at: time.of(row.progress_at),
        }),
        expected_end: time.estimate(row.expected_end),
        attempt_history: Vec::new(),
        attempts_left_out: 0,
        cancel_asked: row.cancel_asked,
        cancel_until: time.of(row.cancel_until),
        cancel_outcome: attempts::cancel_outcome(row),
        on_cancel: id(on_cancel(spec)
            .filter(|_| !row.is_cancelled_unstarted_replay())
            .map(|next| next.id)),
        cancelled_parent: id(spec.parent().filter(|_| spec.origin == Origin::Cancel)),
        steps: Vec::new(),
        tags: spec.tags().map(str::to_owned).collect(),
        heartbeat_timeout: some_millis(spec.heartbeat_timeout()),
        deadline: match spec.deadline() {
            0 => None,
            deadline => time.of(row.enqueued_at.saturating_add(deadline)),
        },
        suspected_stuck: false,
        lease_until: None,
        on_cancel_job: on_cancel(spec).map(|next| options::spec(next, false)),
        workflow: id(spec.member().map(|member| member.workflow)),
        workflow_job: spec.member().map(|member| member.name.to_string()).unwrap_or_default(),
        batch: id(spec.batch().map(|place| place.batch)),
        wait_for: spec.wait().map(events::wait).map(Box::new),
        event: events::received(spec, false).map(Box::new),
        origin: origin(spec.origin),
        parent: id(spec.parent()),
        checkpoint: bytes::Bytes::new(),
        enqueued_by: spec.options.enqueued_by.as_deref().unwrap_or_default().to_owned(),
    }
}

/// The job that is enqueued if this one is cancelled.
fn on_cancel(spec: &JobSpec) -> Option<&JobSpec> {
    spec.extras.as_ref()?.on_cancel.as_deref()
}

/// An id as text; empty for none.
pub(crate) fn id(id: Option<JobId>) -> String {
    id.map(|id| id.to_string()).unwrap_or_default()
}

/// A failure with its stack trace.
pub(crate) fn detailed_error(error: &JobError) -> v1::JobError {
    v1::JobError {
        details: error.details.to_string(),
        ..job_error(error)
    }
}

/// A failure without its stack trace.
pub(crate) fn job_error(error: &JobError) -> v1::JobError {
    v1::JobError {
        class: error.class.to_string(),
        message: error.message.to_string(),
        details: String::new(),
    }
}

/// The error of a job, and that of its last attempt that went wrong. A job that succeeded has none of its own.
fn errors(
    state: JobState,
    failure: Option<&JobError>,
    returned: Option<&Returned>,
    convert: fn(&JobError) -> v1::JobError,
) -> (Option<v1::JobError>, Option<v1::JobError>) {
    let failure = failure.map(convert);
    if state == JobState::Succeeded {
        return (None, failure);
    }
    let returned = returned.map(|returned| convert(&returned.why));
    (failure.clone(), returned.or(failure))
}

/// The key; empty without one.
pub(crate) fn ordering_key(spec: &JobSpec) -> String {
    spec.ordering
        .as_ref()
        .map(|ordering| ordering.key.to_string())
        .unwrap_or_default()
}

/// What becomes of those behind it.
pub(crate) fn ordering_policy(spec: &JobSpec) -> i32 {
    match spec.ordering.as_ref().map(|ordering| ordering.policy) {
        None => v1::OrderingPolicy::Unspecified,
        Some(OrderingPolicy::SkipDead) => v1::OrderingPolicy::SkipDead,
        Some(OrderingPolicy::Strict) => v1::OrderingPolicy::Strict,
    }
    .into()
}

/// A place in an order is nobody's business without one.
fn sequence(spec: &JobSpec, sequence: u64) -> u64 {
    if spec.ordering.is_some() { sequence } else { 0 }
}

/// The permission for a node to join.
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

/// A queue at replicated time `now`.
pub(crate) fn queue(view: &QueueView, now: Timestamp) -> v1::Queue {
    let waiting = (view.oldest_available_at != 0).then(|| now.saturating_sub(view.oldest_available_at));
    v1::Queue {
        name: view.name.to_string(),
        paused: view.paused,
        note: view.note.to_string(),
        scheduled: view.live.scheduled,
        available: view.live.available,
        running: view.live.running,
        retrying: view.live.retrying,
        oldest_wait: waiting.map(millis),
        unroutable: view.unroutable,
        blocked: view.live.blocked,
        weight: view.weight,
        defaults: options::defaults(&view.defaults),
    }
}

/// A tenant at `now`.
pub(crate) fn tenant(view: &TenantView, now: Timestamp) -> v1::Tenant {
    let settings = &view.settings;
    let totals = &view.totals;
    let (order, aging) = match settings.aging {
        0 => (v1::PriorityOrder::Fifo, None),
        AGING_STRICT => (v1::PriorityOrder::Strict, None),
        aging => (v1::PriorityOrder::Aging, Some(millis(aging))),
    };
    v1::Tenant {
        name: view.name.to_string(),
        weight: settings.weight,
        totals: Some(v1::TenantTotals {
            enqueued: totals.enqueued,
            started: totals.started,
            succeeded: totals.succeeded,
            dead: totals.dead,
            cancelled: totals.cancelled,
            expired: totals.expired,
            failures: totals.failures,
            crashes: totals.crashes,
            run_time: Some(millis(totals.run_ms)),
        }),
        scheduled: view.live.scheduled,
        available: view.live.available,
        running: view.live.running,
        retrying: view.live.retrying,
        payload_bytes_max: settings.payload_bytes_max,
        blocked: view.live.blocked,
        quota: Some(v1::Quota {
            jobs_max: settings.quota.jobs_max,
            bytes_max: settings.quota.bytes_max,
            enqueue_rate: settings.quota.enqueue_rate.map(rate),
            schedules_max: match settings.quota.schedules_max {
                0 => SCHEDULES_DEFAULT,
                set => set,
            },
        }),
        bytes: view.quota_use.bytes,
        enqueue_tokens: settings.quota.tokens(&view.quota_use, now),
        concurrency: view.concurrency,
        priority_order: order.into(),
        aging,
        guaranteed_slots: settings.guaranteed_slots,
        retention: retention(&settings.retention),
        running_slots: view.running_slots,
        suspended: view.suspended.as_ref().map(ToString::to_string),
    }
}

pub(crate) fn rate(rate: RateLimit) -> v1::RateLimit {
    v1::RateLimit {
        count: rate.count,
        period: Some(millis(rate.period)),
        burst: rate.burst,
    }
}

/// The level's number in the proto.
pub(crate) fn level(level: LimitLevel) -> i32 {
    match level {
        LimitLevel::Cluster => v1::LimitLevel::Cluster,
        LimitLevel::Tenant => v1::LimitLevel::Tenant,
        LimitLevel::Queue => v1::LimitLevel::Queue,
        LimitLevel::Kind => v1::LimitLevel::Kind,
        LimitLevel::Key => v1::LimitLevel::Key,
    }
    .into()
}

/// A kind.
pub(crate) fn kind_of(view: &KindView) -> v1::Kind {
    v1::Kind {
        name: view.name.to_string(),
        paused: view.paused.is_some(),
        note: view.paused.as_deref().unwrap_or_default().to_owned(),
        available: view.available,
        running: view.running,
        mean_run: view.mean_run.map(millis),
        workers: view.sessions,
        defaults: options::defaults(&view.defaults),
    }
}

/// How far sessions match a job.
pub(crate) fn worker_match(workers: &WorkerMatch) -> v1::WorkerMatch {
    v1::WorkerMatch {
        other_build: workers.other_build,
        open: workers.open,
        tenant: workers.tenant,
        queue: workers.queue,
        kind: workers.kind,
        version: workers.version,
        accept: workers.accept,
        quiet: workers.quiet,
        running: workers.running,
        free: workers.free,
        labels: workers.labels,
        most_free: workers.most_free,
    }
}

/// Jobs that no session accepts, at replicated time `now`.
pub(crate) fn unroutable(view: &UnroutableView, now: Timestamp, time: TimeOfDay) -> v1::UnroutableJobs {
    v1::UnroutableJobs {
        queue: view.what.queue.to_string(),
        kind: view.what.kind.to_string(),
        schema_version: view.what.schema_version,
        required_labels: pairs(&view.what.labels),
        jobs: view.jobs,
        oldest_wait: Some(millis(now.saturating_sub(view.oldest_available_at))),
        workers: Some(worker_match(&view.workers)),
        slots: view.what.slots,
        routing: view.routing.as_ref().map(|problem| routing::problem(problem, time)),
    }
}

/// A rule, with what goes on behind it if that is told.
pub(crate) fn limit(rule: &LimitRule, summed: Option<LimitUse>) -> v1::Limit {
    let selector = &rule.selector;
    v1::Limit {
        level: level(selector.level),
        tenants: selector.tenants.to_string(),
        names: selector.names.to_string(),
        rate: rule.rate.map(rate),
        concurrency: rule.concurrency,
        unlimited: rule.rate.is_none() && rule.concurrency == 0,
        note: rule.note.to_string(),
        r#use: summed.map(|sum| v1::LimitUse {
            names: sum.names,
            running: sum.running,
            waiting: sum.waiting,
            closed: sum.closed,
        }),
    }
}

/// A held ordering key.
pub(crate) fn held_order(view: &OrderView) -> v1::HeldOrder {
    v1::HeldOrder {
        ordering_key: view.key.to_string(),
        held_by: view.held_by.map(|job| job.to_string()).unwrap_or_default(),
        next: view.first.map(|job| job.to_string()).unwrap_or_default(),
        waiting: view.jobs,
    }
}

/// An open session.
pub(crate) fn worker(view: &SessionView, time: TimeOfDay) -> v1::WorkerInfo {
    let row = &view.row;
    let class = &row.spec.class;
    let texts = |names: &[Name]| names.iter().map(ToString::to_string).collect();
    v1::WorkerInfo {
        session_id: session_id(row.spec.session.0),
        name: row.spec.worker.to_string(),
        node_id: row.spec.node,
        tenants: if class.tenants.is_empty() {
            vec!["*".to_owned()]
        } else {
            texts(&class.tenants)
        },
        queues: texts(&class.queues),
        kinds: class.kinds.iter().map(kind).collect(),
        labels: pairs(&class.labels),
        opened_at: time.of(row.opened_at),
        running: view.running,
        credits: u32::try_from(row.credit_total.saturating_sub(row.granted_total)).unwrap_or(u32::MAX),
        quiet: row.quiet && !row.detached,
        slots: class.slots,
        gathers: row.gathers.map_or(0, |gathers| gathers.slots),
        drained: row.drained,
    }
}

fn kind(kind: &KindVersions) -> v1::WorkerKind {
    v1::WorkerKind {
        kind: kind.kind.to_string(),
        min_version: kind.min_version,
        max_version: kind.max_version,
    }
}

/// A session's id as text.
pub(crate) fn session_id(id: u128) -> String {
    uuid::Uuid::from_u128(id).to_string()
}

/// A job handed to a worker. `now`: replicated time.
pub(crate) fn leased(assignment: &muster_core::Assignment, now: Timestamp) -> v1::LeasedJob {
    let spec = &assignment.spec;
    let time = TimeOfDay(assignment.clock_offset);
    v1::LeasedJob {
        id: spec.id.to_string(),
        tenant: spec.tenant.to_string(),
        queue: spec.queue.to_string(),
        kind: spec.kind.to_string(),
        schema_version: spec.schema_version,
        payload: Some(payload(&spec.payload)),
        metadata: pairs(&spec.metadata),
        fence: assignment.lease.fence(),
        attempt: assignment.attempt,
        deadline: time.of(assignment.deadline),
        time_left: (assignment.deadline != 0).then(|| millis(assignment.deadline.saturating_sub(now))),
        available_at: time.of(assignment.available_at),
        max_attempts: spec.options.max_attempts,
        limit_keys: spec.options.limits.keys.iter().map(|key| key.key.to_string()).collect(),
        ordering_key: ordering_key(spec),
        sequence: sequence(spec, assignment.sequence),
        slots: spec.options.slots,
        checkpoint: assignment.checkpoint.clone(),
        checkpoint_json: None,
        steps: steps(&assignment.steps),
        heartbeat_timeout: some_millis(spec.heartbeat_timeout()),
        parents: assignment.parents.iter().map(parent).collect(),
        batch: id(spec.batch().map(|place| place.batch)),
        event: events::received(spec, true).map(Box::new),
        suspect: assignment.precaution.is_some(),
        isolation: match assignment.precaution {
            None | Some(muster_core::Precaution::Confirm) => v1::Isolation::Unspecified,
            Some(muster_core::Precaution::OwnProcess) => v1::Isolation::Process,
            Some(muster_core::Precaution::Alone) => v1::Isolation::Worker,
        }
        .into(),
    }
}

/// Answer to a report.
pub(crate) fn ack(job: JobId, fence: u64, reply: ReportReply) -> v1::ReportAck {
    use v1::report_ack::Result as Taken;
    let (result, state_now) = match reply {
        ReportReply::Accepted(now) => (Taken::Accepted, state(now)),
        ReportReply::Repeated => (Taken::Accepted, v1::JobState::Unspecified.into()),
        ReportReply::LeaseLost => (Taken::LeaseLost, v1::JobState::Unspecified.into()),
    };
    v1::ReportAck {
        job_id: job.to_string(),
        fence,
        result: result.into(),
        state: state_now,
    }
}

/// An accepted job.
pub(crate) fn enqueued(enqueued: &muster_core::Enqueued) -> v1::Enqueued {
    v1::Enqueued {
        id: enqueued.job.to_string(),
        state: state(enqueued.state),
        existed: enqueued.existed,
    }
}

/// As jobs and leases show them.
pub(crate) fn steps(steps: &[muster_core::Step]) -> Vec<v1::Step> {
    let step = |step: &muster_core::Step| v1::Step {
        name: step.name.to_string(),
        result: step.result.clone(),
    };
    steps.iter().map(step).collect()
}

/// The same, as it is shown; absent if there are none.
pub(crate) fn retention(keeps: &[Keep]) -> Option<v1::Retention> {
    let rule = |keep: &Keep| v1::RetentionRule {
        queue: keep.queue.to_string(),
        kind: keep.kind.to_string(),
        state: keep.state.map_or(0, state),
        time: (keep.time != 0).then(|| millis(keep.time)),
    };
    (!keeps.is_empty()).then(|| v1::Retention {
        rules: keeps.iter().map(rule).collect(),
    })
}

/// How a parent ended, for the worker of its child.
pub(crate) fn parent(end: &ParentEnd) -> v1::ParentResult {
    v1::ParentResult {
        name: end.name.to_string(),
        job_id: end.job.to_string(),
        kind: end.kind.to_string(),
        state: state(end.state),
        result: end.result.clone(),
        left_out: end.left_out,
        result_json: None,
        error: end
            .error
            .as_ref()
            .filter(|_| end.state != JobState::Succeeded)
            .map(job_error),
    }
}

/// Its number in the proto.
pub(crate) fn origin(origin: Origin) -> i32 {
    match origin {
        Origin::Api => v1::JobOrigin::Api,
        Origin::Redrive => v1::JobOrigin::Redrive,
        Origin::Cancel => v1::JobOrigin::Cancel,
        Origin::Schedule => v1::JobOrigin::Schedule,
        Origin::Parent => v1::JobOrigin::Parent,
        Origin::Callback => v1::JobOrigin::Callback,
        Origin::Replay => v1::JobOrigin::Replay,
        Origin::Alert => v1::JobOrigin::Alert,
        Origin::Event => v1::JobOrigin::Event,
    }
    .into()
}

/// The right for people and programs, by its name in the declarations: `manage keys`.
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
        Right::ManageTenants => "manage tenants",
        Right::ManageCluster => "manage the cluster",
        Right::Audit => "read the audit log",
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{Assignment, LeaseId, SessionId};
    use prost::Message;

    use super::*;
    use crate::validate;

    #[test]
    fn a_job_takes_no_more_in_a_message_than_its_session_counts() {
        let name = |number: usize| format!("{number:0>128}");
        let full = v1::JobSpec {
            queue: name(1),
            kind: name(2),
            schema_version: u32::MAX,
            payload: Some(v1::Payload {
                data: vec![7; 1 << 20].into(),
                content_type: name(3),
                encoding: v1::Encoding::Zstd.into(),
                json: None,
                digest: u64::MAX,
                stored_bytes: 0,
            }),
            max_attempts: 1_000,
            slots: 256,
            metadata: (0..16)
                .map(|number| (format!("{number:0>32}"), name(0)[..32].to_owned()))
                .collect(),
            limit_keys: (0..8)
                .map(|number| v1::LimitKey {
                    key: name(number),
                    cost: 1,
                })
                .collect(),
            ordering_key: "x".repeat(256),
            ..Default::default()
        };
        let least = v1::JobSpec {
            kind: "k".to_owned(),
            ..Default::default()
        };
        for job in [full, least] {
            let mut context = validate::Context::new(0, 0);
            context.serve(&name(9).into(), 1 << 20);
            let assignment = Assignment {
                session: SessionId(1),
                node: 1,
                lease: LeaseId {
                    index: u64::MAX >> 24,
                    position: 0,
                },
                deadline: u64::MAX >> 8,
                attempt: u32::MAX,
                available_at: u64::MAX >> 8,
                sequence: u64::MAX,
                clock_offset: 0,
                checkpoint: vec![7; 64 << 10].into(),
                steps: Vec::new(),
                parents: Vec::new(),
                spec: std::sync::Arc::new(validate::job_spec(job, &mut context).expect("valid")),
                precaution: None,
            };
            // In a frame of jobs its tag and length come before it.
            let frame = v1::NodeFrame {
                jobs: vec![leased(&assignment, 0)],
                ..Default::default()
            };
            let (takes, counted) = (frame.encoded_len(), muster_node::message_bytes(&assignment));
            assert!(takes <= counted, "{takes} bytes, counted as {counted}");
        }
    }

    #[test]
    fn states_keep_their_numbers() {
        for (core, proto) in [
            (JobState::Scheduled, v1::JobState::Scheduled),
            (JobState::Available, v1::JobState::Available),
            (JobState::Expired, v1::JobState::Expired),
        ] {
            assert_eq!(state(core), i32::from(proto));
            assert_eq!(state(core), i32::from(core as u8));
        }
    }

    #[test]
    fn a_job_that_succeeded_has_no_error_but_its_attempts_may() {
        let error = |class: &str| JobError {
            class: class.into(),
            message: "why".into(),
            details: "".into(),
        };
        let (failed, returned) = (error("Timeout"), error("http_429"));
        let returned = Returned {
            times: 2,
            why: returned,
        };
        for (state, failure, returned, expected) in [
            (JobState::Succeeded, Some(&failed), Some(&returned), ["", "Timeout"]),
            (JobState::Dead, Some(&failed), None, ["Timeout", "Timeout"]),
            (JobState::Scheduled, None, Some(&returned), ["", "http_429"]),
            (
                JobState::Scheduled,
                Some(&failed),
                Some(&returned),
                ["Timeout", "http_429"],
            ),
            (JobState::Available, None, None, ["", ""]),
        ] {
            let (own, of_attempt) = errors(state, failure, returned, job_error);
            let classes = [own, of_attempt].map(|error| error.unwrap_or_default().class);
            assert_eq!(classes, expected, "{state:?}");
        }
    }

    #[test]
    fn times_are_shown_by_the_time_of_day() {
        let of = |offset, at| TimeOfDay(offset).of(at).map(|shown| shown.seconds);
        assert_eq!([of(-5_000, 9_000), of(5_000, 9_000)], [Some(4), Some(14)]);
        assert_eq!([of(-5_000, 0), of(5_000, 0)], [None, None]);
    }

    #[test]
    fn times_keep_their_milliseconds() {
        assert_eq!(timestamp(0), None);
        assert_eq!(
            timestamp(1_001),
            Some(prost_types::Timestamp {
                seconds: 1,
                nanos: 1_000_000
            })
        );
        assert_eq!(
            millis(2_500),
            prost_types::Duration {
                seconds: 2,
                nanos: 500_000_000
            }
        );
    }
}
