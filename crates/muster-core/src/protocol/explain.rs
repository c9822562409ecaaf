//! Types that describe why a job is not running.

use std::sync::Arc;

use crate::event::EventWait;
use crate::jobs::job::{JobRow, JobState};
use crate::protocol::ids::{JobId, Millis, Name, NodeId, SessionId, Timestamp};
use crate::rollout::RolloutKey;
use crate::tenants::limit::{LimitLevel, LimitRule};

/// The reasons why a live job is not running, as far as the replicated state shows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The job.
    pub job: Arc<JobRow>,
    /// The replicated time of this explanation.
    pub now: Timestamp,
    /// Everything that prevents the job from starting, with the decisive reason first. It is empty if the job is
    /// running or will start in one of the next log entries. Transient reasons (exhausted rates, full concurrency
    /// limits and busy workers) are listed only if the job could otherwise start.
    pub reasons: Vec<WaitReason>,
    /// The worker that is running the job.
    pub holder: Option<Holder>,
    /// The job's position in its lane, if the job is available.
    pub position: Option<LanePosition>,
    /// The tenant's jobs that are ahead of this one. `None` if the job is not available, if no worker accepts it, or if
    /// there is too much to scan.
    pub backlog: Option<Backlog>,
    /// The tenant's fair share of the workers that accept the job; `None` if there are no such workers.
    pub share: Option<ShareView>,
    /// How closely the open sessions match the job.
    pub workers: WorkerMatch,
    /// The worker that is reserving free slots for the tenant's next job with the same number of slots.
    pub gatherer: Option<Holder>,
    /// The expected start time, assuming that no job is enqueued ahead of this one and that workers still have free
    /// slots. `None` if the time is unknown or the job is running.
    pub expected_start: Option<Timestamp>,
    /// Why the connected workers for its kind do not receive it.
    pub routing: Option<RoutingProblem>,
}

/// Jobs have no worker, although workers for their kind are connected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoutingProblem {
    /// The jobs' kind.
    pub kind: Name,
    /// The cause.
    pub cause: RoutingCause,
}

/// The cause of a [`RoutingProblem`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoutingCause {
    /// The workers for the kind serve other queues only.
    OtherQueues {
        /// The jobs' queue.
        queue: Name,
        /// The first few queues or patterns that those workers serve.
        served: Vec<Name>,
    },
    /// A rollout excludes the workers that accept the jobs.
    Rollout {
        /// The rollout.
        key: RolloutKey,
        /// The new build, or the build that was rolled back.
        build: Name,
        /// The rule that excludes them.
        rule: RolloutRule,
    },
}

/// The rule by which a rollout excludes workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RolloutRule {
    /// Stable jobs do not run on the new build.
    NoStableWorker,
    /// The build was rolled back.
    RolledBack,
    /// The jobs wait for workers of the new build until this time.
    AwaitsNewBuild(Timestamp),
    /// The jobs wait for workers of other builds until this time.
    AwaitsStableBuild(Timestamp),
}

/// A reason why a job cannot start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitReason {
    /// The job is not due yet.
    NotDue {
        /// The time at which the job is due.
        at: Timestamp,
        /// Whether the job is waiting for its backoff after an attempt, as opposed to a requested delay.
        backoff: bool,
    },
    /// An earlier job with the same ordering key has not finished.
    Ordering(OrderWait),
    /// The job is unroutable, because no open session accepts it. [`Explanation::workers`] shows which requirement is
    /// not met.
    NoWorker,
    /// The job's queue or kind is paused, or its tenant is suspended.
    Paused {
        /// Whether the tenant, the queue or the kind is paused.
        level: LimitLevel,
        /// The name of the paused object.
        name: Name,
        /// The operator's reason.
        note: Name,
    },
    /// A limit prevents the job from starting.
    Limit(LimitWait),
    /// Workers accept the job, but none of them has enough free slots.
    NoSlot,
    /// Another job holds the unique key.
    UniqueKey(KeyWait),
    /// Some of the job's dependencies in its workflow have not finished.
    Parents {
        /// The number of unfinished dependencies.
        count: u32,
        /// The first few unfinished dependencies and their states.
        first: Vec<(JobId, JobState)>,
    },
    /// The job is waiting for an event.
    Event {
        /// The awaited event.
        wait: EventWait,
        /// The time at which the wait times out; 0 if it never does or the time is not known yet.
        until: Timestamp,
    },
}

/// The holder of a unique key that a job is next in line to acquire.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyWait {
    /// The key.
    pub key: Name,
    /// The job that holds the key.
    pub holder: JobId,
    /// The holder's state. `None` if the holder has succeeded but keeps the key for a fixed period.
    pub state: Option<JobState>,
    /// The latest time at which the key is released; 0 if it is released when the holder finishes.
    pub until: Timestamp,
}

