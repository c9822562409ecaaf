//! NATS JetStream: a work-queue stream of three replicas, awaited publishes, one durable pull consumer.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use async_nats::jetstream::consumer::{PullConsumer, pull};
use async_nats::jetstream::stream::{Config, RetentionPolicy, StorageType};
use async_nats::jetstream::{self, Context, Message};
use async_trait::async_trait;
use bytes::Bytes;
use futures::TryStreamExt;
use futures::future::try_join_all;
use muster_bench::free_ports;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::{Queue, System};
use crate::args::{Args, WORKERS};
use crate::crew::{OnJobStart, WorkerPool};
use crate::servers::{START_TIMEOUT, Servers, command};

const NODES: usize = 3;
const CONSUMER: &str = "workers";
/// How long to wait for the server to process the last acknowledgements.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(20);

pub struct Nats {
    servers: Servers,
    version: String,
    ports: Vec<u16>,
    synced: bool,
}

impl Nats {
    pub async fn start(args: &Args, synced: bool) -> Result<Self> {
        let mut servers = Servers::new(args)?;
        let ports = free_ports(2 * NODES)?;
        let (ports, routes) = ports.split_at(NODES);
        let delayed = routes.iter().map(|port| servers.network.route_to(*port));
        let advertised = delayed.collect::<Result<Vec<_>>>()?;
        let program = args.packages.join("usr/sbin/nats-server");
        let version = command(&program, &args.packages, servers.path())
            .arg("--version")
            .output()
            .with_context(|| format!("starting {}", program.display()))?;
        let version = String::from_utf8_lossy(&version.stdout);
        let version = version.trim().rsplit('v').next().unwrap_or("?").to_owned();
        for node in 0..NODES {
            let data = servers.make_dir(&format!("node-{node}"))?;
            let config = servers.path().join(format!("node-{node}.conf"));
            let text = config_of(node, [ports, routes, &advertised], &data, synced);
            std::fs::write(&config, text).context("writing nats.conf")?;
            let mut server = command(&program, &args.packages, servers.path());
            server.arg("--config").arg(&config);
            servers.start(&format!("node-{node}"), &mut server)?;
        }
        for port in ports {
            servers.until_listening(*port).await?;
        }
        Ok(Self {
            servers,
            version,
            ports: ports.to_vec(),
            synced,
        })
    }
}

fn config_of(node: usize, [ports, routes, advertised]: [&[u16]; 3], data: &Path, synced: bool) -> String {
    let sync = if synced { ", sync_interval: always" } else { "" };
    let all: Vec<_> = advertised
        .iter()
        .map(|port| format!("\"nats://127.0.0.1:{port}\""))
        .collect();
    format!(
        "server_name: node-{node}\nlisten: 127.0.0.1:{}\njetstream {{ store_dir: \"{}\"{sync} }}\n\
         cluster {{ name: bench, listen: 127.0.0.1:{}, advertise: 127.0.0.1:{}, routes: [{}] }}\n",
        ports[node],
        data.display(),
        routes[node],
        advertised[node],
        all.join(", ")
    )
}

#[async_trait]
impl System for Nats {
    fn version(&self) -> String {
        self.version.clone()
    }

    fn pids(&self) -> Vec<u32> {
        self.servers.pids("node-")
    }

    fn path(&self) -> &Path {
        self.servers.path()
    }

    async fn queue(&self, name: &str) -> Result<Arc<dyn Queue>> {
        let context = connect(self.ports[0]).await?;
        let stream = make_stream(&context, name).await?;
        let stream_leader = leader_index(
            stream
                .cached_info()
                .cluster
                .as_ref()
                .and_then(|cluster| cluster.leader.as_deref()),
        )?;
        let config = pull::Config {
            durable_name: Some(CONSUMER.to_owned()),
            // The workers limit their own jobs. The default of 1,000 would leave slots unused.
            max_ack_pending: -1,
            ..Default::default()
        };
        let consumer = stream.create_consumer(config).await?;
        let leader = consumer.cached_info().cluster.as_ref();
        let consumer_leader = leader_index(leader.and_then(|cluster| cluster.leader.as_deref()))?;
        Ok(Arc::new(NatsQueue {
            context: connect(self.ports[stream_leader]).await?,
            worker_port: self.ports[consumer_leader],
            name: name.to_owned(),
            confirmed: self.synced,
        }))
    }
}

