//! A client that performs the actions of the workload one at a time and records them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use muster_client::{Client, Error, JobId, JobInfo, JobState, ListJobs};
use muster_core::{JobSpec, Name};
use muster_sim::history::{Answer, JobSeen, JobState as State, Operation, Process};
use muster_sim::workload::{Action, DURABLE, Rng, Workload};
use rand::RngExt as _;
use tokio::time::Instant;

use super::calls::enqueue_answer;
use super::convert::{core_id, id, job_id, now_ms};
use super::{PROFILE, TENANTS, services};
use crate::chaos::world::World;

/// The maximum number of times that a call is made while its outcome is unknown.
const TRIES: usize = 8;
/// The step from which some redrives of durable functions restart. They are rejected if the job has no such step.
const FROM_STEP: &str = "step-1-0";

/// A client that performs workload actions for all tenants, one at a time, and records them in the run's history.
pub(super) struct Producer {
    pub(super) world: Arc<World>,
    pub(super) process: Process,
    pub(super) rng: Rng,
    /// The client for calls that do not belong to a tenant.
    pub(super) cluster: Client,
    clients: HashMap<&'static str, Client>,
    workload: Workload,
    number: u32,
}

/// Runs one client at `rate` calls per second until the run is over.
pub(super) async fn run(world: Arc<World>, number: u32, rate: u32) {
    let mut producer = Producer::new(Arc::clone(&world), number);
    let mut next = Instant::now();
    while !world.is_over() {
        let pause = Duration::from_micros(producer.rng.below(2_000_000 / u64::from(rate)));
        // Calls that an outage delayed are not made up for.
        next = (next + pause).max(Instant::now());
        tokio::select! {
            () = tokio::time::sleep_until(next) => producer.step().await,
            () = world.over() => {}
        }
    }
}

impl Producer {
    pub(super) fn new(world: Arc<World>, number: u32) -> Self {
        let client = if number % 4 == 1 && number < super::PRODUCERS {
            world.encrypting_client(number as usize, TENANTS[0].name)
        } else {
            world.client(number as usize)
        };
        Self::with_client(world, number, client)
    }

    pub(super) fn with_client(world: Arc<World>, number: u32, cluster: Client) -> Self {
        let of_tenant = |name| cluster.with_tenant(name).expect("a valid name");
        Self {
            process: world.recorder.process(),
            rng: Rng::new(world.rng("producer", number.into()).random()),
            clients: TENANTS
                .iter()
                .map(|tenant| (tenant.name, of_tenant(tenant.name)))
                .collect(),
            cluster,
            workload: Workload::new(&PROFILE, number),
            number,
            world,
        }
    }

    pub(super) fn client(&self, tenant: &str) -> Client {
        self.clients[tenant].clone()
    }

    /// Whether this producer enqueues the jobs of all tenants through one client, which sends them together.
    fn is_shared(&self) -> bool {
        self.number.is_multiple_of(2)
    }

    pub(super) fn client_for_jobs(&self, tenant: &str) -> Client {
        self.client(if self.is_shared() { TENANTS[0].name } else { tenant })
    }

    /// Returns a job without special options. Its id is unique even if two producers have the same number.
    pub(super) fn plain(tenant: &str, queue: &str) -> JobSpec {
        JobSpec {
            queue: queue.into(),
            ..PROFILE.plain(tenant, core_id(JobId::new()))
        }
    }

    async fn step(&mut self) {
        let mut action = self.workload.next(now_ms(), &mut self.rng);
        // Only the client library can mix tenants in one call.
        if let Action::EnqueueMany {
            jobs,
            all_or_nothing: false,
        } = &mut action
            && self.is_shared()
        {
            jobs.push(Self::plain(self.rng.pick(PROFILE.tenants), PROFILE.queues[0]));
        }
        // The outcome is recorded in the history.
        let _ = self.perform(&action).await;
    }

