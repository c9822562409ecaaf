//! Explanations of why a job is not running.

use std::time::{Duration, SystemTime};

use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;
use muster_proto::v1::wait_reason::Reason as Why;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::Result;
use crate::events::WaitFor;
use crate::jobs::id::JobId;
use crate::jobs::stale_reads::{Consistency, WithFreshness};
use crate::jobs::states::JobState;
use crate::jobs::steps::StepInfo;
use crate::jobs::views::{JobInfo, time};
use crate::limits::{Limit, LimitLevel};

/// Explains why a job is not running. Returned by [`Client::explain`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobExplanation {
    /// The job, without its payload and result.
    pub job: JobInfo,
    /// Every condition that prevents the job from starting, most significant first. Empty if the job has finished, is
    /// running or is about to start.
    pub reasons: Vec<WaitReason>,
    /// The worker session that is running the job, if any.
    pub holder: Option<AttemptHolder>,
    /// Position of the job among the available jobs with the same routing, cost and limit keys. `None` unless the job
    /// is available.
    pub position: Option<LanePosition>,
    /// How many of the tenant's jobs will start before this job, and the estimated wait. `None` unless the job is
    /// available and a worker accepts it.
    pub backlog: Option<Backlog>,
    /// The tenant's weight and rank among the tenants that compete for the job's workers, taken from the largest group
    /// of equivalent workers that accept the job. `None` if no worker accepts the job.
    pub share: Option<TenantShare>,
    /// Number of connected workers that meet each of the job's requirements. `None` once the job has finished.
    pub workers: Option<WorkerMatch>,
    /// Expected start time, assuming that conditions do not change. `None` if the time is unknown or the job is already
    /// running.
    pub expected_start: Option<SystemTime>,
    /// The worker session, if any, that is holding back its free slots until it has enough for a job of this size. It
    /// will run the tenant's next such job.
    pub gatherer: Option<AttemptHolder>,
}

/// Explains why a job is not running, including problems with its workers. Returned by [`Client::diagnose`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobDiagnosis {
    /// The conditions that prevent the job from starting.
    pub explanation: JobExplanation,
    /// The reason and the remedy, if workers for the job's kind are connected but do not receive it.
    pub routing: Option<v1::RoutingProblem>,
    /// If the job is waiting for a free slot, up to 100 attempts that have ended, but whose handlers still occupy
    /// slots on the workers that accept the job.
    pub abandoned: Vec<v1::AbandonedAttempt>,
    /// Indicates which of the explanation's counts may be too low.
    pub lower_bounds: LowerBounds,
}

/// Indicates which counts of a [`JobExplanation`] are lower bounds, because jobs that were evicted to disk and not
/// counted may also be ahead of the job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LowerBounds {
    /// True if [`LanePosition::before`] is a lower bound.
    pub position: bool,
    /// True if [`Backlog::before`] is a lower bound. [`Backlog::wait`] is then `None`.
    pub backlog: bool,
    /// True if [`OrderingWait::before`] is a lower bound.
    pub ordering: bool,
}

impl From<&v1::ExplainJobResponse> for LowerBounds {
    fn from(response: &v1::ExplainJobResponse) -> Self {
        let mut reasons = response.reasons.iter();
        Self {
            position: response.position.is_some_and(|position| position.at_least),
            backlog: response.backlog.is_some_and(|backlog| backlog.at_least),
            ordering: reasons.any(|reason| matches!(&reason.reason, Some(Why::Ordering(wait)) if wait.at_least)),
        }
    }
}

