//! `muster dev`: runs three nodes and a sample worker in one process, without configuration.

use std::fmt::Write as _;
use std::mem::ManuallyDrop;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::{join_all, select_all};
use muster_node::{EmbeddedWorker, HandlerError, HandlerRegistry, JobContext};
use muster_text::file::Readers;
use tokio::task::JoinSet;

use crate::metrics::Exporters;
use crate::probes::Readiness;
use crate::run::{JoinOptions, Running, RunningNode, start_node, stop_signal};
use crate::temporary::TemporaryDir;
use crate::{DevArgs, Error, ServerConfig, logs};

/// The maximum duration of a job of the sample kind `sleep` in `muster dev`.
const SLEEP_MAX: Duration = Duration::from_mins(10);
/// The name of the file from which the development cluster derives SQS credentials.
const SQS_SECRET_FILE: &str = "sqs-secret";

/// Runs `muster dev`: a three-node development cluster in this process, until SIGTERM or SIGINT. The nodes are still
/// running when this returns, so the process must exit immediately.
pub fn dev(args: DevArgs) -> Running {
    Box::pin(async { serve(args).await.map_err(Error::with_cause).map_err(with_port_advice) })
}

/// Adds the remedy for an address that is in use, because a development cluster has no configuration file.
fn with_port_advice(mut error: Error) -> Error {
    if let Error::Listen { reason, .. } = &mut error {
        reason.push_str(" (use --port to select other ports)");
    }
    error
}

async fn serve(args: DevArgs) -> Result<(), Error> {
    let started_at = Instant::now();
    // Suppress openraft's warnings, which only report nodes that start slightly later than the others.
    let logs = logs::start(args.log_format, "warn,openraft=error");
    let temporary;
    let dir = if let Some(dir) = &args.keep {
        dir.clone()
    } else {
        temporary = TemporaryDir::create("muster-dev-")?;
        temporary.path().to_owned()
    };
    let payloads = args.large_payloads.then(|| dir.join("payloads"));
    let innermost = payloads.as_ref().unwrap_or(&dir);
    std::fs::create_dir_all(innermost).map_err(|error| Error::Config {
        file: innermost.clone(),
        reason: format!("cannot be created: {error}"),
    })?;
    let file = dir.join("cluster.toml");
    std::fs::write(&file, config_text(args.port, payloads.as_deref())).map_err(|error| Error::Config {
        file: file.clone(),
        reason: format!("cannot be written: {error}"),
    })?;
    create_sqs_secret(&dir.join(SQS_SECRET_FILE))?;
    let mut config = ServerConfig::load(&file)?;
    config.open_files = Some(muster_net::files::raise_limit() / config.nodes.len() as u64);
    config.api.watch_origins.clone_from(&args.watch_origins);
    config.server.local_drain = Duration::ZERO;
    if args.insecure_public {
        expose(&mut config);
    }
    disable_sqs_if_ports_are_taken(&mut config);

    let (readiness, exporters) = (Readiness::default(), Exporters::default());
    // Install the metrics recorder before the nodes start, or their metrics would be discarded.
    if let Some(address) = config.nodes[0].metrics {
        crate::metrics::serve(
            config.nodes[0].id,
            address,
            &config,
            readiness.clone(),
            exporters.clone(),
        )?;
    }
    // Start the nodes concurrently, because a new cluster waits for all of its nodes.
    let mut starting = JoinSet::new();
    for node in config.nodes.clone() {
        let config = config.clone();
        let handlers = if node.id == 1 {
            samples()
        } else {
            HandlerRegistry::default()
        };
        starting.spawn(async move { start_node(&config, &node, JoinOptions::default(), handlers).await });
    }
    let mut stop = std::pin::pin!(stop_signal());
    // Dropping a node would write a final checkpoint, which the log makes unnecessary.
    let mut nodes = ManuallyDrop::new(Vec::new());
    while nodes.len() < config.nodes.len() {
        tokio::select! {
            started = starting.join_next() => match started {
                Some(Ok(node)) => nodes.push(node?),
                Some(Err(error)) => return Err(Error::Node { node: 0, reason: error.to_string() }),
                None => break,
            },
            _ = &mut stop => {
                logs.silence();
                return Ok(());
            }
        }
    }
    for node in nodes.iter() {
        exporters.add(node);
    }
    if let Some(first) = nodes.first() {
        readiness.started(first.node().raft());
    }
    muster_print::line(banner(
        &config,
        &dir.display().to_string(),
        args.keep.is_some(),
        started_at.elapsed(),
    ));

    let outcome = tokio::select! {
        _ = &mut stop => Ok(()),
        (error, ..) = select_all(nodes.iter().map(|node| Box::pin(node.failed()))) => Err(error),
    };
    readiness.stopping();
    logs.stopping();
    if outcome.is_ok() {
        // Only close the sessions, which hands their jobs back. No node remains that could take over the leadership or
        // the clients.
        join_all(nodes.iter().map(|node| node.node().shutdown())).await;
    } else {
        join_all(nodes.drain(..).map(RunningNode::abandon)).await;
    }
    logs.silence();
    outcome
}

