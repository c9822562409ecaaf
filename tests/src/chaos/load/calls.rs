//! Turns the actions of the workload into calls of the client library.

use std::time::Duration;

use muster_client::{Enqueued, Error, EventRule, JobId, JobSearch, JobState, ListJobs, NewRedrive, RawJob, Signal};
use muster_core::{JobSpec, LimitLevel};
use muster_proto::v1;
use muster_sim::history::{Answer, Enqueued as Told, JobSeen};
use muster_sim::workload::Action;

use super::convert::{self, id, job_id};
use super::producer::{Producer, seen, state};
use crate::chaos::work::DRAINED_WORKER;

/// The final job states, from which the workload chooses when it purges the history.
const FINISHED: [JobState; 4] = [
    JobState::Succeeded,
    JobState::Dead,
    JobState::Cancelled,
    JobState::Expired,
];

impl Producer {
    /// Makes the client library call for a workload action once, without recording it in the run's history.
    pub(super) async fn call(&self, action: &Action) -> Result<Answer, Error> {
        let ids = |jobs: &[muster_core::JobId]| jobs.iter().copied().map(job_id).collect::<Vec<_>>();
        let grace = |grace: &Option<u64>| grace.map(Duration::from_millis);
        match action {
            Action::Enqueue(spec) => {
                let (job, options) = convert::job(spec);
                let enqueued = self.client_for_jobs(&spec.tenant).enqueue_raw(job, options).await?;
                Ok(Answer::Enqueued(enqueue_answer(enqueued)))
            }
            Action::EnqueueMany { jobs, all_or_nothing } => self.enqueue_many(jobs, *all_or_nothing).await,
            Action::Get(job) => self.get(&job.tenant, job_id(job.id)).await,
            Action::List { tenant, queue } => {
                let queue = queue.as_deref().map(str::to_owned);
                let page = self
                    .client(tenant)
                    .list(&ListJobs {
                        queue,
                        page_size: 30,
                        ..ListJobs::default()
                    })
                    .await?;
                let jobs = page
                    .jobs
                    .iter()
                    .filter_map(|info| Some(seen(info.id.parse().ok()?, info)));
                Ok(Answer::Jobs(jobs.collect()))
            }
            Action::Stats { tenant, .. } => done(self.client(tenant).queues().await),
            Action::Cancel(job, time) => {
                let (client, id) = (self.client(&job.tenant), job_id(job.id));
                let after = match grace(time) {
                    Some(grace) => client.cancel_within(id, grace).await?,
                    None => client.cancel(id).await?,
                };
                Ok(Answer::Cancelled(state(after)))
            }
            Action::SetPriority { tenant, jobs, priority } => done(
                self.client(tenant)
                    .set_priority(&ids(jobs), convert::priority(*priority))
                    .await,
            ),
            Action::RunNow { tenant, jobs } => done(self.client(tenant).run_now(&ids(jobs)).await),
            Action::Redrive { .. } => unreachable!("`perform` chooses the job of a redrive"),
            Action::RedriveGroup { tenant, choice, limit } => self.redrive_group(tenant, *choice, *limit).await,
            Action::RunWorkflow(it, steps) => done(
                self.client(&it.tenant)
                    .run_workflow(convert::workflow(it.id, steps)?)
                    .await,
            ),
            Action::CancelWorkflow(it, time) => done(
                self.client(&it.tenant)
                    .cancel_workflow(job_id(it.id), grace(time))
                    .await,
            ),
            Action::RetryWorkflow(it) => done(self.client(&it.tenant).retry_workflow(job_id(it.id)).await),
            Action::OpenBatch(batch) => done(self.client(&batch.tenant).open_batch(convert::batch(batch)).await),
            Action::SealBatch(it) => done(self.client(&it.tenant).seal_batch(job_id(it.id)).await),
            Action::CancelBatch(it, time) => {
                done(self.client(&it.tenant).cancel_batch(job_id(it.id), grace(time)).await)
            }
            Action::RetryBatch(it) => done(self.client(&it.tenant).retry_batch(job_id(it.id)).await),
            Action::Publish(event) => {
                // A node finds an earlier event in its history, so only a concurrent duplicate reaches the log.
                let client = self.client(&event.call.tenant);
                let publish = || client.publish(convert::event(event));
                match tokio::join!(publish(), publish()) {
                    (Err(first), Err(second)) => Err(if first.is_unknown() { first } else { second }),
                    _ => Ok(Answer::Done),
                }
            }
            Action::Signal(new) => {
                let signal = Signal::new(&*new.name)
                    .id(&*new.id)
                    .payload(new.payload.data.clone(), "text/plain");
                done(self.client(&new.tenant).signal(job_id(new.job), signal).await)
            }
            Action::SetEventRule(rule) => {
                let (job, options) = (RawJob::new(&*rule.job.kind, ""), convert::options(&rule.job));
                let new = EventRule::raw(&rule.name, &rule.event, job, options)?;
                let new = rule
                    .filter
                    .iter()
                    .fold(new, |new, (key, value)| new.filter(&**key, &**value));
                done(self.client(&rule.job.tenant).set_event_rule(new).await)
            }
            Action::DeleteEventRule { tenant, name } => done(self.client(tenant).delete_event_rule(name).await),
            Action::PauseQueue {
                tenant,
                queue,
                paused: true,
            } => done(self.client(tenant).pause_queue(queue, "chaos").await),
            Action::PauseQueue { tenant, queue, .. } => done(self.client(tenant).resume_queue(queue).await),
            Action::PauseKind {
                tenant,
                kind,
                paused: true,
            } => done(self.client(tenant).pause_kind(kind, "chaos").await),
            Action::PauseKind { tenant, kind, .. } => done(self.client(tenant).resume_kind(kind).await),
            Action::SuspendTenant(name) => done(self.cluster.suspend_tenant(name, "chaos", false).await),
            Action::ResumeTenant(name) => done(self.cluster.resume_tenant(name).await),
            Action::SetQueueWeight { tenant, queue, weight } => done(
                self.client(tenant)
                    .set_queue_weight(queue, (*weight > 0).then_some(*weight))
                    .await,
            ),
            Action::SetTenant(name, settings) => {
                done(self.cluster.update_tenant(name, convert::tenant_change(settings)).await)
            }
            Action::SetDefaults(command) => {
                let (client, (set, clear)) = (self.client(&command.tenant), convert::defaults(command));
                done(match command.level {
                    LimitLevel::Queue => client.set_queue_defaults(&command.name, &set, &clear).await,
                    _ => client.set_kind_defaults(&command.name, &set, &clear).await,
                })
            }
            Action::SetLimit(rule) => done(convert::set_limit(&self.cluster, rule).await),
            Action::DeleteLimit(selector) if selector.shared => {
                done(self.cluster.delete_shared_limit(&convert::selector(selector)).await)
            }
            Action::DeleteLimit(selector) => done(self.cluster.delete_limit(&convert::selector(selector)).await),
            Action::ReleaseOrder { tenant, queue, key } => done(self.client(tenant).release_order(queue, key).await),
            Action::Purge { tenant, queue, states } => {
                let mut search = JobSearch::default();
                search.queue = Some(queue.to_string());
                search.states = FINISHED
                    .into_iter()
                    .filter(|own| states.contains(&state(*own)))
                    .collect();
                done(self.client(tenant).purge_history(&search).await)
            }
            Action::DeleteJobs { tenant, jobs } => done(self.client(tenant).delete_jobs(&ids(jobs)).await),
            Action::SetHistoryQuota { tenant, bytes_max } => {
                let request = v1::SetHistoryQuotaRequest {
                    name: tenant.to_string(),
                    bytes_max: *bytes_max,
                };
                done(self.cluster.set_history_quota(request).await)
            }
            Action::Rollout(_) | Action::Replay { .. } | Action::ReplayMany { .. } | Action::DebugKind { .. } => {
                unreachable!("`perform` calls these services directly")
            }
            Action::DrainWorker { .. } => {
                let workers = self.cluster.workers().await?;
                match workers.iter().find(|worker| worker.name.starts_with(DRAINED_WORKER)) {
                    Some(worker) => done(self.cluster.drain_worker(&worker.session_id).await),
                    None => Ok(Answer::Done),
                }
            }
        }
    }