/// One condition that prevents a job from starting.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WaitReason {
    /// The job's scheduled time has not been reached.
    NotDue {
        /// Time at which the job becomes due.
        at: Option<SystemTime>,
        /// True if the job is waiting to be retried after a failed attempt. False for any other delay, such as one
        /// requested at enqueue or by a handler that snoozed the job.
        backoff: bool,
    },
    /// An earlier job with the same ordering key has not finished.
    Ordering(OrderingWait),
    /// No connected worker accepts the job. [`JobExplanation::workers`] shows which requirement is not met.
    NoWorker,
    /// The only workers that meet the job's requirements run a build (application version) that a rollout excludes for
    /// this job.
    OtherBuild {
        /// Number of workers that meet the job's requirements but whose build the rollout excludes.
        workers: u64,
    },
    /// The job's queue or kind is paused.
    Paused {
        /// Whether a queue or a kind is paused: either [`LimitLevel::Queue`] or [`LimitLevel::Kind`].
        level: LimitLevel,
        /// Name of the paused queue or kind.
        name: String,
        /// The reason given when the queue or kind was paused.
        note: String,
    },
    /// A rate limit, a concurrency limit or a throttle prevents the job from starting.
    Limit(Box<LimitWait>),
    /// Like `Limit`, for a limit that several tenants share. Its numbers of jobs are 0 unless the caller may read all
    /// tenants.
    SharedLimit(Box<LimitWait>),
    /// Workers accept the job, but none of them has enough free slots.
    NoSlot,
    /// Another job holds this job's unique key.
    UniqueKey(UniqueKeyWait),
    /// The event that the job is waiting for has not been published.
    Event {
        /// The event that the job is waiting for.
        wait: WaitFor,
        /// Time at which the wait times out. `None` if there is no timeout or the job's parents have not finished.
        until: Option<SystemTime>,
    },
    /// The job's parents in its workflow have not all finished.
    Parents {
        /// Number of jobs in the workflow that this job depends on and that have not finished.
        count: u32,
        /// IDs and states of up to 20 unfinished jobs that this job depends on.
        first: Vec<(String, JobState)>,
    },
    /// The handler is suspended until some of its steps complete.
    Steps(StepsWait),
    /// The job's tenant has used its share of the job memory. [`Client::get_tenant_details`] shows the causes.
    Memory,
    /// The tenant's jobs that have already started need the rest of its share of `backlog_limit`.
    Backlog,
    /// The job has stored steps on the new build of a rollout, and has one attempt left. It waits until the rollout is
    /// promoted or rolled back.
    Rollout {
        /// The new build.
        build: String,
    },
    /// A reason that this version of the client does not recognise.
    Unknown,
}

/// The steps that a suspended job is waiting for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StepsWait {
    /// Number of steps that must still complete before the job resumes.
    pub remaining: u32,
    /// Number of awaited steps that are pending.
    pub pending: u32,
    /// Up to the first 20 of the pending steps.
    pub first: Vec<StepInfo>,
    /// Time at which the job runs again even if no step completes. `None` if the suspension is final.
    pub recheck_at: Option<SystemTime>,
    /// Number of consecutive rechecks in which the handler has not called a new step.
    pub rechecks: u32,
    /// How long a run keeps its slot without step activity. `None` if it suspends the job immediately.
    pub linger: Option<Duration>,
    /// The work outside steps that the handler was still doing when it was suspended.
    pub busy: Option<String>,
}

/// Details of a job's wait for its unique key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UniqueKeyWait {
    /// The unique key.
    pub key: String,
    /// ID of the job that holds the key.
    pub holder: String,
    /// State of the job that holds the key. `None` if that job has succeeded and the key is being held for a fixed
    /// period.
    pub holder_state: Option<JobState>,
    /// Latest time at which the key is released. If `None`, the key is released when its holder finishes.
    pub until: Option<SystemTime>,
}

/// Details of a job's wait for earlier jobs with the same ordering key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderingWait {
    /// The ordering key.
    pub ordering_key: String,
    /// ID of the dead job that blocks the ordering key, if any. Redrive that job or release the key to let later jobs
    /// run.
    pub held_by: Option<String>,
    /// ID of the earliest unfinished job with this ordering key.
    pub first: Option<String>,
    /// State of the earliest unfinished job with this ordering key.
    pub first_state: JobState,
    /// Number of unfinished jobs with this ordering key that must run before the job being explained.
    pub before: u64,
}

