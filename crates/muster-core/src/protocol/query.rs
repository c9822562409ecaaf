//! The filter and result types of queries.

use serde::{Deserialize, Serialize};

use crate::dead::GroupId;
use crate::defaults::JobDefaults;
use crate::jobs::job::{JobRow, JobSpec, JobState, Origin};
use crate::protocol::command::TenantSettings;
use crate::protocol::explain::{RoutingProblem, WorkerMatch};
use crate::protocol::ids::{JobId, LogIndex, Millis, Name, TenantId, Timestamp};
use crate::storage::row::{SessionRow, Totals};
use crate::tenants::limit::{LimitRule, LimitSelector};
use crate::tenants::quota::QuotaUse;

/// The number of live jobs in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveCounts {
    /// Jobs that are not due yet.
    pub scheduled: u64,
    /// Jobs that are waiting for an ordering key, a unique key, a dependency or an event.
    pub blocked: u64,
    /// Jobs that are ready to start.
    pub available: u64,
    /// Jobs that are leased to a worker.
    pub running: u64,
    /// Jobs that are waiting for their backoff.
    pub retrying: u64,
}

impl LiveCounts {
    /// Returns the total number of live jobs.
    pub fn total(&self) -> u64 {
        self.scheduled + self.blocked + self.available + self.running + self.retrying
    }
}

/// A tenant, as returned by queries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantView {
    /// The tenant's id.
    pub id: TenantId,
    /// The tenant's name.
    pub name: Name,
    /// The tenant's settings.
    pub settings: TenantSettings,
    /// The tenant's cumulative job counts and run time since it was created.
    pub totals: Totals,
    /// The number of live jobs in each state.
    pub live: LiveCounts,
    /// The tenant's quota usage.
    pub quota_use: QuotaUse,
    /// The concurrency limit from the tenant-level rule that applies; 0 means unlimited.
    pub concurrency: u32,
    /// The number of slots that the tenant's running jobs use.
    pub running_slots: u64,
    /// The reason for the suspension, if the tenant is suspended. No jobs are accepted or started for a suspended
    /// tenant.
    pub suspended: Option<Name>,
    /// The size of the tenant's live jobs, which counts towards its share of `backlog_limit`.
    pub backlog_bytes: u64,
    /// The number of ordering keys that the tenant's dead jobs hold.
    pub held_orders: u64,
}

/// A queue, as returned by queries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueView {
    /// The queue's name.
    pub name: Name,
    /// Whether the queue is paused.
    pub paused: bool,
    /// The reason for the pause.
    pub note: Name,
    /// The queue's fair-share weight within its tenant; 0 if it has none and shares with the tenant's other unweighted
    /// queues.
    pub weight: u32,
    /// The number of live jobs in each state.
    pub live: LiveCounts,
    /// When the oldest available job became available; 0 if there is none.
    pub oldest_available_at: Timestamp,
    /// The number of available jobs that no open session accepts.
    pub unroutable: u64,
    /// The queue's default job options.
    pub defaults: JobDefaults,
}

/// A list of queues that is built in several steps, so that the state is never locked for long.
#[derive(Debug, Default)]
pub struct QueueListing {
    /// The queues that have been listed so far, sorted by name.
    pub queues: Vec<QueueView>,
    /// The cursor within the last listed queue: the index of its first lane (group of similar jobs) that has not been
    /// counted yet.
    pub(crate) next_lane: Option<usize>,
}

/// The usage of a limit rule, summed over the tenants, queues, kinds or limit keys that it applies to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LimitUse {
    /// The number of tenants, queues, kinds or limit keys that match the rule and have live jobs or retained limiter
    /// state.
    pub names: u64,
    /// The number of running jobs that the limit rule covers.
    pub running: u64,
    /// The number of available jobs that the limit rule covers.
    pub waiting: u64,
    /// The number of the rule's limiters (one per matching tenant, queue, kind or key) that currently let no job start.
    pub closed: u64,
}

