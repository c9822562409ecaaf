//! Types that describe why a job is not running.

use std::sync::Arc;

use crate::event::EventWait;
use crate::jobs::job::{JobRow, JobState};
use crate::memory::Shortage;
use crate::protocol::ids::{JobId, Millis, Name, NodeId, SessionId, Timestamp};
use crate::rollout::RolloutKey;
use crate::step::Step;
use crate::tenants::limit::{LimitLevel, LimitRule};

/// The reasons why a live job is not running, as far as the replicated state shows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The current record of the job being explained.
    pub job: Arc<JobRow>,
    /// The replicated time at which this explanation was computed.
    pub now: Timestamp,
    /// Everything that prevents the job from starting, with the decisive reason first. It is empty if the job is
    /// running or will start in one of the next log entries. Transient reasons (exhausted rates, full concurrency
    /// limits and busy workers) are listed only if the job could otherwise start.
    pub reasons: Vec<WaitReason>,
    /// The worker that is running the job.
    pub holder: Option<Holder>,
    /// The job's position among the available jobs with the same tenant, routing and limits (its lane), if the job is
    /// available.
    pub position: Option<LanePosition>,
    /// The number of the tenant's jobs that will start before this one, and the estimated wait. `None` if the job is
    /// not available, if no worker accepts it, or if there is too much to scan.
    pub backlog: Option<Backlog>,
    /// The tenant's fair share of the workers that accept the job; `None` if there are no such workers.
    pub share: Option<ShareView>,
    /// How many of the connected workers meet each of the job's requirements.
    pub workers: WorkerMatch,
    /// The worker that is holding back free slots until it has enough for the tenant's next job that needs as many
    /// slots as this one.
    pub gatherer: Option<Holder>,
    /// The expected start time, assuming that no job is enqueued ahead of this one and that workers still have free
    /// slots. `None` if the time is unknown or the job is running.
    pub expected_start: Option<Timestamp>,
    /// Why the connected workers that handle the job's kind do not receive the job.
    pub routing: Option<RoutingProblem>,
}

/// Explains why jobs have no worker, although workers for their kind are connected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoutingProblem {
    /// The kind of the jobs that no worker receives.
    pub kind: Name,
    /// Why the connected workers for this kind do not receive the jobs.
    pub cause: RoutingCause,
}

/// The reason why connected workers that handle a job kind do not receive its jobs, as reported in a
/// [`RoutingProblem`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoutingCause {
    /// The workers that handle the jobs' kind serve only other queues.
    OtherQueues {
        /// The queue that contains the jobs without a worker.
        queue: Name,
        /// The first few queues or queue patterns that the workers for the jobs' kind serve instead.
        served: Vec<Name>,
    },
    /// A rollout of a new worker build excludes the workers that would otherwise accept the jobs.
    Rollout {
        /// Identifies the rollout that excludes the workers.
        key: RolloutKey,
        /// The worker build that is being rolled out, or the build that was rolled back.
        build: Name,
        /// The reason why the rollout excludes the workers.
        rule: RolloutRule,
    },
}

/// The reason why a rollout of a new worker build keeps jobs away from the connected workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RolloutRule {
    /// The jobs are routed to the stable build, which no connected worker runs, and may not fall back to the new build.
    NoStableWorker,
    /// The connected workers run a build that was rolled back.
    RolledBack,
    /// The canary jobs wait for workers of the new build until this time, before they fall back to the stable build.
    AwaitsNewBuild(Timestamp),
    /// The jobs routed to the stable build wait for its workers until this time, before they fall back to the new
    /// build.
    AwaitsStableBuild(Timestamp),
    /// The jobs have stored steps on the new build and have one attempt left, so they wait until the rollout is promoted or
    /// rolled back.
    AwaitsDecision,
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
        /// The name of the queue, kind or tenant that is paused.
        name: Name,
        /// The reason that the operator gave for the pause.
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
        /// The time at which the job's wait for the event times out; 0 if it never does or the time is not known yet.
        until: Timestamp,
    },
    /// The job's handler is suspended until some of its steps complete.
    Steps {
        /// The number of steps that must still complete.
        remaining: u32,
        /// The number of awaited steps that are pending.
        pending: u32,
        /// The first few of these steps.
        first: Vec<Step>,
    },
    /// The job's tenant has no space for it to start.
    Shortage(Shortage),
    /// The job waits until the rollout of this build is promoted or rolled back ([`RolloutRule::AwaitsDecision`]).
    Rollout(Name),
}

/// Describes the unique key that a job is waiting for, and the job that currently holds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyWait {
    /// The unique key that the job is waiting for.
    pub key: Name,
    /// The job that currently holds the unique key.
    pub holder: JobId,
    /// The state of the job that holds the unique key. `None` if that job has succeeded but keeps the key for a fixed
    /// period.
    pub state: Option<JobState>,
    /// The latest time at which the unique key is released; 0 if it is released when the job that holds it finishes.
    pub until: Timestamp,
}

/// Describes the earlier jobs with the same ordering key that a job is waiting for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderWait {
    /// The ordering key that the job is waiting for.
    pub key: Name,
    /// The dead job that holds the ordering key and blocks its other jobs, if any.
    pub held_by: Option<JobId>,
    /// The earliest unfinished job with the ordering key, and its state.
    pub first: Option<(JobId, JobState)>,
    /// The number of unfinished jobs with the same ordering key that must run before the job being explained.
    pub before: u64,
    /// Whether `before` is a minimum, because cold jobs that were not counted may also be ahead.
    pub is_minimum: bool,
}

