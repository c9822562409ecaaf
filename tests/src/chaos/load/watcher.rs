//! Clients that watch individual jobs or wait for them to finish.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use muster_client::{Error, JobId};
use muster_sim::history::{Answer, JobSeen, Operation, OperationKind};

use super::PROFILE;
use super::convert::{id, job_id, now_ms};
use super::producer::{Producer, seen, state};
use crate::chaos::world::World;

/// The number of the first client that watches jobs, which selects its random seed and first node. It is higher than
/// the numbers of the producers and of the client that pauses queues.
const NUMBER: u32 = 2_000;
/// How long to wait for one job to finish.
const WAIT_TIMEOUT: Duration = Duration::from_secs(8);

/// Enqueues one job at a time and follows it until it finishes. Returns when the run is over.
pub(super) async fn run(world: Arc<World>, number: u32) {
    let mut producer = Producer::new(Arc::clone(&world), NUMBER + number);
    while !world.is_over() {
        let tenant = producer.rng.pick(PROFILE.tenants);
        let mut spec = PROFILE.job(tenant, now_ms(), &mut producer.rng);
        // Behind a dead job or in a paused queue, the job could wait for the rest of the run.
        (spec.ordering, spec.queue) = (None, PROFILE.queues[0].into());
        match producer.enqueue(spec).await.map(job_id) {
            Some(job) if producer.rng.percent(70) => producer.watch(job, tenant).await,
            Some(job) => producer.wait(job, tenant).await,
            None => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

impl Producer {
    /// Watches a job and records each change of its state in the run's history, until the job finishes.
    async fn watch(&mut self, job: JobId, tenant: &'static str) {
        let call = self.process.invoke(Operation::Watch {
            tenant: tenant.into(),
            job: Some(id(job)),
            after: 0,
            latest: true,
        });
        let mut changes = std::pin::pin!(self.client(tenant).watch(job));
        loop {
            let change = tokio::select! {
                change = changes.next() => change,
                () = self.world.over() => return call.info("not followed any longer"),
            };
            match change {
                Some(Ok(info)) => call.watched(id(job), state(info.state), info.changed_index),
                Some(Err(error)) => {
                    self.world.settle(OperationKind::Watch, call, None, Err(error));
                    return;
                }
                None => {
                    self.world.settle(OperationKind::Watch, call, None, Ok(Answer::Done));
                    return;
                }
            }
        }
    }

    async fn wait(&mut self, job: JobId, tenant: &'static str) {
        let call = self.process.invoke(Operation::Wait {
            tenant: tenant.into(),
            job: id(job),
        });
        let result = match self.client(tenant).wait(job, WAIT_TIMEOUT).await {
            Ok(info) => Ok(Some(seen(job, &info))),
            Err(Error::StillLive { state: live, .. }) => Ok(Some(JobSeen {
                job: id(job),
                state: state(live),
                attempts: 0,
                version: 0,
                done: None,
            })),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        };
        self.world
            .settle(OperationKind::Wait, call, None, result.map(Answer::Job));
    }
}
