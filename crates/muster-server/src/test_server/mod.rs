//! `muster test-server`: a temporary three-node cluster whose clock and faults are controlled by a test.
//!
//! The controls are served on a port of their own ([`control`]) and act through [`TestHooks`]. No other command opens
//! that port or sets the hooks, so a production node has no test controls.

mod cluster;
mod control;
mod error;
mod faults;
mod settle;

use std::fmt::Write as _;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::process::parent_id;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use futures::future::{select_all, try_join_all};
use muster_core::Timestamp;
use muster_node::HandlerRegistry;
use muster_raft::{ManualClock, TestHooks};
use muster_service::AlertTrigger;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use self::cluster::Cluster;
use self::faults::Faults;
use crate::addresses::Binding;
use crate::run::{JoinOptions, Running, RunningNode, listen, start_on};
use crate::temporary::TemporaryDir;
use crate::{Error, LogFormat, ServerConfig, logs};

const NODES: u64 = 3;
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// How often the test server checks whether its parent process has exited.
const PARENT_POLL: Duration = Duration::from_millis(100);

/// The arguments of `muster test-server`.
#[derive(Args, Clone, Debug)]
pub struct TestServerArgs {
    /// Initial time of the cluster's clock, such as 2030-01-01T00:00:00Z (default: the current time)
    #[arg(long, value_name = "TIME", value_parser = control::parse_time)]
    pub start_time: Option<Timestamp>,
    /// Seed of the jitter in retry backoff
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub seed: u64,
    /// Origin of web pages that may use watch tokens, such as http://localhost:3000. Can be repeated
    #[arg(long = "watch-origin", value_name = "ORIGIN", value_parser = crate::args::parse_origin)]
    pub watch_origins: Vec<String>,
    /// Format of the log on standard error. RUST_LOG sets the log level (default: error)
    #[arg(long, value_enum, default_value = "text")]
    pub log_format: LogFormat,
}

/// Runs a test server until it receives a stop signal or its parent process exits, and then removes its data. The nodes
/// are still running when this returns, so the process must exit immediately.
pub fn test_server(args: TestServerArgs) -> Running {
    Box::pin(async move {
        let parent = parent_id();
        logs::start(args.log_format, "error,openraft=off");
        // Registered first, so that a signal during startup does not leave the directory behind.
        let signals = [SignalKind::terminate(), SignalKind::interrupt(), SignalKind::hangup()].map(signal);
        let mut signals: Vec<_> = signals.into_iter().collect::<Result<_, _>>().map_err(failed)?;
        let dir = TemporaryDir::create("muster-test-")?;
        let stop = async {
            tokio::select! {
                _ = select_all(signals.iter_mut().map(|signal| Box::pin(signal.recv()))) => {}
                () = parent_exit(parent) => {}
            }
        };
        serve(&args, dir.path(), stop).await.map_err(Error::with_cause)
    })
}

async fn serve(args: &TestServerArgs, dir: &Path, stop: impl Future<Output = ()>) -> Result<(), Error> {
    let real_time = || jiff::Timestamp::now().as_millisecond().cast_unsigned();
    let clock = ManualClock::new(args.start_time.unwrap_or_else(real_time));
    let faults = Arc::new(Faults::default());
    let hooks = TestHooks {
        clock: clock.clone(),
        jitter_seed: args.seed,
        interceptor: faults.clone(),
    };
    let listener = free_port(0, "control")?;
    let control = format!("http://{}", listener.local_addr().map_err(failed)?);
    let alerts = AlertTrigger::default();
    let started = tokio::time::timeout(START_TIMEOUT, start_nodes(args, dir, hooks, alerts.clone())).await;
    let (config, nodes) =
        started.map_err(|_| failed(format!("the cluster did not start within {START_TIMEOUT:?}")))??;
    // Dropping a node would write a final checkpoint into the removed directory.
    let nodes = &*nodes.leak();
    let cluster = Cluster::new(
        nodes.iter().map(|node| node.node().clone()).collect(),
        clock,
        faults,
        alerts,
    );

    let addresses: Vec<_> = config.nodes.iter().map(|node| format!("http://{}", node.api)).collect();
    muster_print::line(json!({
        "address": addresses[0],
        "addresses": addresses,
        "control": control,
        "pid": std::process::id(),
        "data": dir.to_string_lossy(),
        "now": control::format_time(cluster.now()),
    }));
    if muster_print::reader_is_gone() {
        // The parent exited before this process could read its id.
        return Ok(());
    }
    tokio::select! {
        () = stop => Ok(()),
        (error, ..) = select_all(nodes.iter().map(|node| Box::pin(node.failed()))) => Err(error),
        served = control::serve(listener, cluster) => served.map_err(failed),
    }
}

async fn start_nodes(
    args: &TestServerArgs,
    dir: &Path,
    hooks: TestHooks,
    alerts: AlertTrigger,
) -> Result<(ServerConfig, Vec<RunningNode>), Error> {
    // A test machine is often overloaded or short of disk space, and neither should reject a job.
    let mut text = "cluster = \"test\"\n[raft]\nlag_max = \"1m\"\n[store]\ndisk_reserve = \"0B\"\n".to_owned();
    let mut listeners = Vec::new();
    for id in 1..=NODES {
        let (api, peer) = (free_port(id, "api")?, free_port(id, "peer")?);
        let _ = write!(
            text,
            "[[node]]\nid = {id}\napi = \"{}\"\npeer = \"{}\"\ndata = \"node-{id}\"\n",
            api.local_addr().map_err(failed)?,
            peer.local_addr().map_err(failed)?,
        );
        listeners.push((api, peer));
    }
    let mut config = ServerConfig::parse(&text).map_err(failed)?;
    for node in &mut config.nodes {
        node.data = dir.join(&node.data);
    }
    config.open_files = Some(muster_net::files::raise_limit() / NODES);
    config.api.watch_origins.clone_from(&args.watch_origins);
    config.api.alert_trigger = Some(alerts);
    config.test_hooks = Some(hooks);
    let starting = config.nodes.iter().zip(listeners).map(|(node, (api, peer))| {
        let (config, node) = (config.clone(), node.clone());
        let handlers = HandlerRegistry::default();
        let task =
            tokio::spawn(async move { start_on(&config, &node, JoinOptions::default(), handlers, api, peer).await });
        async { task.await.map_err(failed)? }
    });
    let nodes = try_join_all(starting).await?;
    Ok((config, nodes))
}

fn free_port(node: u64, key: &'static str) -> Result<TcpListener, Error> {
    let address = (Ipv4Addr::LOCALHOST, 0).into();
    listen(node, Binding { key, address })
}

/// Completes when this process has been reparented. Unlike `PR_SET_PDEATHSIG`, polling is portable and ignores the exit of
/// the thread that spawned the process.
async fn parent_exit(parent: u32) {
    while parent_id() == parent {
        tokio::time::sleep(PARENT_POLL).await;
    }
}

fn failed(reason: impl ToString) -> Error {
    Error::TestServer(reason.to_string())
}
