//! `muster server`: starts the components in order, serves until a stop signal or a fatal error, and shuts down in
//! order.

use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, Once};
use std::time::Duration;

use muster_api::Listeners;
use muster_net::ServerTls;
use muster_node::{HandlerRegistry, Node, NodeHub};
use muster_object_storage::{Backups, Payloads};
use muster_raft::{ApplySink, JoinToken, Raft, RaftOptions};
use muster_service::{ApiOptions, Exporter};
use muster_store::Store;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::{info, warn};

use crate::addresses::Binding;
use crate::probes::{Readiness, notify_started};
use crate::recording_sink::{RECORD_APPLIED, RecordingSink};
use crate::{Error, NodeConfig, ServerArgs, ServerConfig, certificates, logs, memory, metrics, open, payloads};

/// The maximum time to wait for in-flight calls during shutdown.
const SHUTDOWN_CALLS_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum time that a node of a new cluster delays serving clients until the cluster has activated its initial
/// feature level.
const FEATURE_LEVEL_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum time to wait for Raft to shut down after a fatal error. The process must exit within a second.
const ABANDON_TIMEOUT: Duration = Duration::from_millis(300);

/// The name of the socket in the data directory on which a node serves local administrators.
pub const ADMIN_SOCKET: &str = "admin.sock";