    /// Makes the API call for a workload action, and records it in the run's history. Calls that are safe to retry are
    /// retried while their outcome is unknown.
    pub(super) async fn perform(&mut self, action: &Action) -> Result<Answer, Error> {
        let tries = match action {
            Action::Redrive { tenant, choice, new_id } => {
                return self.redrive(tenant, *choice, new_id.map(job_id)).await;
            }
            Action::Rollout(_) | Action::Replay { .. } | Action::ReplayMany { .. } | Action::DebugKind { .. } => {
                let operation = action.operation();
                let (kind, call) = (operation.kind(), self.process.invoke(operation));
                let result = services::call(&self.world, action).await;
                self.world.settle_status(kind, call, &result);
                return result.map(|()| Answer::Done).map_err(|status| Error::Invalid {
                    field: "action",
                    message: status.to_string(),
                });
            }
            Action::Enqueue(_)
            | Action::EnqueueMany { .. }
            | Action::Cancel(..)
            | Action::Signal(_)
            | Action::RunWorkflow(..)
            | Action::OpenBatch(_) => TRIES,
            _ => 1,
        };
        let mut tried = 0;
        loop {
            let operation = action.operation();
            let (kind, call) = (operation.kind(), self.process.invoke(operation));
            let result = self.call(action).await;
            tried += 1;
            if self.world.settle(kind, call, None, &result) || tried == tries {
                return result;
            }
        }
    }

    /// Enqueues a job, and returns its id or that of the existing job that it duplicates.
    pub(super) async fn enqueue(&mut self, spec: JobSpec) -> Option<muster_core::JobId> {
        match self.perform(&Action::Enqueue(Box::new(spec))).await {
            Ok(Answer::Enqueued(enqueued)) => Some(muster_core::JobId(enqueued.job.0)),
            _ => None,
        }
    }

    async fn redrive(&mut self, tenant: &Name, choice: u64, new_id: Option<JobId>) -> Result<Answer, Error> {
        let client = self.client(tenant);
        let filter = ListJobs {
            states: vec![JobState::Dead],
            page_size: 30,
            ..ListJobs::default()
        };
        let dead = client.list(&filter).await?.jobs;
        let Some(from) = dead.get(choice as usize % dead.len().max(1)) else {
            return Ok(Answer::Done);
        };
        let is_from_step = from.kind == DURABLE && self.rng.percent(30);
        let from: JobId = from.id.parse().expect("every job id is a UUID");
        let job = new_id.map_or(core_id(from).redriven(), core_id);
        self.workload.remember(job, tenant.clone());
        let mut tried = 0;
        loop {
            let operation = Operation::Redrive {
                tenant: tenant.clone(),
                from: id(from),
                job: job.into(),
            };
            let (kind, call) = (operation.kind(), self.process.invoke(operation));
            let result = match new_id {
                _ if is_from_step => client.redrive_from_step(from, FROM_STEP, new_id).await,
                Some(new_id) => client.redrive_as(from, new_id).await,
                None => client.redrive(from).await,
            };
            let result = result.map(|enqueued| Answer::Enqueued(enqueue_answer(enqueued)));
            tried += 1;
            if self.world.settle(kind, call, None, &result) || tried == TRIES {
                return result;
            }
        }
    }
}

pub(super) fn seen(job: JobId, info: &JobInfo) -> JobSeen {
    JobSeen {
        job: id(job),
        state: state(info.state),
        attempts: info.attempts,
        version: info.changed_index,
        done: None,
    }
}

/// Converts a client library job state to the type used in a run's recorded history.
pub(crate) fn state(state: JobState) -> State {
    match state {
        JobState::Scheduled => State::Scheduled,
        JobState::Blocked => State::Blocked,
        JobState::Available => State::Available,
        JobState::Running => State::Running,
        JobState::Retrying => State::Retrying,
        JobState::Succeeded => State::Succeeded,
        JobState::Dead => State::Dead,
        JobState::Cancelled => State::Cancelled,
        JobState::Expired => State::Expired,
        other => panic!("a state that this build does not know: {other}"),
    }
}