/// The jobs that are ahead of a job with the same ordering key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderWait {
    /// The key.
    pub key: Name,
    /// The dead job that holds the key.
    pub held_by: Option<JobId>,
    /// The first live job of the key, and its state.
    pub first: Option<(JobId, JobState)>,
    /// The number of live jobs with this key that are ahead of the job.
    pub before: u64,
}

/// The reason why a limit prevents a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitCause {
    /// The concurrency limit has been reached.
    Full,
    /// The rate limit does not have enough tokens.
    Rate,
    /// A worker reported that a service is throttling.
    Throttled,
    /// The job's cost exceeds the burst, so the job can never start under this rule.
    TooCostly,
}

/// A limit that prevents a job from starting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitWait {
    /// The level of the limit.
    pub level: LimitLevel,
    /// The queue, kind or key; empty at the cluster and tenant levels.
    pub name: Name,
    /// The reason why the limit prevents the start.
    pub cause: LimitCause,
    /// The time at which the limit admits the next start; 0 if that depends on a running job finishing, or will never
    /// happen.
    pub opens_at: Timestamp,
    /// The rule that applies; `None` for a throttled key that has no rule.
    pub rule: Option<LimitRule>,
    /// The number of rate tokens that a start of the job consumes.
    pub cost: u32,
    /// The number of tokens available now; `None` if there is no rate limit.
    pub tokens: Option<u32>,
    /// The number of running jobs that are subject to the limit.
    pub running: u64,
    /// The number of available jobs that are subject to the limit, whatever they are waiting for.
    pub waiting: u64,
    /// Whether the job's lane is parked in this limit's wait list. If false, the limit is an additional obstacle.
    pub parked: bool,
}

/// The worker that runs a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The session.
    pub session: SessionId,
    /// The worker's name.
    pub worker: Name,
    /// The node that holds the worker's stream.
    pub node: NodeId,
    /// The worker's build id.
    pub build: Option<Name>,
}

/// A job's position among the available jobs of its lane, which have the same queue, kind, schema version, labels, cost
/// and limit keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LanePosition {
    /// The number of jobs ahead of it.
    pub before: u64,
    /// The number of available jobs in the lane.
    pub available: u64,
}

/// The jobs that are ahead of a job for the workers that accept it. It covers the job's queue if the queue has a
/// weight, and otherwise its tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backlog {
    /// The number of available jobs of any kind that are ahead. Jobs that are waiting for a limit are counted only if
    /// they are in the same lane.
    pub before: u64,
    /// The estimated time until the job starts, based on mean run times and on either the tenant's current share of the
    /// workers or the concurrency of a full limit. `None` if the job is delayed by anything other than busy workers or
    /// a single full limit, or if a kind's run time is not known yet.
    pub wait: Option<Millis>,
}

/// A tenant's position in fair sharing, for the class with the most workers that accept the job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareView {
    /// The tenant's weight.
    pub weight: u32,
    /// The number of competing tenants, including this one.
    pub tenants: u64,
    /// The sum of their weights; `None` if there are too many tenants to scan.
    pub weights: Option<u64>,
    /// The number of tenants that are served before this one; `None` if there are too many tenants to scan.
    pub before: Option<u64>,
    /// The number of tenants that are served first because they are below their guarantees and this tenant is not;
    /// `None` if there are too many tenants to scan.
    pub before_by_guarantee: Option<u64>,
    /// The tenant's guaranteed slots and the slots that its running jobs use, if it has a guarantee.
    pub guarantee: Option<(u32, u64)>,
    /// The weight of the job's line and the total weight of the lines with available jobs, if the tenant has weighted
    /// queues.
    pub line: Option<(u32, u64)>,
}

/// How closely the open sessions match a job. From `open` to `accept`, each count narrows the previous one by one more
/// requirement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WorkerMatch {
    /// The number of open sessions.
    pub open: u64,
    /// Sessions that also serve the job's tenant.
    pub tenant: u64,
    /// Sessions that also serve the job's queue.
    pub queue: u64,
    /// Sessions that also handle the job's kind.
    pub kind: u64,
    /// Sessions that also accept the job's schema version.
    pub version: u64,
    /// Sessions that also have the job's required labels.
    pub labels: u64,
    /// Sessions that also have enough slots in total, and therefore accept the job.
    pub accept: u64,
    /// Accepting sessions that take no new jobs because they are draining.
    pub quiet: u64,
    /// The number of jobs that the accepting sessions are running.
    pub running: u64,
    /// The total number of free slots in the accepting sessions.
    pub free: u64,
    /// The largest number of free slots in any one accepting session.
    pub most_free: u64,
    /// Workers that meet every requirement, but whose build a rollout excludes. They are not counted in `accept`.
    pub other_build: u64,
}

/// A job under a rollout that no undrained worker serves. Test runs record these for their checkers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnservedJob {
    /// The job.
    pub job: JobId,
    /// The rollout's wait before a fallback.
    pub fallback_after: Millis,
    /// The new build, if the rollout does not let stable jobs fall back to it.
    pub canary_only: Option<Name>,
}
