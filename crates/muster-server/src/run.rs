//! `muster server`: starts the components in order, serves until a stop signal or a fatal error, and shuts down in
//! order.

use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use muster_net::ServerTls;
use muster_node::{HandlerRegistry, Node, NodeHub};
use muster_object_storage::{Backups, Payloads};
use muster_raft::{ApplySink, JoinToken, Raft, RaftOptions};
use muster_service::{ApiOptions, Exporter};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::{info, warn};

use crate::addresses::Binding;
use crate::probes::{Readiness, notify_started};
use crate::recording_sink::{RECORD_APPLIED, RecordingSink};
use crate::{Error, NodeConfig, ServerArgs, ServerConfig, certificates, logs, metrics, open, payloads};

/// Longest wait for open calls when the server stops.
const STOP_CALLS: Duration = Duration::from_secs(2);
/// Longest wait for the feature level of a new cluster.
const FIRST_LEVEL: Duration = Duration::from_secs(5);
/// Longest wait for a log that failed: the process must be gone within a second.
const ABANDON: Duration = Duration::from_millis(300);

/// Where a node serves administrators of its machine, in its data directory.
pub const ADMIN_SOCKET: &str = "admin.sock";

/// What a server does until it ends. Boxed in this crate, so that it is compiled here: an `async fn` is compiled with its
/// callers.
pub type Running = Pin<Box<dyn Future<Output = Result<(), Error>> + Send>>;

/// Runs one node of `cluster.toml` until SIGTERM or SIGINT.
pub fn server(args: ServerArgs) -> Running {
    Box::pin(async { serve(args).await.map_err(Error::with_cause) })
}

async fn serve(args: ServerArgs) -> Result<(), Error> {
    let invalid = |reason| Error::Config {
        file: args.config.clone(),
        reason,
    };
    let mut config = ServerConfig::load(&args.config)?;
    config.level_max = args.level_max;
    config.open_files = Some(muster_net::files::raise_limit());
    let node = config.node(args.node).map_err(invalid)?.clone();
    config.check_files().map_err(invalid)?;
    let entry = Entry {
        token: args.token()?,
        moved: args.moved,
    };
    let unusable = |source| Error::Backup { node: node.id, source };
    config.backup.check().map_err(unusable)?;
    let enrols = config.is_to_enrol(&node, entry.token.as_ref());
    if !enrols {
        config.certificates = config.read_certificates(&node)?;
    }
    let payloads = open_payloads(&config, node.id)?;
    if args.check {
        config.resolve_names(node.id).await.map_err(invalid)?;
        if let Some(payloads) = payloads {
            let unusable = |source| Error::Payloads { node: node.id, source };
            payloads.check().await.map_err(unusable)?;
        }
        muster_print::line(format_args!(
            "{} is valid; node {} would run with:\n{:#?}\n{:#?}\n{:#?}",
            args.config.display(),
            node.id,
            config,
            config.memory(),
            config.files()
        ));
        return Ok(());
    }
    let logs = logs::start(args.log_format, "info,openraft=error");
    let mut stop = std::pin::pin!(stop_signal());
    tokio::spawn(config.clone().report_unresolved_names(node.id));
    if let Some(token) = entry.token.as_ref().filter(|_| enrols) {
        notify_started();
        tokio::select! {
            enrolled = certificates::enrol(&config, &node, token) => enrolled?,
            signal = &mut stop => {
                info!(node = node.id, signal, "stopped before this node obtained a certificate");
                return Ok(());
            }
        }
        config.certificates = config.read_certificates(&node)?;
    }
    let (readiness, exporters) = (Readiness::default(), metrics::Exporters::default());
    if let Some(address) = node.metrics {
        metrics::serve(node.id, address, &config, readiness.clone(), exporters.clone())?;
    }
    if let Some(tls) = config.certificates.clone() {
        tokio::spawn(tls.keep());
    }
    // A node waits for its peers while it starts; a signal ends that as well.
    let running = tokio::select! {
        running = start_node(&config, &node, entry, HandlerRegistry::default()) => running?,
        signal = &mut stop => {
            info!(node = node.id, signal, "stopped before the cluster was formed");
            return Ok(());
        }
    };
    exporters.add(&running);
    readiness.started(running.node().raft());
    tokio::select! {
        signal = &mut stop => {
            info!(node = node.id, signal, "stopping");
            readiness.stopping();
            logs.stopping();
            running.stop().await;
            Ok(())
        }
        error = running.failed() => {
            running.abandon().await;
            Err(error)
        }
        () = certificates::keep_renewed(&config, &node, running.node().raft()) => Ok(()),
    }
}