/// The future of a running server. It is boxed in this crate so that it is compiled here: an `async fn` is compiled
/// with its callers.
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
    let join_options = JoinOptions {
        token: args.token()?,
        moved: args.moved,
    };
    let unusable = |source| Error::Backup { node: node.id, source };
    let is_read_only = muster_store::offline::cluster_of(&node.data).is_some_and(muster_raft::is_read_only);
    if !is_read_only {
        config.backup.check().map_err(unusable)?;
    }
    let enrols = config.needs_enrolment(&node, join_options.token.as_ref());
    if !enrols {
        config.certificates = config.read_certificates(&node)?;
    }
    let payloads = open_payloads(&config, node.id)?;
    if args.check {
        config.resolve_names(node.id).await.map_err(invalid)?;
        // The check writes a test object.
        if let Some(payloads) = payloads.filter(|_| !is_read_only) {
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
        if let Some(warning) = memory_warning(&config) {
            muster_print::remark(format_args!("warning: {warning}"));
        }
        return Ok(());
    }
    let logs = logs::start(args.log_format, "info,openraft=error");
    if let Some(warning) = memory_warning(&config) {
        warn!("{warning}");
    }
    let mut stop = std::pin::pin!(stop_signal());
    tokio::spawn(config.clone().report_unresolved_names(node.id));
    if let Some(token) = join_options.token.as_ref().filter(|_| enrols) {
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
        tokio::spawn(tls.watch_files());
    }
    // A starting node waits for its peers, so a stop signal must also interrupt the startup.
    let running = tokio::select! {
        running = start_node(&config, &node, join_options, HandlerRegistry::default()) => running?,
        signal = &mut stop => {
            info!(node = node.id, signal, "stopped before the cluster was formed");
            // The databases are still open, and exit handlers would destroy mutexes that RocksDB's threads use.
            signal_hook::low_level::exit(0)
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

/// Returns a warning if `memory_limit` may not suit this machine.
fn memory_warning(config: &ServerConfig) -> Option<String> {
    let plan = config.memory();
    match memory::machine_memory() {
        Some(machine) => plan.warning(machine),
        None => config.raft.memory_limit.is_none().then(|| {
            format!(
                "the size of this machine's memory is unknown, so a limit of {} MiB applies; set memory_limit in [raft]",
                plan.limit >> 20
            )
        }),
    }
}

/// Returns the TLS configuration for client connections, if TLS is enabled.
fn client_tls(config: &ServerConfig) -> Option<ServerTls> {
    let tls = config.certificates.clone()?;
    Some(Arc::new(move || tls.api()))
}

/// The options that determine how a node enters its cluster.
#[derive(Clone, Debug, Default)]
pub struct JoinOptions {
    /// The token with which the node joins an existing cluster.
    pub token: Option<JoinToken>,
    /// Whether the node starts even though the cluster has recorded a different address for it.
    pub moved: bool,
}

/// A node that has started and is serving requests.
pub struct RunningNode {
    id: u64,
    node: Node,
    backups: Option<Backups>,
    stop_api: watch::Sender<bool>,
    api: JoinHandle<Result<(), tonic::transport::Error>>,
    pub(crate) exporter: Exporter,
}

/// Starts a node and returns once it participates in the cluster. The listeners are bound first, so that a port
/// conflict is detected before any data is touched. The store, the log, the actors and the public API follow in that
/// order.
pub async fn start_node(
    config: &ServerConfig,
    node: &NodeConfig,
    join_options: JoinOptions,
    handlers: HandlerRegistry,
) -> Result<RunningNode, Error> {
    let api = listen(node.id, node.api_binding())?;
    let peer = listen(node.id, node.peer_binding())?;
    notify_started();
    warn_if_syncs_are_not_durable();
    start_on(config, node, join_options, handlers, api, peer).await
}

/// On macOS, `fsync` does not flush the drive's cache, and the `rocksdb` crate does not enable `F_FULLFSYNC`.
fn warn_if_syncs_are_not_durable() {
    static ONCE: Once = Once::new();
    if cfg!(target_os = "macos") {
        ONCE.call_once(|| warn!("on macOS, the log is not safe against power failures; use Linux in production"));
    }
}

/// Leaks a store that fails while its node starts, for the same reason as [`RunningNode::abandon`].
struct KeepOpenIfFailed(Store);

impl Drop for KeepOpenIfFailed {
    fn drop(&mut self) {
        if self.0.has_failed() {
            std::mem::forget(self.0.clone());
        }
    }
}

/// Starts a node on listeners that are already bound to its `api` and `peer` addresses.
pub(crate) async fn start_on(
    config: &ServerConfig,
    node: &NodeConfig,
    join_options: JoinOptions,
    handlers: HandlerRegistry,
    api: TcpListener,
    peer: TcpListener,
) -> Result<RunningNode, Error> {
    let failed = |reason: String| Error::Node { node: node.id, reason };
    let sqs = node.sqs_binding().map(|binding| listen(node.id, binding)).transpose()?;
    let sqs_secret = config.sqs_secret().map_err(failed)?;
    let (raft_options, files) = (config.raft_options(node.id), config.files());
    let store = open::open(node, config.store_options(node), &raft_options).await?;
    let _keep_open = KeepOpenIfFailed(store.clone());
    let is_founder = store.identity().is_none() && join_options.token.is_none();
    // The pods of a StatefulSet share their environment, so a member may see the token of a node that is joining.
    let join = join_options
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
        moved: join_options.moved,
        ..raft_options
    };
    let raft = Raft::start(raft_options, store, sink(&hub, node.id)?, peer)
        .await
        .map_err(|source| Error::Raft { node: node.id, source })?;
    let mut options = config.node_options(node.id);
    options.is_read_only = raft.is_read_only();
    if options.is_read_only {
        warn!(
            node = node.id,
            "this cluster is a read-only copy; it runs no jobs and accepts no changes"
        );
    }
    let backups = Backups::start(config.backup.clone(), raft.clone())
        .map_err(|source| Error::Backup { node: node.id, source })?;
    let running = Node::start(options, raft, hub, handlers)
        .await
        .map_err(|error| failed(error.to_string()))?;
    if is_founder {
        wait_for_feature_level(running.raft(), level).await;
    }

    let register = |listener| tokio::net::TcpListener::from_std(listener).map_err(|error| failed(error.to_string()));
    let listeners = Listeners {
        api: register(api)?,
        sqs: sqs
            .map(register)
            .transpose()?
            .map(|listener| (listener, config.sqs.clone())),
    };
    let (stop_api, stopped) = watch::channel(false);
    let options = ApiOptions {
        // A test server needs no keys, and its temporary directory may be too long for a socket's path.
        socket: config.test_hooks.is_none().then(|| node.data.join(ADMIN_SOCKET)),
        payloads,
        sqs_secret,
        ..config.api_options()
    };
    let (api, exporter) = muster_api::serve(
        running.clone(),
        backups.clone(),
        options,
        listeners,
        client_tls(config),
        stopped,
    )
    .map_err(|error| failed(error.to_string()))?;
    info!(node = node.id, api = %node.api, "serving");
    Ok(RunningNode {
        id: node.id,
        node: running,
        backups,
        stop_api,
        api,
        exporter,
    })
}

/// Waits until a new cluster has reached its feature level, which happens shortly after the first election. Until then,
/// the cluster would reject newer features and apply older rules to jobs, so the first callers wait in the listener's
/// backlog.
async fn wait_for_feature_level(raft: &Raft, level: u32) {
    let mut applied = raft.applied();
    let reached = async { while raft.read(muster_core::Core::level) < level && applied.changed().await.is_ok() {} };
    // The wait can time out if another member supports only a lower level.
    let _lower = tokio::time::timeout(FEATURE_LEVEL_TIMEOUT, reached).await;
}

/// Opens the store for large payloads, if one is configured.
fn open_payloads(config: &ServerConfig, node: u64) -> Result<Option<Payloads>, Error> {
    Payloads::open(&config.payloads).map_err(|source| Error::Payloads { node, source })
}

/// Returns the receiver of applied log entries: the node's event hub, wrapped in a recorder for tests if the
/// environment requests one.
fn sink(hub: &Arc<NodeHub>, node: u64) -> Result<Arc<dyn ApplySink>, Error> {
    let Some(dir) = std::env::var_os(RECORD_APPLIED) else {
        return Ok(hub.clone());
    };
    let recording = RecordingSink::create(hub.clone(), Path::new(&dir), node).map_err(|error| Error::Node {
        node,
        reason: format!("{RECORD_APPLIED}: {}: {error}", Path::new(&dir).display()),
    })?;
    warn!(
        node, dir = %Path::new(&dir).display(),
        "recording every applied entry; this is slow and intended only for tests"
    );
    Ok(Arc::new(recording))
}

impl RunningNode {
    /// Returns the node's runtime.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Waits for a fatal error of the node, and returns it.
    pub async fn failed(&self) -> Error {
        tokio::select! {
            source = self.node.raft().fatal() => Error::Raft { node: self.id, source },
            reason = self.node.failed() => Error::Node { node: self.id, reason },
        }
    }

    /// Aborts a node after a fatal error. Connections are dropped and nothing is saved, because no further writes are
    /// allowed. The next start determines what is on disk. The databases are not closed, so the process must exit
    /// afterwards.
    pub async fn abandon(self) {
        self.api.abort();
        if tokio::time::timeout(ABANDON_TIMEOUT, self.node.raft().abandon())
            .await
            .is_err()
        {
            warn!(
                node = self.id,
                "the log did not shut down within {ABANDON_TIMEOUT:?}; exiting without waiting for it"
            );
        }
        // After a failure RocksDB's background jobs pause for a second, and closing a database waits for them.
        std::mem::forget(self.node);
    }

    /// Shuts down gracefully within a bounded time. Stops the sessions and actors, gives up leadership, and then stops
    /// the public API, the log, its archive and the store.
    pub async fn stop(mut self) {
        self.node.shutdown().await;
        let was_leader = self.node.raft().role().borrow().is_leader();
        self.node.raft().relinquish_leadership().await;
        self.stop_api.send_replace(true);
        if tokio::time::timeout(SHUTDOWN_CALLS_TIMEOUT, &mut self.api)
            .await
            .is_err()
        {
            warn!(
                node = self.id,
                "in-flight calls did not finish within {SHUTDOWN_CALLS_TIMEOUT:?}; closing them"
            );
            self.api.abort();
        }
        self.node.raft().shutdown().await;
        if let Some(backups) = &self.backups {
            backups.finish(was_leader).await;
        }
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

/// Waits for SIGTERM or SIGINT, and returns the name of the signal.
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