/// The reason why a limit prevents a job from starting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LimitCause {
    /// The concurrency limit has been reached. The next job starts when a running job finishes.
    Full,
    /// The rate limit does not have enough tokens.
    Rate,
    /// A worker reported that a downstream service is throttling requests.
    Throttled,
    /// The job needs more tokens than the rate limit's burst size, so it can never start under this limit.
    TooCostly,
}

impl LimitCause {
    /// Returns the name of the cause in `snake_case`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Rate => "rate",
            Self::Throttled => "throttled",
            Self::TooCostly => "too_costly",
        }
    }
}

/// A limit that prevents a job from starting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitWait {
    /// The scope of the limit.
    pub level: LimitLevel,
    /// Name of the queue, kind or limit key to which the limit applies. Empty at the cluster and tenant levels.
    pub name: String,
    /// The reason why the limit blocks the job.
    pub cause: LimitCause,
    /// Time at which the limit next admits a job, which is not necessarily this job.
    pub opens_at: Option<SystemTime>,
    /// The configured rate and concurrency limits that apply. `None` for a limit key that is throttled but has no
    /// configured limit.
    pub rule: Option<Limit>,
    /// Number of tokens that the job needs from this rate limit to start.
    pub cost: u32,
    /// Number of tokens that the rate limit currently has available. `None` if no rate limit applies.
    pub tokens: Option<u32>,
    /// Number of running jobs that count towards the limit.
    pub running: u64,
    /// Number of available jobs that are subject to this limit, regardless of what they are waiting for.
    pub waiting: u64,
    /// True if the job is on this limit's wait list, so the scheduler reconsiders it when this limit has capacity. Any
    /// other limits in the explanation also block the job.
    pub parked: bool,
    /// If the concurrency limit has been reached, the IDs of up to 20 running jobs that count towards it.
    pub holders: Vec<String>,
}

/// A worker session that is running a job or reserving slots for one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttemptHolder {
    /// ID of the session.
    pub session_id: String,
    /// Name of the worker.
    pub worker: String,
    /// ID of the node to which the worker is connected.
    pub node_id: u64,
}

/// The position of a job in its lane: the available jobs that have the same queue, kind, schema version, required
/// labels, cost and limit keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LanePosition {
    /// Number of available jobs with the same routing, cost and limit keys that will start before the job being
    /// explained.
    pub before: u64,
    /// Total number of available jobs with the same routing, cost and limit keys as the job being explained.
    pub available: u64,
}

/// The jobs that will start before a given job on the workers that accept it, and the resulting wait. It covers the
/// job's tenant, or only the job's queue if that queue has a weight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backlog {
    /// Number of available jobs, of any kind, that will start before the job being explained.
    pub before: u64,
    /// Estimated time until the job starts.
    ///
    /// The estimate uses mean run times together with the tenant's current share of the workers, or with the
    /// concurrency limit that is blocking the job. `None` if the job is blocked by anything other than busy workers or
    /// a single concurrency limit, or if the run time of a kind is not yet known.
    pub wait: Option<Duration>,
}

/// A tenant's weight and rank among the tenants that share the same workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TenantShare {
    /// The tenant's weight, which determines its share of the workers relative to other tenants.
    pub weight: u32,
    /// Number of tenants that compete for the same workers, including this tenant.
    pub tenants: u64,
    /// Sum of the competing tenants' weights. `None` if there are too many tenants to examine.
    pub weights: Option<u64>,
    /// Number of competing tenants whose jobs will be given a worker before this tenant's. `None` if there are too many
    /// to count.
    pub before: Option<u64>,
    /// The weight of the job's queue (100 if it has none), and the sum of the weights of the tenant's queues that have
    /// available jobs. `None` if none of the tenant's queues has a weight.
    pub queue: Option<(u32, u64)>,
    /// Number of the tenants counted in `before` that go first because they are using fewer than their guaranteed
    /// worker slots, while this tenant is not. `None` if there are too many to count.
    pub before_by_guarantee: Option<u64>,
    /// The number of worker slots guaranteed to the tenant, and the number that its running jobs occupy. `None` if the
    /// tenant has no guarantee.
    pub guarantee: Option<(u32, u64)>,
}

