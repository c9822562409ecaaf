//! Listing, pausing and weighting queues.

pub(crate) mod defaults;
pub(crate) mod extended_defaults;

use std::time::Duration;

use muster_proto::v1;
use muster_proto::v1::queue_service_client::QueueServiceClient;
use serde::Serialize;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::{Error, Result};
use crate::jobs::stale_reads::{Consistency, WithFreshness};
use crate::queues::defaults::JobDefaults;

/// The status and settings of a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct QueueInfo {
    /// Name of the queue.
    pub name: String,
    /// True if the queue is paused, so that none of its jobs start.
    pub paused: bool,
    /// The reason given when the queue was paused.
    pub note: String,
    /// Number of jobs that are waiting for their scheduled time.
    pub scheduled: u64,
    /// Number of jobs in the [`Blocked`](crate::JobState::Blocked) state.
    pub blocked: u64,
    /// Number of jobs that are ready to start.
    pub available: u64,
    /// Number of running jobs.
    pub running: u64,
    /// Number of jobs that are waiting for a retry backoff.
    pub retrying: u64,
    /// How long the oldest available job has been waiting.
    pub oldest_wait: Option<Duration>,
    /// Number of available jobs that no connected worker accepts.
    pub unroutable: u64,
    /// Weight of the queue, which determines its share of the tenant's worker time relative to the tenant's other
    /// queues. If `None`, the queue shares one weight with all other unweighted queues.
    pub weight: Option<u32>,
    /// The queue's default job options.
    pub defaults: JobDefaults,
}

impl From<v1::Queue> for QueueInfo {
    fn from(queue: v1::Queue) -> Self {
        Self {
            name: queue.name,
            paused: queue.paused,
            note: queue.note,
            scheduled: queue.scheduled,
            blocked: queue.blocked,
            available: queue.available,
            running: queue.running,
            retrying: queue.retrying,
            oldest_wait: queue.oldest_wait.and_then(|wait| wait.try_into().ok()),
            unroutable: queue.unroutable,
            weight: (queue.weight > 0).then_some(queue.weight),
            defaults: JobDefaults::from_proto(queue.defaults),
        }
    }
}

impl Client {
    /// Lists the tenant's queues that have jobs or settings.
    pub async fn queues(&self) -> Result<Vec<QueueInfo>> {
        Ok(self.read_queues(Consistency::Linearizable).await?.0)
    }

    pub(crate) async fn read_queues(&self, consistency: Consistency) -> Result<WithFreshness<Vec<QueueInfo>>> {
        let message = v1::ListQueuesRequest {
            consistency: consistency.to_proto(),
        };
        let response = self
            .read(consistency, rpc!(QueueServiceClient::list_queues), message)
            .await?;
        let queues = response.queues.into_iter().map(QueueInfo::from).collect();
        Ok((queues, response.freshness))
    }

    /// Pauses a queue so that none of its jobs start. Running jobs continue.
    ///
    /// `note` records the reason for other operators and is limited to 1 KiB.
    pub async fn pause_queue(&self, queue: &str, note: &str) -> Result<()> {
        let message = v1::PauseQueueRequest {
            queue: queue.to_owned(),
            note: note.to_owned(),
        };
        self.change(rpc!(QueueServiceClient::pause_queue), message)
            .await
            .map(drop)
    }

    /// Resumes a paused queue.
    pub async fn resume_queue(&self, queue: &str) -> Result<()> {
        let message = v1::ResumeQueueRequest {
            queue: queue.to_owned(),
        };
        self.change(rpc!(QueueServiceClient::resume_queue), message)
            .await
            .map(drop)
    }

    /// Sets a queue's weight within the tenant, from 1 to 10,000. `None` removes the weight.
    ///
    /// All unweighted queues together count as one queue with a weight of 100.
    pub async fn set_queue_weight(&self, queue: &str, weight: Option<u32>) -> Result<()> {
        // In the wire format, 0 removes the weight, which is not what a caller that computed a weight of 0 intends.
        if weight == Some(0) {
            return Err(Error::Invalid {
                field: "weight",
                message: "must be 1 to 10000, got 0; use None to remove the weight".to_owned(),
            });
        }
        let message = v1::SetQueueWeightRequest {
            queue: queue.to_owned(),
            weight: weight.unwrap_or_default(),
        };
        self.change(rpc!(QueueServiceClient::set_queue_weight), message)
            .await
            .map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn zero_weight_is_rejected() {
        let client = Client::builder().addresses(["http://127.0.0.1:1"]).connect_lazy();
        let error = client.unwrap().set_queue_weight("mail", Some(0)).await.unwrap_err();
        assert!(matches!(error, Error::Invalid { field: "weight", .. }), "{error}");
    }
}
