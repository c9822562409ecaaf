//! An operator that pauses and resumes queues and kinds at known log indexes, and purges the history concurrently.
//!
//! A response does not contain the log index of a pause, so delayed probe jobs provide bounds. A probe accepted after
//! the pause has a higher index than the pause, and one accepted before the resume has a lower index than the resume.
//! No lease may be granted between the two.

use std::sync::Arc;
use std::time::Duration;

use muster_core::{JobSpec, JobState};
use muster_sim::history::{Answer, OperationKind};
use muster_sim::workload::{Action, Target};

use super::convert::now_ms;
use super::producer::Producer;
use super::{CALM, PROFILE};
use crate::chaos::world::World;

/// The number of the client that pauses queues and kinds, which selects its random seed and first node. It is higher
/// than the producers' numbers.
const NUMBER: u32 = 1_000;

/// Returns a probe job, which is delayed by an hour so that it does not run. `end::drain` cancels any that remain.
pub(super) fn probe(tenant: &str) -> JobSpec {
    JobSpec {
        available_at: now_ms() + 3_600_000,
        ..Producer::plain(tenant, "probes")
    }
}

/// Pauses and resumes a new queue or one of the [`CALM`] kinds until the run is over. Nothing stays paused.
pub(super) async fn run(world: Arc<World>) {
    let mut producer = Producer::new(Arc::clone(&world), NUMBER);
    let mut cycle = 0;
    while !world.is_over() {
        cycle += 1;
        producer.purge().await;
        producer.cycle(&format!("held-{cycle}")).await;
        tokio::select! {
            () = tokio::time::sleep(Duration::from_millis(500)) => {}
            () = world.over() => {}
        }
    }
}

impl Producer {
    async fn cycle(&mut self, queue: &str) {
        let tenant = self.rng.pick(PROFILE.tenants);
        let kind = self.rng.percent(50).then(|| self.rng.pick(&CALM));
        let pause = |paused| match kind {
            Some(kind) => Action::PauseKind {
                tenant: tenant.into(),
                kind: kind.into(),
                paused,
            },
            None => Action::PauseQueue {
                tenant: tenant.into(),
                queue: queue.into(),
                paused,
            },
        };
        for number in 0..8 {
            if number == 3 {
                self.set_paused(tenant, &pause(true), true).await;
            }
            let kind = kind.unwrap_or("work").into();
            self.enqueue(JobSpec {
                kind,
                ..Self::plain(tenant, queue)
            })
            .await;
        }
        tokio::time::sleep(Duration::from_millis(self.rng.between(200, 2_000))).await;
        let _ = self
            .perform(&Action::List {
                tenant: tenant.into(),
                queue: Some(queue.into()),
            })
            .await;
        self.set_paused(tenant, &pause(false), false).await;
    }

    /// Sends concurrent history purges for several final job states, so that the purges share a log entry.
    async fn purge(&mut self) {
        let (tenant, queue) = (self.rng.pick(PROFILE.managed_tenants), self.rng.pick(PROFILE.queues));
        let purges = [JobState::Cancelled, JobState::Dead, JobState::Succeeded].map(|state| Action::Purge {
            tenant: tenant.into(),
            queue: queue.into(),
            states: vec![state],
        });
        let call = self.process.invoke(purges[0].operation());
        let result = futures::future::try_join_all(purges.iter().map(|purge| self.call(purge))).await;
        self.world
            .settle(OperationKind::Purge, call, None, result.map(|_| Answer::Done));
    }

    /// Pauses or resumes a queue or kind, and records the call with a bound on its log index. Retries until the call
    /// succeeds, even after the run is over.
    pub(super) async fn set_paused(&mut self, tenant: &str, action: &Action, paused: bool) {
        let mut bound = if paused { None } else { self.current_index(tenant).await };
        loop {
            let operation = action.operation();
            let (kind, call) = (operation.kind(), self.process.invoke(operation));
            let result = self.call(action).await;
            let done = result.is_ok();
            if paused && done {
                // A client in the recorded history makes one call at a time, so the probe job needs a separate client.
                bound = Self::new(Arc::clone(&self.world), NUMBER + 1)
                    .current_index(tenant)
                    .await;
            }
            self.world.settle(kind, call, bound, result);
            if done {
                return;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Finds the current log index by enqueueing a delayed job, reading the index at which it was accepted, and
    /// cancelling it.
    async fn current_index(&mut self, tenant: &str) -> Option<u64> {
        let job = Target {
            tenant: tenant.into(),
            id: self.enqueue(probe(tenant)).await?,
        };
        let seen = self.perform(&Action::Get(job.clone())).await;
        let _ = self.perform(&Action::Cancel(job, None)).await;
        match seen {
            Ok(Answer::Job(seen)) => seen.map(|seen| seen.version),
            _ => None,
        }
    }
}