/// Counts the worker sessions that meet a job's requirements. The requirements are checked in turn, and each count
/// includes only the sessions that also passed the earlier checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WorkerMatch {
    /// Number of connected worker sessions, whether or not they meet the job's requirements.
    pub open: u64,
    /// Number of worker sessions that serve the job's tenant.
    pub tenant: u64,
    /// Number of worker sessions that serve the job's tenant and queue.
    pub queue: u64,
    /// Number of worker sessions that serve the job's tenant and queue, and handle its kind.
    pub kind: u64,
    /// Number of worker sessions that match the job's tenant, queue and kind, and accept its schema version.
    pub version: u64,
    /// Number of worker sessions that match the job's tenant, queue, kind and schema version, and have its required
    /// labels.
    pub labels: u64,
    /// Number of worker sessions that accept the job: they meet all of its other requirements and have enough slots in
    /// total.
    pub accept: u64,
    /// Number of worker sessions that could run the job but are draining and take no new jobs.
    pub quiet: u64,
    /// Number of jobs that are running on the worker sessions that could run this job.
    pub running: u64,
    /// Total number of free slots in the worker sessions that could run the job.
    pub free: u64,
    /// Largest number of free slots in one worker session that could run the job, excluding a session that is reserving
    /// its slots for a multi-slot job.
    pub most_free: u64,
}

impl WaitReason {
    fn from_proto(reason: v1::WaitReason) -> Self {
        match reason.reason {
            None => Self::Unknown,
            Some(Why::NotDue(wait)) => Self::NotDue {
                at: time(wait.at),
                backoff: wait.backoff,
            },
            Some(Why::Ordering(wait)) => Self::Ordering(OrderingWait {
                first_state: JobState::from_proto(wait.first_state),
                ordering_key: wait.ordering_key,
                held_by: non_empty(wait.held_by),
                first: non_empty(wait.first),
                before: wait.before,
            }),
            Some(Why::NoWorker(_)) => Self::NoWorker,
            Some(Why::Paused(paused)) => Self::Paused {
                level: LimitLevel::from_proto(paused.level()),
                name: paused.name,
                note: paused.note,
            },
            Some(Why::Limit(wait)) if wait.rule.as_ref().is_some_and(|rule| rule.shared) => {
                LimitWait::from_proto(wait).map_or(Self::Unknown, Self::SharedLimit)
            }
            Some(Why::Limit(wait)) => LimitWait::from_proto(wait).map_or(Self::Unknown, Self::Limit),
            Some(Why::NoSlot(_)) => Self::NoSlot,
            Some(Why::Memory(_)) => Self::Memory,
            Some(Why::Backlog(_)) => Self::Backlog,
            Some(Why::Rollout(wait)) => Self::Rollout { build: wait.build },
            Some(Why::UniqueKey(wait)) => Self::UniqueKey(UniqueKeyWait {
                holder_state: (wait.holder_state != 0).then(|| JobState::from_proto(wait.holder_state)),
                until: time(wait.until),
                key: wait.key,
                holder: wait.holder,
            }),
            Some(Why::Event(missing)) => Self::Event {
                wait: missing.wait.unwrap_or_default().into(),
                until: time(missing.until),
            },
            Some(Why::Steps(wait)) => Self::Steps(StepsWait {
                remaining: wait.remaining,
                pending: wait.pending,
                first: wait.first.into_iter().map(StepInfo::from).collect(),
                recheck_at: time(wait.recheck_at),
                rechecks: wait.rechecks,
                linger: wait.linger.and_then(|linger| linger.try_into().ok()),
                busy: non_empty(wait.busy),
            }),
            Some(Why::Parents(wait)) => Self::Parents {
                count: wait.count,
                first: wait
                    .first
                    .into_iter()
                    .map(|job| (job.id, JobState::from_proto(job.state)))
                    .collect(),
            },
        }
    }
}