/// The state of the limiter for the cluster or for one tenant, queue, kind or limit key, as returned by queries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimiterView {
    /// The limit rules that match this limiter, most specific first. Only the first rule applies. If the list is empty,
    /// there is no limit.
    pub rules: Vec<LimitRule>,
    /// The number of tokens that the rate limit has available now; `None` if there is no rate limit.
    pub tokens: Option<u32>,
    /// The number of running jobs that the limiter covers.
    pub running: u64,
    /// The number of available jobs that the limiter covers.
    pub waiting: u64,
    /// Whether the running jobs and a booked start reach the concurrency limit, so that other jobs must wait.
    pub full: bool,
    /// The estimated time at which the first running job finishes and frees capacity, based on mean run times; 0 if the
    /// concurrency limit has not been reached, a kind's run time is not known yet, or more than 2,000 jobs are running
    /// in the cluster.
    pub ends_about: Timestamp,
    /// Whether the queue or kind is paused.
    pub paused: bool,
    /// The time until which no job starts because the rate limit does not have enough tokens; 0 if not applicable.
    pub shut_until: Timestamp,
    /// The time until which no job starts because a worker reported throttling; 0 if not applicable.
    pub throttled_until: Timestamp,
    /// The first few jobs that are waiting for this limiter and not for another, in scheduling order.
    pub waiters: Vec<JobId>,
    /// The first few jobs whose cost exceeds the burst of the rate limit, and which can therefore never start under
    /// this rule.
    pub too_costly: Vec<JobId>,
}

/// The usage of limit rules, computed from one page of limiters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LimitUses {
    /// The usage of each limit rule, by selector. Rules that have no limiter in this page are omitted.
    pub uses: Vec<(LimitSelector, LimitUse)>,
    /// The cursor for the next page; `None` if all limiters have been scanned.
    pub next: Option<u32>,
}

/// One of a tenant's job kinds, as returned by queries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KindView {
    /// The kind's name.
    pub name: Name,
    /// The operator's reason, if the kind is paused.
    pub paused: Option<Name>,
    /// The number of available jobs.
    pub available: u64,
    /// The number of running jobs.
    pub running: u64,
    /// The mean run time of the kind's attempts; `None` if no attempt has finished.
    pub mean_run: Option<Millis>,
    /// The number of open sessions that serve the tenant and handle the kind.
    pub sessions: u64,
    /// The kind's default job options.
    pub defaults: JobDefaults,
}

/// A group of available jobs that have the same requirements and that no open session accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnroutableView {
    /// The requirements of these jobs, which no connected worker meets.
    pub what: UnroutableKey,
    /// The number of available jobs in this group.
    pub jobs: u64,
    /// When the oldest job in this group became available.
    pub oldest_available_at: Timestamp,
    /// How many of the connected workers meet each requirement of these jobs.
    pub workers: WorkerMatch,
    /// Why the connected workers that handle the kind of these jobs do not receive them.
    pub routing: Option<RoutingProblem>,
    /// The last time at which a polling worker finished an attempt of a job with these requirements; 0 if unknown. A
    /// polling worker has no session until it fetches again.
    pub fetcher_seen_at: Timestamp,
}

/// The requirements that a worker must meet to receive a job.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnroutableKey {
    /// The queue that the worker must serve.
    pub queue: Name,
    /// The job kind that the worker must handle.
    pub kind: Name,
    /// The payload schema version that the worker must accept.
    pub schema_version: u32,
    /// The labels that the worker must have.
    pub labels: Vec<(Name, Name)>,
    /// The number of slots that each job needs.
    pub slots: u32,
}

/// The state of an ordering key, whose jobs run one at a time, as returned by queries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderView {
    /// The ordering key.
    pub key: Name,
    /// The dead job that blocks the other jobs with this ordering key, if any.
    pub held_by: Option<JobId>,
    /// The earliest unfinished job with this ordering key.
    pub first: Option<JobId>,
    /// The kind under which alert rules count the job `first`, or `None` if it is an alert notification.
    pub first_kind: Option<Name>,
    /// The number of unfinished jobs with this ordering key.
    pub jobs: u64,
}

/// A worker session, as returned by queries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionView {
    /// The replicated state of the worker session.
    pub row: SessionRow,
    /// The number of leases that the session holds.
    pub running: u32,
}

