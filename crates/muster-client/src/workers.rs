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

impl Client {
    /// Lists the open worker sessions in the cluster.
    pub async fn workers(&self) -> Result<Vec<WorkerInfo>> {
        Ok(self.read_workers(Consistency::Linearizable).await?.0)
    }

    pub(crate) async fn read_workers(&self, consistency: Consistency) -> Result<WithFreshness<Vec<WorkerInfo>>> {
        let message = v1::ListWorkersRequest {
            consistency: consistency.to_proto(),
        };
        let response = self
            .read(consistency, rpc!(WorkerServiceClient::list_workers), message)
            .await?;
        let workers = response.workers.into_iter().map(WorkerInfo::from).collect();
        Ok((workers, response.freshness))
    }
}