/// Writes a random secret, unless an earlier run with `--keep` has done so.
fn create_sqs_secret(file: &Path) -> Result<(), Error> {
    if file.exists() {
        return Ok(());
    }
    let secret = format!("{:032x}\n", rand::random::<u128>());
    muster_text::file::write(file, &secret, Readers::Owner).map_err(|error| Error::Config {
        file: file.to_owned(),
        reason: format!("cannot be written: {error}"),
    })
}

/// Lets the cluster start without the SQS API if another program uses one of its ports.
fn disable_sqs_if_ports_are_taken(config: &mut ServerConfig) {
    let mut addresses = config.nodes.iter().filter_map(|node| node.sqs);
    if let Some(taken) = addresses.find(|address| std::net::TcpListener::bind(address).is_err()) {
        muster_print::remark(format_args!("The SQS API is disabled, because {taken} is in use."));
        for node in &mut config.nodes {
            node.sqs = None;
        }
    }
}

/// Binds the client, SQS and metrics ports on all interfaces, so that a container's ports can be published.
fn expose(config: &mut ServerConfig) {
    config.insecure = true;
    for node in &mut config.nodes {
        node.api_listen = Some((Ipv4Addr::UNSPECIFIED, node.api.port()).into());
        for address in node.metrics.iter_mut().chain(&mut node.sqs) {
            address.set_ip(Ipv4Addr::UNSPECIFIED.into());
        }
    }
    // Print the warning directly, because `RUST_LOG` could hide a log line.
    muster_print::remark(
        "WARNING: --insecure-public accepts clients on ALL network interfaces without TLS or keys. Anyone who can reach these ports, \
         and any web page that you open, can read, change and delete all jobs. Never use it in production.",
    );
}

fn config_text(port: u16, payloads: Option<&Path>) -> String {
    let mut text = format!("cluster = \"dev\"\n\n[sqs]\nsecret_file = \"{SQS_SECRET_FILE}\"\n");
    for id in 1..=3u16 {
        let [api, peer, metrics, sqs] = [0, 100, 200, 400].map(|offset| u32::from(port) + offset + u32::from(id) - 1);
        let _ = write!(
            text,
            "\n[[node]]\nid = {id}\napi = \"127.0.0.1:{api}\"\npeer = \"127.0.0.1:{peer}\"\n\
             metrics = \"127.0.0.1:{metrics}\"\nsqs = \"127.0.0.1:{sqs}\"\ndata = \"node-{id}\"\n"
        );
    }
    if let Some(dir) = payloads {
        let url = toml::Value::from(dir.display().to_string());
        let _ = write!(text, "\n[payloads]\nurl = {url}\n");
    }
    text
}

fn banner(config: &ServerConfig, dir: &str, kept: bool, took: Duration) -> String {
    let address = format!("http://{}", config.nodes[0].api);
    // The client commands use the default port without `--address`.
    let option = if config.nodes[0].api.port() == 7001 {
        String::new()
    } else {
        format!(" --address {address}")
    };
    let nodes: Vec<_> = config.nodes.iter().map(|node| node.api.to_string()).collect();
    let metrics = config.nodes[0]
        .metrics
        .map_or_default(|address| format!("http://{address}/metrics"));
    let sqs = config.nodes[0]
        .sqs
        .map(|address| format!("http://127.0.0.1:{}", address.port()));
    let sqs = sqs.as_deref().unwrap_or("disabled");
    format!(
        "Muster is running: three nodes in this process, ready in {:.1} s.

  dashboard {address}
  clients   {}
  SQS       {sqs}
  metrics   {metrics}
  data      {dir} ({})

A sample worker handles the kinds `echo` (returns its payload) and `sleep` (payload: milliseconds).
In another terminal, enqueue the first job and wait for its result:

  muster job enqueue echo --payload '{{\"hello\": \"world\"}}' --wait{option}

Then inspect the jobs and the cluster:

  muster job list{option}
  muster cluster status{option}

Press Ctrl-C to stop.",
        took.as_secs_f64(),
        nodes.join(", "),
        if kept { "kept" } else { "removed on exit" },
    )
}

fn samples() -> HandlerRegistry {
    HandlerRegistry::default().with(
        EmbeddedWorker::new("sample")
            .concurrency(16)
            .handle("echo", echo)
            .handle("sleep", sleep),
    )
}

async fn echo(job: JobContext) -> Result<Bytes, HandlerError> {
    let data = job.job.payload.data.clone();
    if data.len() > muster_core::ranges::RESULT_BYTES_MAX {
        return Err(HandlerError::fatal(
            "too_large",
            "the result exceeds the limit of 256 KiB",
        ));
    }
    Ok(data)
}

async fn sleep(job: JobContext) -> Result<Bytes, HandlerError> {
    let wanted = std::str::from_utf8(&job.job.payload.data)
        .ok()
        .and_then(|text| text.trim().parse().ok());
    let Some(millis) = wanted else {
        return Err(HandlerError::fatal(
            "bad_payload",
            "the payload must be a whole number of milliseconds",
        ));
    };
    tokio::select! {
        () = tokio::time::sleep(Duration::from_millis(millis).min(SLEEP_MAX)) => Ok(Bytes::new()),
        () = job.cancelled.cancelled() => Err(HandlerError::Cancelled),
    }
}