/// The reason why a limit prevents a job from starting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitCause {
    /// The concurrency limit has been reached.
    Full,
    /// The rate limit does not have enough tokens.
    Rate,
    /// A worker reported that the external service behind the limit key is throttling.
    Throttled,
    /// The job's cost exceeds the burst of the rate limit, so the job can never start under this rule.
    TooCostly,
}

/// A limit that prevents a job from starting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitWait {
    /// Whether the limit applies to the cluster, a tenant, a queue, a kind or a limit key.
    pub level: LimitLevel,
    /// The queue, kind or limit key that is limited; empty at the cluster and tenant levels.
    pub name: Name,
    /// The reason why the limit prevents the start.
    pub cause: LimitCause,
    /// The time at which the limit admits the next start; 0 if that depends on a running job finishing, or will never
    /// happen.
    pub opens_at: Timestamp,
    /// The limit rule that applies; `None` for a throttled limit key that has no rule.
    pub rule: Option<LimitRule>,
    /// The number of rate tokens that a start of the job consumes.
    pub cost: u32,
    /// The number of tokens that the rate limit has available now; `None` if there is no rate limit.
    pub tokens: Option<u32>,
    /// The number of running jobs that are subject to the limit.
    pub running: u64,
    /// The number of available jobs that are subject to the limit, whatever they are waiting for.
    pub waiting: u64,
    /// Whether the job is in this limit's wait list, so that it is reconsidered when the limit allows a start. If
    /// false, the limit is an additional obstacle.
    pub parked: bool,
}

/// The worker that runs a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The worker's session.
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
    /// The number of available jobs with the same routing and limits that will start before the job being explained.
    pub before: u64,
    /// Whether `before` is a minimum, because cold jobs that were not counted may also be ahead.
    pub is_minimum: bool,
    /// The total number of available jobs with the same tenant, routing and limits as the job being explained.
    pub available: u64,
}

/// The jobs that the eligible workers will start before the job being explained. It covers the job's queue if the queue
/// has a weight, and otherwise its tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backlog {
    /// The number of available jobs of any kind that will start before the job being explained. Jobs that are waiting
    /// for a limit are counted only if they have the same routing and limits as that job.
    pub before: u64,
    /// Whether `before` is a minimum, because cold jobs that were not counted may also be ahead.
    pub is_minimum: bool,
    /// The estimated time until the job starts, based on mean run times and on either the tenant's current share of the
    /// workers or the concurrency of a full limit. `None` if the job is delayed by anything other than busy workers or
    /// a single full limit, or if a kind's run time is not known yet.
    pub wait: Option<Millis>,
}

/// A tenant's standing in the fair sharing of workers, for the largest class of identical workers that accepts the job
/// being explained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareView {
    /// The tenant's fair-share weight.
    pub weight: u32,
    /// The number of tenants that compete for the same workers, including this one.
    pub tenants: u64,
    /// The sum of the weights of the tenants that compete for the same workers; `None` if there are too many tenants to
    /// scan.
    pub weights: Option<u64>,
    /// The number of tenants that are served before this one; `None` if there are too many tenants to scan.
    pub before: Option<u64>,
    /// The number of tenants that are served first because they are using fewer slots than they are guaranteed and this
    /// tenant is not; `None` if there are too many tenants to scan.
    pub before_by_guarantee: Option<u64>,
    /// The tenant's guaranteed slots and the slots that its running jobs use, if it has a guarantee.
    pub guarantee: Option<(u32, u64)>,
    /// If the tenant has weighted queues: the weight of the job's queue, and the total weight of the tenant's queues
    /// with available jobs. All unweighted queues together count as one queue.
    pub line: Option<(u32, u64)>,
}

/// How many of the open worker sessions meet each of a job's requirements. From `open` to `accept`, each count narrows
/// the previous one by one more requirement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WorkerMatch {
    /// The total number of open worker sessions.
    pub open: u64,
    /// The number of open sessions that serve the job's tenant.
    pub tenant: u64,
    /// The number of sessions that serve the job's tenant and queue.
    pub queue: u64,
    /// The number of sessions that serve the job's tenant and queue, and handle its kind.
    pub kind: u64,
    /// The number of sessions that match the job's tenant, queue and kind, and accept its schema version.
    pub version: u64,
    /// The number of sessions that match the job's tenant, queue, kind and schema version, and have its required
    /// labels.
    pub labels: u64,
    /// The number of sessions that meet every requirement of the job, including enough slots in total, and therefore
    /// accept it.
    pub accept: u64,
    /// The number of sessions that accept the job but take no new jobs because they are draining.
    pub quiet: u64,
    /// The number of jobs running in the sessions that accept the job.
    pub running: u64,
    /// The total number of free slots in the sessions that accept the job.
    pub free: u64,
    /// The largest number of free slots in any one session that accepts the job, excluding sessions that are reserving
    /// their slots for a multi-slot job.
    pub most_free: u64,
    /// The number of workers that meet every requirement of the job, but whose build a rollout excludes. They are not
    /// counted in `accept`.
    pub other_build: u64,
}

/// An available job that a rollout of a worker build covers, and that no worker can receive except workers that are
/// draining. Test runs record these for their checkers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnservedJob {
    /// The job that no worker can receive.
    pub job: JobId,
    /// How long the rollout makes a job wait for workers of its own build before it may fall back to the other build.
    pub fallback_after: Millis,
    /// The worker build that is being rolled out, if this is a stable job that may not fall back to it.
    pub canary_only: Option<Name>,
}