    async fn enqueue_many(&self, specs: &[JobSpec], all_or_nothing: bool) -> Result<Answer, Error> {
        let client = self.client_for_jobs(&specs[0].tenant);
        let jobs: Vec<_> = specs.iter().map(convert::job).collect();
        let all = if all_or_nothing {
            client.enqueue_all(jobs).await?.into_iter().map(Some).collect()
        } else {
            combine_results(client.enqueue_many_raw(jobs).await)?
        };
        Ok(Answer::EnqueuedMany(
            all.into_iter().map(|one| one.map(enqueue_answer)).collect(),
        ))
    }

    async fn get(&self, tenant: &str, job: JobId) -> Result<Answer, Error> {
        match self.client(tenant).get(job).await {
            Ok(info) => {
                let done = Some(info.progress.as_ref().map_or(0, |progress| progress.done));
                Ok(Answer::Job(Some(JobSeen {
                    done,
                    ..seen(job, &info)
                })))
            }
            Err(error) if error.is_not_found() => Ok(Answer::Job(None)),
            Err(error) => Err(error),
        }
    }

    async fn redrive_group(&self, tenant: &str, choice: u64, limit: u64) -> Result<Answer, Error> {
        let client = self.client(tenant);
        let groups = client.dead_groups().await?.groups;
        let Some(group) = groups.get(choice as usize % groups.len().max(1)) else {
            return Ok(Answer::Done);
        };
        let mut redrive = NewRedrive {
            limit,
            ..NewRedrive::default()
        };
        redrive.jobs.group = Some(group.id.clone());
        done(client.start_redrive(&redrive).await)
    }
}

fn done<T>(result: Result<T, Error>) -> Result<Answer, Error> {
    result.map(|_| Answer::Done)
}

/// Combines the per-job results of a bulk enqueue into one. The outcome is unknown if that of any job is, and a failure
/// if every job was rejected.
fn combine_results(results: Vec<Result<Enqueued, Error>>) -> Result<Vec<Option<Enqueued>>, Error> {
    let mut all = Vec::new();
    let mut rejection = None;
    for result in results {
        match result {
            Ok(enqueued) => all.push(Some(enqueued)),
            Err(error) if error.is_unknown() => return Err(error),
            Err(error) => {
                all.push(None);
                rejection = Some(error);
            }
        }
    }
    match rejection {
        Some(error) if all.iter().all(Option::is_none) => Err(error),
        _ => Ok(all),
    }
}

pub(super) fn enqueue_answer(enqueued: Enqueued) -> Told {
    Told {
        job: id(enqueued.id),
        existed: enqueued.existed,
        state: Some(state(enqueued.state)),
    }
}