impl LimitWait {
    fn from_proto(wait: v1::LimitWait) -> Option<Box<Self>> {
        use v1::limit_wait::Cause;
        let cause = match wait.cause() {
            Cause::Unspecified => return None,
            Cause::Full => LimitCause::Full,
            Cause::Rate => LimitCause::Rate,
            Cause::Throttled => LimitCause::Throttled,
            Cause::TooCostly => LimitCause::TooCostly,
        };
        Some(Box::new(Self {
            level: LimitLevel::from_proto(wait.level()),
            cause,
            name: wait.name,
            opens_at: time(wait.opens_at),
            rule: wait.rule.map(Limit::from_proto),
            cost: wait.cost,
            tokens: wait.tokens,
            running: wait.running,
            waiting: wait.waiting,
            parked: wait.parked,
            holders: wait.holders,
        }))
    }
}

impl WorkerMatch {
    pub(crate) fn from_proto(workers: v1::WorkerMatch) -> Self {
        Self {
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
}

fn non_empty(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

fn explanation(job: JobInfo, response: v1::ExplainJobResponse) -> JobExplanation {
    let excluded = response.workers.map_or(0, |workers| workers.other_build);
    let reason = |reason| match WaitReason::from_proto(reason) {
        WaitReason::NoWorker if excluded > 0 => WaitReason::OtherBuild { workers: excluded },
        other => other,
    };
    JobExplanation {
        job,
        reasons: response.reasons.into_iter().map(reason).collect(),
        holder: response.holder.map(session),
        position: response.position.map(|position| LanePosition {
            before: position.before,
            available: position.available,
        }),
        backlog: response.backlog.map(|backlog| Backlog {
            before: backlog.before,
            wait: backlog.wait.and_then(|wait| wait.try_into().ok()),
        }),
        share: response.share.map(|share| TenantShare {
            weight: share.weight,
            tenants: share.tenants,
            weights: (share.weights > 0).then_some(share.weights),
            before: share.before,
            queue: (share.queue_weight > 0).then_some((share.queue_weight, share.queue_weights)),
            before_by_guarantee: share.before_by_guarantee,
            guarantee: (share.guaranteed_slots > 0).then_some((share.guaranteed_slots, share.running_slots)),
        }),
        workers: response.workers.map(WorkerMatch::from_proto),
        expected_start: time(response.expected_start),
        gatherer: response.gatherer.map(session),
    }
}

fn session(holder: v1::AttemptHolder) -> AttemptHolder {
    AttemptHolder {
        session_id: holder.session_id,
        worker: holder.worker,
        node_id: holder.node_id,
    }
}

impl Client {
    /// Explains why a job is not running, and estimates its start time if possible.
    pub async fn explain(&self, id: JobId) -> Result<JobExplanation> {
        Ok(self.diagnose(id).await?.explanation)
    }

    /// Like [`Client::explain`], but includes routing problems and abandoned attempts. A cluster of release 0.3 reports
    /// neither.
    pub async fn diagnose(&self, id: JobId) -> Result<JobDiagnosis> {
        Ok(self.read_diagnosis(id, Consistency::Linearizable).await?.0)
    }

    pub(crate) async fn read_diagnosis(
        &self,
        id: JobId,
        consistency: Consistency,
    ) -> Result<WithFreshness<JobDiagnosis>> {
        let message = v1::ExplainJobRequest {
            id: id.to_string(),
            consistency: consistency.to_proto(),
        };
        let mut response = self
            .read(consistency, rpc!(JobServiceClient::explain_job), message)
            .await?;
        let freshness = response.freshness.take();
        let job = self.require_job(response.job.take())?;
        let diagnosis = JobDiagnosis {
            routing: response.routing.take(),
            abandoned: std::mem::take(&mut response.abandoned),
            lower_bounds: LowerBounds::from(&response),
            explanation: explanation(job, response),
        };
        Ok((diagnosis, freshness))
    }
}