async fn connect(port: u16) -> Result<Context> {
    let client = async_nats::connect(format!("nats://127.0.0.1:{port}")).await;
    Ok(jetstream::new(client.context("connecting to NATS")?))
}

/// Creates a stream. Retries on errors, because newly started servers reject the request until they have formed a
/// cluster.
async fn make_stream(context: &Context, name: &str) -> Result<jetstream::stream::Stream> {
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        let config = Config {
            name: name.to_owned(),
            subjects: vec![name.to_owned()],
            retention: RetentionPolicy::WorkQueue,
            storage: StorageType::File,
            num_replicas: NODES,
            ..Default::default()
        };
        match context.create_stream(config).await {
            Ok(stream) => return Ok(stream),
            Err(error) if Instant::now() > deadline => return Err(error).context("making a stream"),
            Err(_) => sleep(Duration::from_millis(100)).await,
        }
    }
}

/// Returns the index of the server with the given name, which a stream or consumer reported as its leader.
fn leader_index(name: Option<&str>) -> Result<usize> {
    let position = name.and_then(|name| name.strip_prefix("node-"));
    position
        .and_then(|digits| digits.parse().ok())
        .filter(|position| *position < NODES)
        .ok_or_else(|| anyhow!("a stream or consumer has no leader: {name:?}"))
}

struct NatsQueue {
    context: Context,
    worker_port: u16,
    name: String,
    /// Whether workers wait for the server to confirm each acknowledgement, as Muster's workers do.
    confirmed: bool,
}

#[async_trait]
impl Queue for NatsQueue {
    async fn enqueue(&self, payload: Vec<u8>) -> Result<()> {
        let sent = self.context.publish(self.name.clone(), Bytes::from(payload)).await?;
        sent.await?;
        Ok(())
    }

    /// NATS has no batch call, so this sends all jobs and then awaits all acknowledgements.
    async fn enqueue_batch(&self, payloads: Vec<Vec<u8>>) -> Result<()> {
        try_join_all(payloads.into_iter().map(|payload| self.enqueue(payload))).await?;
        Ok(())
    }

    async fn work(&self, slots: usize, on_start: OnJobStart) -> Result<WorkerPool> {
        let done = Arc::new(AtomicU64::new(0));
        let mut tasks = JoinSet::new();
        for _ in 0..WORKERS {
            let context = connect(self.worker_port).await?;
            let consumer: PullConsumer = context.get_consumer_from_stream(CONSUMER, &self.name).await?;
            let jobs = consumer
                .stream()
                .max_messages_per_batch(slots / WORKERS)
                .messages()
                .await?;
            let (done, on_start) = (Arc::clone(&done), Arc::clone(&on_start));
            let confirmed = self.confirmed;
            tasks.spawn(async move {
                let (done, on_start) = (&done, &on_start);
                let each = |job: Message| async move {
                    on_start(&job.payload);
                    let acknowledged = if confirmed {
                        job.double_ack().await
                    } else {
                        job.ack().await
                    };
                    acknowledged.map_err(|error| anyhow!("acknowledging: {error}"))?;
                    done.fetch_add(1, Ordering::Relaxed);
                    Ok(())
                };
                jobs.map_err(anyhow::Error::from)
                    .try_for_each_concurrent(slots / WORKERS, each)
                    .await
            });
        }
        Ok(WorkerPool::counting(done, tasks))
    }

    async fn settled(&self) -> Result<()> {
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        let mut consumer: PullConsumer = self.context.get_consumer_from_stream(CONSUMER, &self.name).await?;
        loop {
            let info = consumer.info().await?;
            if info.num_pending == 0 && info.num_ack_pending == 0 {
                return Ok(());
            }
            if Instant::now() > deadline {
                bail!(
                    "{} jobs and {} acknowledgements are left",
                    info.num_pending,
                    info.num_ack_pending
                );
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    async fn remove(&self) -> Result<()> {
        self.context.delete_stream(&self.name).await?;
        Ok(())
    }
}
