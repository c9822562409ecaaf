//! Listing the workers that are connected to a cluster.

use std::collections::BTreeMap;
use std::time::SystemTime;

use muster_proto::v1;
use muster_proto::v1::worker_service_client::WorkerServiceClient;
use serde::Serialize;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::Result;
use crate::jobs::stale_reads::{Consistency, WithFreshness};
use crate::jobs::views::{rfc3339, time};

/// A connected worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct WorkerInfo {
    /// ID of the worker's session.
    pub session_id: String,
    /// Human-readable name of the worker.
    pub name: String,
    /// ID of the node that holds the session. 0 if the worker fetches jobs without a stream.
    pub node_id: u64,
    /// Tenants that the worker serves, or `*` for all tenants.
    pub tenants: Vec<String>,
    /// Queues that the worker serves. If empty, it serves all queues.
    pub queues: Vec<String>,
    /// Job kinds that the worker handles.
    pub kinds: Vec<String>,
    /// Labels that describe the worker.
    pub labels: BTreeMap<String, String>,
    /// Time at which the session was opened.
    #[serde(serialize_with = "rfc3339")]
    pub opened_at: Option<SystemTime>,
    /// Number of leases that the worker holds.
    pub running: u32,
    /// Number of free slots.
    pub credits: u32,
    /// True if the worker is not accepting new jobs.
    pub quiet: bool,
    /// Total number of slots.
    pub slots: u32,
    /// Number of free slots that the session is accumulating for a job that needs several. 0 if it is not reserving
    /// slots.
    pub gathers: u32,
    /// True if an operator is draining the worker.
    pub drained: bool,
}

impl From<v1::WorkerInfo> for WorkerInfo {
    fn from(worker: v1::WorkerInfo) -> Self {
        Self {
            session_id: worker.session_id,
            name: worker.name,
            node_id: worker.node_id,
            tenants: worker.tenants,
            queues: worker.queues,
            kinds: worker.kinds.into_iter().map(|kind| kind.kind).collect(),
            labels: worker.labels.into_iter().collect(),
            opened_at: time(worker.opened_at),
            running: worker.running,
            credits: worker.credits,
            quiet: worker.quiet,
            slots: worker.slots,
            gathers: worker.gathers,
            drained: worker.drained,
        }
    }
}

/// A connected worker with its abandoned attempts. Returned by [`Client::worker_details`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WorkerDetails {
    /// The worker.
    pub worker: WorkerInfo,
    /// Up to 100 attempts that have ended, but whose handlers still occupy slots on the worker.
    pub abandoned: Vec<v1::AbandonedAttempt>,
}

impl Client {
    /// Lists the open worker sessions in the cluster.
    pub async fn workers(&self) -> Result<Vec<WorkerInfo>> {
        let workers = self.worker_details().await?;
        Ok(workers.into_iter().map(|details| details.worker).collect())
    }

    /// Like [`Client::workers`], but includes abandoned attempts. A cluster of release 0.3 reports none.
    pub async fn worker_details(&self) -> Result<Vec<WorkerDetails>> {
        Ok(self.read_workers(Consistency::Linearizable).await?.0)
    }

    pub(crate) async fn read_workers(&self, consistency: Consistency) -> Result<WithFreshness<Vec<WorkerDetails>>> {
        let message = v1::ListWorkersRequest {
            consistency: consistency.to_proto(),
        };
        let response = self
            .read(consistency, rpc!(WorkerServiceClient::list_workers), message)
            .await?;
        let details = |mut worker: v1::WorkerInfo| WorkerDetails {
            abandoned: std::mem::take(&mut worker.abandoned),
            worker: worker.into(),
        };
        let workers = response.workers.into_iter().map(details).collect();
        Ok((workers, response.freshness))
    }
}
