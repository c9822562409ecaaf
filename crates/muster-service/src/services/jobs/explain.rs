//! Explains why a job is not running.

use muster_core::{
    Explanation, Holder, JobId, JobRow, LimitCause, LimitLevel, LimitWait, OrderWait, Shortage, TenantId, WaitReason,
};
use muster_proto::v1;
use muster_proto::v1::limit_wait::Cause;
use muster_proto::v1::wait_reason::Reason as Why;
use tokio::time::Instant;

use crate::api::Api;
use crate::bounds::EXPLAINED_HOLDERS_MAX;
use crate::caller::Caller;
use crate::errors::Error;
use crate::{convert, validate};

impl Api {
    pub(crate) async fn explain_job(
        &self,
        caller: Caller,
        request: v1::ExplainJobRequest,
    ) -> Result<v1::ExplainJobResponse, Error> {
        let id = validate::job_id("id", &request.id)?;
        let read = self.begin_read(request.consistency, caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let live = self.explain_live(tenant, id, caller.deadline).await?;
        let mut response = if let Some(explained) = live {
            self.explained(tenant, &explained)
        } else {
            let ended = self.find(tenant, id, caller.deadline).await?;
            v1::ExplainJobResponse {
                job: Some(convert::job_without_data(&ended)),
                ..Default::default()
            }
        };
        if caller.access.check_all(muster_core::Right::Read).is_err() {
            // The cluster's limit and shared limits count the jobs of other tenants.
            for reason in &mut response.reasons {
                if let Some(Why::Limit(wait)) = &mut reason.reason
                    && (wait.level == convert::level(LimitLevel::Cluster)
                        || wait.rule.as_ref().is_some_and(|rule| rule.shared))
                {
                    (wait.running, wait.waiting) = (0, 0);
                }
            }
        }
        let lacks_slot = |wait: &v1::WaitReason| matches!(wait.reason, Some(Why::NoSlot(_)));
        if response.reasons.iter().any(lacks_slot) {
            response.abandoned = self.abandoned_on_workers_of(id, &caller).await;
        }
        response.freshness = read.freshness();
        Ok(response)
    }

    /// Explains a live job, which is loaded into memory if it is cold.
    async fn explain_live(&self, tenant: TenantId, id: JobId, deadline: Instant) -> Result<Option<Explanation>, Error> {
        let resident = self.raft().read(|core| core.explain(tenant, id));
        // This read also fills the cache, so that loading the job does not wait for the disk while the state is locked.
        if resident.is_some() || self.live_states(tenant, &[id], deadline).await? == [None] {
            return Ok(resident);
        }
        let raft = self.raft().clone();
        let explain = move || raft.read_with_job(id, |core| core.explain(tenant, id));
        super::get::read_cold(deadline, move || explain().map_err(|_| Error::Stopping)).await
    }

    fn explained(&self, tenant: TenantId, explained: &Explanation) -> v1::ExplainJobResponse {
        let share = explained.share.map(|share| v1::TenantShare {
            weight: share.weight,
            tenants: share.tenants,
            weights: share.weights.unwrap_or(0),
            before: share.before,
            queue_weight: share.line.map_or(0, |(weight, _)| weight),
            queue_weights: share.line.map_or(0, |(_, weights)| weights),
            before_by_guarantee: share.before_by_guarantee,
            guaranteed_slots: share.guarantee.map_or(0, |(guaranteed, _)| guaranteed),
            running_slots: share.guarantee.map_or(0, |(_, running)| running),
        });
        v1::ExplainJobResponse {
            job: Some(convert::job_without_data(&explained.job)),
            reasons: explained
                .reasons
                .iter()
                .map(|why| self.wait_reason(tenant, why, &explained.job))
                .collect(),
            holder: explained.holder.as_ref().map(session),
            position: explained.position.map(|position| v1::LanePosition {
                before: position.before,
                at_least: position.is_minimum,
                available: position.available,
                ..v1::LanePosition::default()
            }),
            share,
            workers: Some(convert::worker_match(&explained.workers)),
            expected_start: explained.expected_start.and_then(|at| self.time_of_day().estimate(at)),
            freshness: None,
            abandoned: Vec::new(),
            routing: explained
                .routing
                .as_ref()
                .map(|problem| convert::routing::problem(problem, self.time_of_day())),
            gatherer: explained.gatherer.as_ref().map(session),
            backlog: explained.backlog.map(|backlog| v1::Backlog {
                before: backlog.before,
                at_least: backlog.is_minimum,
                wait: backlog.wait.map(convert::millis),
            }),
        }
    }

    fn wait_reason(&self, tenant: TenantId, why: &WaitReason, job: &JobRow) -> v1::WaitReason {
        let reason = match why {
            WaitReason::NotDue { at, backoff } => Why::NotDue(v1::NotDue {
                at: self.time_of_day().of(*at),
                backoff: *backoff,
            }),
            WaitReason::Ordering(wait) => Why::Ordering(ordering(wait)),
            WaitReason::NoWorker => Why::NoWorker(v1::NoWorker {}),
            WaitReason::Paused { level, name, note } => Why::Paused(v1::Paused {
                level: convert::level(*level),
                name: name.to_string(),
                note: note.to_string(),
            }),
            WaitReason::Limit(wait) => Why::Limit(self.limit_wait(tenant, wait)),
            WaitReason::NoSlot => Why::NoSlot(v1::NoSlot {}),
            WaitReason::Shortage(Shortage::Memory) => Why::Memory(v1::MemoryWait {}),
            WaitReason::Shortage(Shortage::Backlog) => Why::Backlog(v1::BacklogWait {}),
            WaitReason::UniqueKey(wait) => Why::UniqueKey(v1::UniqueKeyWait {
                key: wait.key.to_string(),
                holder: wait.holder.to_string(),
                holder_state: wait.state.map_or(v1::JobState::Unspecified.into(), convert::state),
                until: self.time_of_day().of(wait.until),
            }),
            WaitReason::Event { wait, until } => Why::Event(v1::EventMissing {
                wait: Some(convert::events::wait(wait)),
                until: self.time_of_day().of(*until),
            }),
            WaitReason::Steps {
                remaining,
                pending,
                first,
            } => {
                let time = self.time_of_day();
                let first = first
                    .iter()
                    .map(|step| convert::steps::record(step, job.suspensions, time));
                let function = job.function.as_deref();
                Why::Steps(v1::StepsWait {
                    remaining: *remaining,
                    pending: *pending,
                    first: first.collect(),
                    recheck_at: function.and_then(|function| time.of(function.recheck_at)),
                    rechecks: function.map_or(0, |function| function.rechecks),
                    linger: function.and_then(|function| convert::some_millis(function.linger)),
                    busy: function.map_or_else(String::new, |function| function.busy.to_string()),
                })
            }
            WaitReason::Rollout(build) => Why::Rollout(v1::RolloutWait {
                build: build.to_string(),
            }),
            WaitReason::Parents { count, first } => Why::Parents(v1::ParentsWait {
                count: *count,
                first: first
                    .iter()
                    .map(|(job, state)| v1::WaitedJob {
                        id: job.to_string(),
                        state: convert::state(*state),
                    })
                    .collect(),
            }),
        };
        v1::WaitReason { reason: Some(reason) }
    }

    fn limit_wait(&self, tenant: TenantId, wait: &LimitWait) -> v1::LimitWait {
        // The holders of the cluster's limiter belong to all tenants, so do not list them.
        let holders = if wait.cause == LimitCause::Full && wait.level != LimitLevel::Cluster {
            self.holders(wait.level, tenant, &wait.name, EXPLAINED_HOLDERS_MAX)
        } else {
            Vec::new()
        };
        v1::LimitWait {
            level: convert::level(wait.level),
            name: wait.name.to_string(),
            cause: match wait.cause {
                LimitCause::Full => Cause::Full,
                LimitCause::Rate => Cause::Rate,
                LimitCause::Throttled => Cause::Throttled,
                LimitCause::TooCostly => Cause::TooCostly,
            }
            .into(),
            opens_at: self.time_of_day().of(wait.opens_at),
            rule: wait.rule.as_ref().map(|rule| convert::limit(rule, None)),
            cost: wait.cost,
            tokens: wait.tokens,
            running: wait.running,
            waiting: wait.waiting,
            parked: wait.parked,
            holders,
        }
    }
}

fn session(holder: &Holder) -> v1::AttemptHolder {
    v1::AttemptHolder {
        session_id: convert::session_id(holder.session.0),
        worker: holder.worker.to_string(),
        node_id: holder.node,
    }
}

fn ordering(wait: &OrderWait) -> v1::OrderingWait {
    let (first, state) = wait
        .first
        .map_or((String::new(), v1::JobState::Unspecified.into()), |(job, state)| {
            (job.to_string(), convert::state(state))
        });
    v1::OrderingWait {
        ordering_key: wait.key.to_string(),
        held_by: wait.held_by.map_or_default(|job| job.to_string()),
        first,
        first_state: state,
        before: wait.before,
        at_least: wait.is_minimum,
    }
}
