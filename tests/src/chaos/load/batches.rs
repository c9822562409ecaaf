//! Generates nested batches with all callbacks.

use std::time::Duration;

use muster_client::{Batch, JobId};
use muster_sim::history::OperationKind;
use rand::Rng;

use super::plan::{Plan, follower};
use super::producer::{Producer, TRIES};

impl Producer {
    /// Opens and fills two batches, and seals or cancels each. Where a call is not done, the others meet what it left.
    pub(super) async fn batch(&mut self) {
        let tenant = self.some_tenant();
        let client = self.client(tenant);
        let (outer, inner) = (JobId::new(), JobId::new());
        for (id, batch) in [(outer, Batch::new("outer")), (inner, Batch::new("inner").within(outer))] {
            let batch = batch
                .id(id)
                .on_success(follower())
                .on_complete(follower())
                .on_failure(follower());
            for _ in 0..TRIES {
                if self
                    .other(
                        OperationKind::OpenBatch,
                        id.to_string(),
                        client.open_batch(batch.clone()),
                    )
                    .await
                {
                    break;
                }
            }
            for _ in 0..self.rng.random_range(0..4) {
                let plan = Plan {
                    tenant,
                    batch: Some(id),
                    ..Plan::random(&mut self.rng)
                };
                self.enqueue(&plan).await;
            }
        }
        for id in [outer, inner] {
            if self.rng.random_bool(0.1) {
                let cancel = client.cancel_batch(id, Some(Duration::from_millis(200)));
                self.other(OperationKind::CancelBatch, id.to_string(), cancel).await;
            } else {
                self.other(OperationKind::SealBatch, id.to_string(), client.seal_batch(id))
                    .await;
            }
        }
    }
}
