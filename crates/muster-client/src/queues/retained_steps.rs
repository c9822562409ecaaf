//! The default `retain_steps` of queues and kinds, which the exhaustive [`crate::JobDefaults`] cannot hold.

use muster_proto::v1;
use muster_proto::v1::kind_service_client::KindServiceClient;
use muster_proto::v1::queue_service_client::QueueServiceClient;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::{Result, needs_level_6};

fn retaining() -> v1::JobDefaults {
    v1::JobDefaults {
        retain_steps: true,
        ..v1::JobDefaults::default()
    }
}

fn retains(defaults: Option<v1::JobDefaults>) -> bool {
    defaults.is_some_and(|defaults| defaults.retain_steps)
}

/// Fails if the response comes from a node of release 0.4, which ignores the field.
fn check_stored(defaults: Option<v1::JobDefaults>) -> Result<()> {
    retains(defaults)
        .then_some(())
        .ok_or_else(|| needs_level_6("retained steps"))
}

impl Client {
    /// Makes the queue's jobs retain the results of their steps after they succeed. To undo this, clear
    /// [`crate::JobOption::RetainSteps`] with [`Self::set_queue_defaults`]. Requires a cluster of release 0.5 or later.
    pub async fn retain_queue_steps(&self, queue: &str) -> Result<()> {
        let message = v1::SetQueueDefaultsRequest {
            queue: queue.to_owned(),
            set: Some(retaining()),
            clear: Vec::new(),
        };
        let response = self.change(rpc!(QueueServiceClient::set_queue_defaults), message);
        check_stored(response.await?.defaults)
    }

    /// Like [`Self::retain_queue_steps`], but for a kind.
    pub async fn retain_kind_steps(&self, kind: &str) -> Result<()> {
        let message = v1::SetKindDefaultsRequest {
            kind: kind.to_owned(),
            set: Some(retaining()),
            clear: Vec::new(),
        };
        let response = self.change(rpc!(KindServiceClient::set_kind_defaults), message);
        check_stored(response.await?.defaults)
    }

    /// Returns true if the queue has the default that [`Self::retain_queue_steps`] sets.
    pub async fn queue_retains_steps(&self, queue: &str) -> Result<bool> {
        let message = v1::GetQueueRequest {
            queue: queue.to_owned(),
        };
        let response = self.query(rpc!(QueueServiceClient::get_queue), message).await?;
        Ok(retains(response.queue.and_then(|queue| queue.defaults)))
    }

    /// Returns true if the kind has the default that [`Self::retain_kind_steps`] sets.
    pub async fn kind_retains_steps(&self, kind: &str) -> Result<bool> {
        let message = v1::GetKindRequest { kind: kind.to_owned() };
        let response = self.query(rpc!(KindServiceClient::get_kind), message).await?;
        Ok(retains(response.kind.and_then(|kind| kind.defaults)))
    }
}
