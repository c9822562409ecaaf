//! RabbitMQ: a quorum queue on three nodes, publisher confirms, consumers with a prefetch.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use anyhow::{Context, Result, bail};
use async_trait::async_trait;
use futures::StreamExt;
use futures::future::try_join_all;
use lapin::options::{
    BasicAckOptions, BasicConsumeOptions, BasicPublishOptions, BasicQosOptions, ConfirmSelectOptions,
    QueueDeclareOptions, QueueDeleteOptions,
};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Confirmation, Connection, ConnectionProperties};
use muster_bench::free_ports;
use tokio::task::JoinSet;

use super::{Queue, System};
use crate::args::{Args, WORKERS};
use crate::crew::{OnJobStart, WorkerPool};
use crate::servers::{Servers, command};

const NODES: usize = 3;
/// The number of producer channels. The server runs each channel in its own Erlang process.
const CHANNELS: usize = 8;
/// The AMQP delivery mode for messages that are stored on disk. Quorum queues silently use this mode regardless of the
/// requested one.
const PERSISTENT: u8 = 2;

pub struct RabbitMq {
    servers: Servers,
    version: String,
    uri: String,
}

impl RabbitMq {
    pub async fn start(args: &Args) -> Result<Self> {
        let home = install_dir(&args.packages)?;
        let name = home.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let version = name.trim_start_matches("rabbitmq_server-").to_owned();
        let mut servers = Servers::new(args)?;
        let ports = free_ports(2 * NODES + 1)?;
        let (epmd, ports) = ports.split_first().context("no ports")?;
        write_config(servers.path())?;
        // Start Erlang's port mapper explicitly. Otherwise the first node would start it as a daemon that outlives the
        // benchmark.
        let mut mapper = command(&args.packages.join("usr/bin/epmd"), &args.packages, servers.path());
        mapper.args(["-port", &epmd.to_string(), "-address", "127.0.0.1"]);
        servers.start("epmd", &mut mapper)?;
        servers.until_listening(*epmd).await?;
        for (id, pair) in (1..).zip(ports.as_chunks::<2>().0) {
            let mut node = node(&home, args, &servers, id, pair, *epmd)?;
            servers.start(&format!("node-{id}"), &mut node)?;
            // Nodes that start simultaneously take much longer to find each other. A starting node also checks that
            // its port is free on all interfaces, so the proxy must start later.
            servers.until_listening(pair[0]).await?;
            if args.peer_delay > 0 {
                servers.network.forward(pair[1], (interface(args), pair[1]).into())?;
            }
        }
        let uri = format!("amqp://guest:guest@127.0.0.1:{}/%2f", ports[0]);
        Ok(Self { servers, version, uri })
    }
}

/// Returns the address on which the nodes listen for each other. They always connect to 127.0.0.1 and the port that the port
/// mapper reports, so a proxy needs that address.
fn interface(args: &Args) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 0, if args.peer_delay > 0 { 2 } else { 1 })
}

/// Returns the server's installation directory.
fn install_dir(packages: &Path) -> Result<PathBuf> {
    let lib = packages.join("usr/lib/rabbitmq/lib");
    let entries = fs::read_dir(&lib).with_context(|| format!("reading {}", lib.display()))?;
    let mut paths = entries.flatten().map(|entry| entry.path());
    paths
        .find(|path| path.join("sbin/rabbitmq-server").exists())
        .with_context(|| format!("no RabbitMQ in {}", lib.display()))
}

fn write_config(dir: &Path) -> Result<()> {
    let mut config = "cluster_formation.peer_discovery_backend = classic_config\nlog.file.level = warning\n".to_owned();
    for id in 1..=NODES {
        config.push_str(&format!(
            "cluster_formation.classic_config.nodes.{id} = peer{id}@localhost\n"
        ));
    }
    fs::write(dir.join("rabbitmq.conf"), config).context("writing rabbitmq.conf")?;
    let cookie = dir.join(".erlang.cookie");
    fs::write(&cookie, "bench").context("writing a cookie")?;
    fs::set_permissions(&cookie, fs::Permissions::from_mode(0o400)).context("protecting the cookie")
}

