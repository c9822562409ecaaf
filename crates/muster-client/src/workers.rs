//! The workers that are connected to a cluster.

use std::collections::BTreeMap;
use std::time::SystemTime;

use muster_proto::v1;
use muster_proto::v1::worker_service_client::WorkerServiceClient;
use serde::Serialize;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::Result;
use crate::jobs::stale_reads::{Answer, Consistency};
use crate::jobs::views::{rfc3339, time};

/// A connected worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct WorkerInfo {
    /// Identity of its session.
    pub session_id: String,
    /// For people.
    pub name: String,
    /// Node that holds its stream.
    pub node_id: u64,
    /// Tenants served; empty: all.
    pub tenants: Vec<String>,
    /// Queues served; empty: all.
    pub queues: Vec<String>,
    /// Kinds it runs.
    pub kinds: Vec<String>,
    /// What it is.
    pub labels: BTreeMap<String, String>,
    /// When its session began.
    #[serde(serialize_with = "rfc3339")]
    pub opened_at: Option<SystemTime>,
    /// Leases held.
    pub running: u32,
    /// Slots it has free.
    pub credits: u32,
    /// Takes no more jobs.
    pub quiet: bool,
    /// Slots it has in all.
    pub slots: u32,
    /// It gathers free slots until it has so many, for a job that takes them; 0: it does not.
    pub gathers: u32,
    /// An operator drains it.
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
    /// Open worker sessions in the cluster.
    pub async fn workers(&self) -> Result<Vec<WorkerInfo>> {
        Ok(self.read_workers(Consistency::Linearizable).await?.0)
    }

    pub(crate) async fn read_workers(&self, consistency: Consistency) -> Result<Answer<Vec<WorkerInfo>>> {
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
