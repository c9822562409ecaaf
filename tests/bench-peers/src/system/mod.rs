//! The interface between the workload and a system under test.

mod graphile;
mod muster;
mod nats;
mod rabbitmq;
mod redis;

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use async_trait::async_trait;
use clap::ValueEnum;
use serde::Serialize;

use crate::args::Args;
use crate::crew::{OnJobStart, WorkerPool};

/// The systems.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// Three nodes
    Muster,
    /// RabbitMQ: a quorum queue on three nodes
    Rabbitmq,
    /// Graphile Worker: a PostgreSQL primary with two standbys
    Graphile,
    /// NATS JetStream: a stream with three replicas and `sync_interval: always`
    NatsSynced,
    /// NATS JetStream: a stream with three replicas and the default sync interval
    Nats,
    /// Redis: a stream with a consumer group on one node, synced
    Redis,
}

impl Kind {
    pub const ALL: [Self; 6] = [
        Self::Muster,
        Self::Rabbitmq,
        Self::Graphile,
        Self::NatsSynced,
        Self::Nats,
        Self::Redis,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Muster => "Muster",
            Self::Rabbitmq => "RabbitMQ quorum queue",
            Self::Graphile => "Graphile Worker (Postgres)",
            Self::NatsSynced => "NATS JetStream, synced",
            Self::Nats => "NATS JetStream, not synced",
            Self::Redis => "Redis stream, one node",
        }
    }

    /// Describes the durability of an acknowledged job.
    pub fn durability(self) -> &'static str {
        match self {
            Self::Muster => "3 nodes; synced on a majority and applied",
            Self::Rabbitmq => "3 nodes; synced on a majority",
            Self::Graphile => {
                "3 nodes; synced on the primary and one of two standbys (`synchronous_standby_names = 'ANY 1 (*)'`); \
                 no automatic failover"
            }
            Self::NatsSynced => "3 nodes; synced on a majority (`sync_interval: always`)",
            Self::Nats => "3 nodes; written on a majority, **not synced** (every two minutes)",
            Self::Redis => "1 node, **no replica**; synced (appendfsync always)",
        }
    }

    /// Returns the number of nodes that store each job. An acknowledged job is on at least a majority of them.
    pub fn replicas(self) -> usize {
        match self {
            Self::Redis => 1,
            _ => 3,
        }
    }
}

/// A running job system that is being benchmarked. Dropping it stops its servers.
#[async_trait]
pub trait System: Send + Sync {
    fn version(&self) -> String;
    /// Returns the IDs of the server processes that store the system's data.
    fn pids(&self) -> Vec<u32>;
    /// Returns the IDs of the server processes, grouped by node.
    fn pids_by_node(&self) -> Vec<Vec<u32>> {
        self.pids().into_iter().map(|pid| vec![pid]).collect()
    }
    /// Returns the IDs of worker processes that run outside the load generator.
    fn client_pids(&self) -> Vec<u32> {
        Vec::new()
    }
    /// Returns the data directory.
    fn path(&self) -> &Path;
    /// Creates a queue and connects its producers, to the queue's leader node where the system has one.
    async fn queue(&self, name: &str) -> Result<Arc<dyn Queue>>;
}

/// A queue in the system being benchmarked, and a connection for its producers.
#[async_trait]
pub trait Queue: Send + Sync {
    /// Enqueues one job, and returns once the system has acknowledged it.
    async fn enqueue(&self, payload: Vec<u8>) -> Result<()>;
    /// Enqueues several jobs, and returns once the system has acknowledged all of them.
    async fn enqueue_batch(&self, payloads: Vec<Vec<u8>>) -> Result<()>;
    /// Performs maintenance between filling the queue and draining it. This time is not measured.
    async fn prepare_drain(&self) -> Result<()> {
        Ok(())
    }
    /// Starts the workers. Each has its own connection, and together they hold `slots` jobs at a time.
    async fn work(&self, slots: usize, on_start: OnJobStart) -> Result<WorkerPool>;
    /// Waits until the system counts every job as done. Needed for systems that do not confirm a worker's
    /// acknowledgements.
    async fn settled(&self) -> Result<()> {
        Ok(())
    }
    /// Deletes the queue and its remaining jobs, if the system can do so in one operation.
    async fn remove(&self) -> Result<()> {
        Ok(())
    }
}

/// Starts a system and waits until it accepts jobs.
pub async fn start(kind: Kind, args: &Args) -> Result<Box<dyn System>> {
    Ok(match kind {
        Kind::Muster => Box::new(muster::Muster::start(args).await?),
        Kind::Rabbitmq => Box::new(rabbitmq::RabbitMq::start(args).await?),
        Kind::Graphile => Box::new(graphile::Graphile::start(args).await?),
        Kind::NatsSynced => Box::new(nats::Nats::start(args, true).await?),
        Kind::Nats => Box::new(nats::Nats::start(args, false).await?),
        Kind::Redis => Box::new(redis::Redis::start(args).await?),
    })
}