fn node(home: &Path, args: &Args, servers: &Servers, id: usize, ports: &[u16], epmd: u16) -> Result<Command> {
    let data = servers.make_dir(&format!("node-{id}"))?;
    let file = |name: &str| servers.path().join(name);
    let mut node = command(&home.join("sbin/rabbitmq-server"), &args.packages, servers.path());
    node.arg("-noinput")
        // Makes the script `exec` the node instead of spawning it, so that the child's process id is the node's.
        .env("RABBITMQ_ALLOW_INPUT", "1")
        .env("RABBITMQ_NODENAME", format!("peer{id}@localhost"))
        .env("RABBITMQ_NODE_IP_ADDRESS", "127.0.0.1")
        .env("RABBITMQ_NODE_PORT", ports[0].to_string())
        .env("RABBITMQ_DIST_PORT", ports[1].to_string())
        .env(
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS",
            format!(
                "-kernel inet_dist_use_interface {{{}}}",
                interface(args).to_string().replace('.', ",")
            ),
        )
        .env("ERL_EPMD_PORT", epmd.to_string())
        .env("ERL_EPMD_ADDRESS", "127.0.0.1")
        .env("RABBITMQ_CONFIG_FILE", file("rabbitmq.conf"))
        // Ignore the settings of both the package and the machine.
        .env("RABBITMQ_CONF_ENV_FILE", file("none"))
        .env("RABBITMQ_ENABLED_PLUGINS_FILE", file("none"))
        .env("RABBITMQ_MNESIA_BASE", &data)
        .env("RABBITMQ_LOG_BASE", &data);
    Ok(node)
}

#[async_trait]
impl System for RabbitMq {
    fn version(&self) -> String {
        self.version.clone()
    }

    fn pids(&self) -> Vec<u32> {
        self.servers.pids("node-")
    }

    fn path(&self) -> &Path {
        self.servers.path()
    }

    /// Declares a quorum queue. Its leader is the node that declares it, to which producers and workers also connect.
    async fn queue(&self, name: &str) -> Result<Arc<dyn Queue>> {
        let connection = connect(&self.uri).await?;
        let channels = try_join_all((0..CHANNELS).map(|_| connection.create_channel())).await?;
        for channel in &channels {
            channel.confirm_select(ConfirmSelectOptions::default()).await?;
        }
        let mut arguments = FieldTable::default();
        arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
        arguments.insert("x-quorum-initial-group-size".into(), AMQPValue::LongInt(NODES as i32));
        let options = QueueDeclareOptions {
            durable: true,
            ..Default::default()
        };
        channels[0].queue_declare(name.into(), options, arguments).await?;
        Ok(Arc::new(RabbitMqQueue {
            uri: self.uri.clone(),
            name: name.to_owned(),
            channels,
            next: AtomicUsize::new(0),
            _connection: connection,
        }))
    }
}

async fn connect(uri: &str) -> Result<Connection> {
    let connection = Connection::connect(uri, ConnectionProperties::default()).await;
    connection.context("connecting to RabbitMQ")
}

struct RabbitMqQueue {
    uri: String,
    name: String,
    channels: Vec<Channel>,
    next: AtomicUsize,
    _connection: Connection,
}

#[async_trait]
impl Queue for RabbitMqQueue {
    async fn enqueue(&self, payload: Vec<u8>) -> Result<()> {
        let channel = &self.channels[self.next.fetch_add(1, Ordering::Relaxed) % CHANNELS];
        let properties = BasicProperties::default().with_delivery_mode(PERSISTENT);
        let sent = channel
            .basic_publish(
                "".into(),
                self.name.as_str().into(),
                BasicPublishOptions::default(),
                &payload,
                properties,
            )
            .await?;
        match sent.await? {
            Confirmation::Ack(_) => Ok(()),
            other => bail!("not confirmed: {other:?}"),
        }
    }

    /// RabbitMQ has no batch call, so this sends all jobs and then awaits all confirmations.
    async fn enqueue_batch(&self, payloads: Vec<Vec<u8>>) -> Result<()> {
        try_join_all(payloads.into_iter().map(|payload| self.enqueue(payload))).await?;
        Ok(())
    }

    /// Starts the workers. The server does not confirm acknowledgements, so a job counts as done when its
    /// acknowledgement is sent.
    async fn work(&self, slots: usize, on_start: OnJobStart) -> Result<WorkerPool> {
        let done = Arc::new(AtomicU64::new(0));
        let mut tasks = JoinSet::new();
        for worker in 0..WORKERS {
            let connection = connect(&self.uri).await?;
            let channel = connection.create_channel().await?;
            channel
                .basic_qos((slots / WORKERS) as u16, BasicQosOptions::default())
                .await?;
            let tag = format!("worker-{worker}");
            let mut consumer = channel
                .basic_consume(
                    self.name.as_str().into(),
                    tag.into(),
                    BasicConsumeOptions::default(),
                    FieldTable::default(),
                )
                .await?;
            let (done, on_start) = (Arc::clone(&done), Arc::clone(&on_start));
            tasks.spawn(async move {
                let _connection = connection;
                while let Some(delivery) = consumer.next().await {
                    let delivery = delivery?;
                    on_start(&delivery.data);
                    delivery.ack(BasicAckOptions::default()).await?;
                    done.fetch_add(1, Ordering::Relaxed);
                }
                Ok(())
            });
        }
        Ok(WorkerPool::counting(done, tasks))
    }

    async fn remove(&self) -> Result<()> {
        let channel = &self.channels[0];
        channel
            .queue_delete(self.name.as_str().into(), QueueDeleteOptions::default())
            .await?;
        Ok(())
    }
}
