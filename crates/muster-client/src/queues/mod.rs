//! Queues: what waits in them, pauses and weights.

pub(crate) mod defaults;

use std::time::Duration;

use muster_proto::v1;
use muster_proto::v1::queue_service_client::QueueServiceClient;
use serde::Serialize;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::{Error, Result};
use crate::jobs::stale_reads::{Answer, Consistency};
use crate::queues::defaults::JobDefaults;

/// A named line within a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct QueueInfo {
    /// Name.
    pub name: String,
    /// No job of it starts.
    pub paused: bool,
    /// Why it is paused.
    pub note: String,
    /// Jobs that wait for their time.
    pub scheduled: u64,
    /// Jobs that wait for an earlier one of their ordering key.
    pub blocked: u64,
    /// Jobs that may start.
    pub available: u64,
    /// Jobs under lease.
    pub running: u64,
    /// Jobs that wait for their backoff.
    pub retrying: u64,
    /// How long the oldest available job has waited.
    pub oldest_wait: Option<Duration>,
    /// Available jobs that no connected worker accepts.
    pub unroutable: u64,
    /// Its weight among the tenant's queues; `None`: it stands with all others that have none.
    pub weight: Option<u32>,
    /// What it gives to jobs that leave options open.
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
    /// Queues of the tenant that have jobs or settings.
    pub async fn queues(&self) -> Result<Vec<QueueInfo>> {
        Ok(self.read_queues(Consistency::Linearizable).await?.0)
    }

    pub(crate) async fn read_queues(&self, consistency: Consistency) -> Result<Answer<Vec<QueueInfo>>> {
        let message = v1::ListQueuesRequest {
            consistency: consistency.to_proto(),
        };
        let response = self
            .read(consistency, rpc!(QueueServiceClient::list_queues), message)
            .await?;
        let queues = response.queues.into_iter().map(QueueInfo::from).collect();
        Ok((queues, response.freshness))
    }

    /// No job of the queue starts any more; what runs goes on. `note` (at most 1 KiB) tells the next operator why.
    pub async fn pause_queue(&self, queue: &str, note: &str) -> Result<()> {
        let message = v1::PauseQueueRequest {
            queue: queue.to_owned(),
            note: note.to_owned(),
        };
        self.change(rpc!(QueueServiceClient::pause_queue), message)
            .await
            .map(drop)
    }

    /// Ends a pause.
    pub async fn resume_queue(&self, queue: &str) -> Result<()> {
        let message = v1::ResumeQueueRequest {
            queue: queue.to_owned(),
        };
        self.change(rpc!(QueueServiceClient::resume_queue), message)
            .await
            .map(drop)
    }

    /// Gives a queue a weight within the tenant, 1–10,000; `None` takes it away. Queues without weights together count as one of 100.
    pub async fn set_queue_weight(&self, queue: &str, weight: Option<u32>) -> Result<()> {
        // On the wire 0 takes the weight away. Whoever computed a share of 0 did not mean that.
        if weight == Some(0) {
            return Err(Error::Invalid {
                field: "weight",
                message: "0 given, allowed are 1 to 10000, or None for no weight".to_owned(),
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
    async fn a_weight_of_0_is_refused_and_not_taken_for_none() {
        let client = Client::builder().addresses(["http://127.0.0.1:1"]).connect_lazy();
        let refused = client.unwrap().set_queue_weight("mail", Some(0)).await.unwrap_err();
        assert!(matches!(refused, Error::Invalid { field: "weight", .. }), "{refused}");
    }
}