/// How clients are spoken to.
fn client_tls(config: &ServerConfig) -> Option<ServerTls> {
    let tls = config.certificates.clone()?;
    Some(Arc::new(move || tls.api()))
}

/// How a node comes to its cluster.
#[derive(Clone, Debug, Default)]
pub struct Entry {
    /// With which it joins a cluster that is there.
    pub token: Option<JoinToken>,
    /// It starts although the cluster knows it at another address.
    pub moved: bool,
}

/// A node that serves.
pub struct RunningNode {
    id: u64,
    node: Node,
    stop_api: watch::Sender<bool>,
    api: JoinHandle<Result<(), tonic::transport::Error>>,
    pub(crate) exporter: Exporter,
}

/// Starts a node: listeners first, so that a port in use is known before anything is touched, then store, log, actors,
/// public interface. Returns when it takes part in the cluster.
pub async fn start_node(
    config: &ServerConfig,
    node: &NodeConfig,
    entry: Entry,
    handlers: HandlerRegistry,
) -> Result<RunningNode, Error> {
    let api = listen(node.id, node.api_binding())?;
    let peer = listen(node.id, node.peer_binding())?;
    notify_started();
    start_on(config, node, entry, handlers, api, peer).await
}

/// Starts a node on listeners that are already bound to its addresses.
pub(crate) async fn start_on(
    config: &ServerConfig,
    node: &NodeConfig,
    entry: Entry,
    handlers: HandlerRegistry,
    api: TcpListener,
    peer: TcpListener,
) -> Result<RunningNode, Error> {
    let (raft_options, files) = (config.raft_options(node.id), config.files());
    let store = open::open(node, config.store_options(node), &raft_options).await?;
    let is_founder = store.identity().is_none() && entry.token.is_none();
    // The pods of a StatefulSet share their environment, so a member may see the token of a node that is joining.
    let join = entry
        .token
        .filter(|token| token.node == node.id || store.identity().is_none());
    let level = raft_options.level_max;
    let memory = config.memory();
    ::metrics::gauge!("muster_memory_limit_bytes").set(memory.limit as f64);
    info!(
        node = node.id, api = %node.api, peer = %node.peer, data = %node.data.display(),
        memory_limit = memory.limit, for_live_jobs = memory.jobs, "starting"
    );
    info!(
        node = node.id,
        limit = files.limit,
        for_databases = files.databases,
        for_other_nodes = files.peers,
        for_clients = files.clients,
        "limits on open files and connections"
    );
    let payloads = open_payloads(config, node.id)?;
    let hub = NodeHub::new();
    if let Some(payloads) = &payloads {
        hub.fetch_payloads_from(payloads::source(payloads.clone()));
    }
    let raft_options = RaftOptions {
        join,
        moved: entry.moved,
        ..raft_options
    };
    let raft = Raft::start(raft_options, store, sink(&hub, node.id)?, peer)
        .await
        .map_err(|source| Error::Raft { node: node.id, source })?;
    let options = config.node_options(node.id);
    let failed = |reason: String| Error::Node { node: node.id, reason };
    let backups = Backups::start(config.backup.clone(), raft.clone())
        .map_err(|source| Error::Backup { node: node.id, source })?;
    let running = Node::start(options, raft, hub, handlers)
        .await
        .map_err(|error| failed(error.to_string()))?;
    if is_founder {
        until_level(running.raft(), level).await;
    }

    let api = tokio::net::TcpListener::from_std(api).map_err(|error| failed(error.to_string()))?;
    let (stop_api, stopped) = watch::channel(false);
    let options = ApiOptions {
        // A test server needs no keys, and its temporary directory may be too long for a socket's path.
        socket: config.test_hooks.is_none().then(|| node.data.join(ADMIN_SOCKET)),
        payloads,
        ..config.api_options()
    };
    let (api, exporter) = muster_api::serve(running.clone(), backups, options, api, client_tls(config), stopped)
        .map_err(|error| failed(error.to_string()))?;
    info!(node = node.id, api = %node.api, "serving");
    Ok(RunningNode {
        id: node.id,
        node: running,
        stop_api,
        api,
        exporter,
    })
}