/// The sort key of a job in listings: the time at which it was accepted, with ties broken by its sequence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Acceptance {
    /// When the job was accepted (`JobRow::enqueued_at`).
    pub at: Timestamp,
    /// The job's sequence number (`JobRow::sequence`), which breaks ties between jobs accepted at the same time.
    pub sequence: u64,
}

/// A filter for the jobs of one tenant. An empty field matches all jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobFilter {
    /// Only jobs in this queue.
    pub queue: Option<Name>,
    /// Only jobs of this kind.
    pub kind: Option<Name>,
    /// Only jobs in one of these states.
    pub states: Vec<JobState>,
    /// Only jobs with this tag.
    pub tag: Option<Name>,
    /// Only jobs with this correlation id.
    pub correlation: Option<Name>,
    /// Only jobs that finished at or after this replicated time; 0 means no limit.
    pub ended_from: Timestamp,
    /// Only jobs that finished before this replicated time; 0 means no limit.
    pub ended_before: Timestamp,
    /// Only dead jobs that have not been redriven and belong to this group of jobs with the same error; 0 matches all
    /// jobs.
    pub group: GroupId,
    /// Whether to exclude jobs that have been redriven.
    pub unrevived: bool,
    /// Only live jobs that, as of this time, have been running for so long that they may be stuck; 0 matches all jobs.
    pub stuck_at: Timestamp,
    /// Only jobs in this batch or in a batch nested in it.
    pub batch: Option<JobId>,
    /// Only jobs that the job with this id created, as its children or its `on_cancel` job.
    pub parent: Option<JobId>,
    /// Only jobs created by this source, such as the API or a schedule.
    pub origin: Option<Origin>,
    /// Only jobs that finished at or before this log index; 0 means no limit.
    pub as_of: LogIndex,
    /// Only jobs with this idempotency key. This and the following fields are used only to list jobs, and are never
    /// stored.
    pub idempotency_key: Option<Name>,
    /// Only jobs with this unique key.
    pub unique_key: Option<Name>,
    /// Only jobs whose id ends in these hexadecimal digits, given as their value and their number of bits.
    pub id_suffix: Option<(u64, u32)>,
    /// Only finished jobs with unread signals that no other job has received.
    pub unread_signals: bool,
    /// Whether a search of the history also returns records if the filter names no queue or kind.
    pub with_records: bool,
}

impl JobFilter {
    /// Returns whether a job matches the filter, ignoring the conditions that apply only to finished jobs.
    pub fn fits(&self, spec: &JobSpec, state: JobState) -> bool {
        self.queue.as_ref().is_none_or(|queue| *queue == spec.queue)
            && self.kind.as_ref().is_none_or(|kind| *kind == spec.kind)
            && (self.states.is_empty() || self.states.contains(&state))
            && self.tag.as_ref().is_none_or(|tag| spec.tags().any(|own| own == &**tag))
            && (self.correlation.is_none() || self.correlation.as_deref() == spec.correlation())
            && self.batch.is_none_or(|batch| spec.is_in_batch(batch))
            && (self.parent.is_none() || self.parent == spec.parent())
            && self.origin.is_none_or(|origin| origin == spec.origin)
            && (self.idempotency_key.is_none() || self.idempotency_key == spec.idempotency_key)
            && self
                .unique_key
                .as_ref()
                .is_none_or(|key| spec.unique().is_some_and(|unique| unique.key == *key))
            && self
                .id_suffix
                .is_none_or(|(digits, bits)| (spec.id.0 as u64 ^ digits).trailing_zeros() >= bits)
    }

    /// Returns whether a search of the history omits this job although it matches, because it is a record.
    pub fn hides(&self, spec: &JobSpec) -> bool {
        spec.origin == Origin::Record && !self.with_records && self.queue.is_none() && self.kind.is_none()
    }

    /// Returns whether a finished job matches.
    pub fn fits_ended(&self, row: &JobRow) -> bool {
        self.fits(&row.spec, row.state)
            && row.ended_at >= self.ended_from
            && (self.as_of == 0 || row.changed_index <= self.as_of)
            && (self.ended_before == 0 || row.ended_at < self.ended_before)
            && (self.group == 0 || row.group == self.group)
            && (!self.unrevived || row.redriven_as.is_none())
            && (!self.unread_signals || row.holds_unread_signals())
    }
}