/// A new cluster gets its feature level a moment after its first leader. Until then it would refuse newer features and treat jobs
/// by older rules, so the first callers wait for it at the listener.
async fn until_level(raft: &Raft, level: u32) {
    let mut applied = raft.applied();
    let reached = async { while raft.read(muster_core::Core::level) < level && applied.changed().await.is_ok() {} };
    // Another member may understand less.
    let _lower = tokio::time::timeout(FIRST_LEVEL, reached).await;
}

/// The place for large payloads, if there is one.
fn open_payloads(config: &ServerConfig, node: u64) -> Result<Option<Payloads>, Error> {
    Payloads::open(&config.payloads).map_err(|source| Error::Payloads { node, source })
}

/// What hears of applied entries: the hub, and a record of them for tests if the environment asks for one.
fn sink(hub: &Arc<NodeHub>, node: u64) -> Result<Arc<dyn ApplySink>, Error> {
    let Some(dir) = std::env::var_os(RECORD_APPLIED) else {
        return Ok(hub.clone());
    };
    let witness = RecordingSink::begin(hub.clone(), Path::new(&dir), node).map_err(|error| Error::Node {
        node,
        reason: format!("{RECORD_APPLIED}: {}: {error}", Path::new(&dir).display()),
    })?;
    warn!(
        node, dir = %Path::new(&dir).display(),
        "recording every applied entry; this is slow and intended only for tests"
    );
    Ok(Arc::new(witness))
}

impl RunningNode {
    /// The node.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Waits until the node cannot go on, and says why.
    pub async fn failed(&self) -> Error {
        tokio::select! {
            source = self.node.raft().fatal() => Error::Raft { node: self.id, source },
            reason = self.node.failed() => Error::Node { node: self.id, reason },
        }
    }

    /// Ends a node that cannot go on: connections break, nothing is saved, since nothing may be written any more. The next
    /// start finds out what is on disk. The process is to end now: its databases are not closed.
    pub async fn abandon(self) {
        self.api.abort();
        if tokio::time::timeout(ABANDON, self.node.raft().abandon()).await.is_err() {
            warn!(
                node = self.id,
                "the log did not shut down within {ABANDON:?}; exiting without waiting for it"
            );
        }
        // After a failure RocksDB's background jobs pause for a second, and closing a database waits for them.
        std::mem::forget(self.node);
    }

    /// Stops in order: sessions and actors, the lead, the public interface, the log, the store. Bounded in time.
    pub async fn stop(mut self) {
        self.node.shutdown().await;
        self.node.raft().leave_lead().await;
        self.stop_api.send_replace(true);
        if tokio::time::timeout(STOP_CALLS, &mut self.api).await.is_err() {
            warn!(
                node = self.id,
                "in-flight calls did not finish within {STOP_CALLS:?}; closing them"
            );
            self.api.abort();
        }
        self.node.raft().shutdown().await;
        info!(node = self.id, "stopped");
    }
}

/// Binds a listener. The error names the configuration key.
pub(crate) fn listen(node: u64, Binding { key, address }: Binding) -> Result<TcpListener, Error> {
    let listener = TcpListener::bind(address).and_then(|listener| {
        listener.set_nonblocking(true)?;
        Ok(listener)
    });
    listener.map_err(|error| Error::Listen {
        node,
        key,
        address: address.to_string(),
        reason: listen_reason(&error, key),
    })
}

fn listen_reason(error: &std::io::Error, key: &str) -> String {
    match error.kind() {
        ErrorKind::AddrInUse => {
            format!(
                "the address is in use; stop the process that uses it (is this node already running?), or change {key}"
            )
        }
        ErrorKind::AddrNotAvailable if matches!(key, "api" | "peer") => format!(
            "this machine does not have that address; correct {key}, or set {key}_listen if the address belongs to a NAT, a load \
             balancer or a container's host"
        ),
        _ => error.to_string(),
    }
}

/// The name of the signal that asked this process to stop.
pub(crate) async fn stop_signal() -> &'static str {
    use tokio::signal::unix::{SignalKind, signal};
    let Ok(mut terminate) = signal(SignalKind::terminate()) else {
        let _ = tokio::signal::ctrl_c().await;
        return "SIGINT";
    };
    tokio::select! {
        _ = terminate.recv() => "SIGTERM",
        _ = tokio::signal::ctrl_c() => "SIGINT",
    }
}
