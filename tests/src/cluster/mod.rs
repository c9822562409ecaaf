//! Runs a cluster of node processes, three by default.

mod config;
mod newcomer;

use std::fs::OpenOptions;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use muster_client::{Client, ClusterStatus};
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub use config::NodePorts;

use crate::wait::eventually;

/// The maximum time for a node to start on a busy machine, including the replay of its log.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// The environment variable that names the directory in which a node records the log entries that it applies, for tests
/// to check. Must match the constant in `muster-server`.
pub const RECORD_APPLIED: &str = "MUSTER_RECORD_APPLIED";

/// Returns the path of the `muster` binary from the same build as this test.
///
/// Cargo provides a binary's path only to the tests of its own package, so the binary is located relative to the test
/// executable.
pub fn binary() -> PathBuf {
    find_binary("muster").unwrap_or_else(|missing| {
        panic!("{missing}; build it first: cargo build --release -p muster (scripts/test does)")
    })
}

/// Returns the path of the binary with failpoints, or an error that explains how to build it.
pub(crate) fn binary_with_failpoints() -> Result<PathBuf, String> {
    find_binary("muster-failpoints").map_err(|missing| format!("{missing}; scripts/failpoints builds it"))
}

fn find_binary(name: &str) -> Result<PathBuf, String> {
    // Use another build, such as an earlier release, to check that a new test fails on it.
    if let Some(folder) = std::env::var_os("MUSTER_PROGRAMS") {
        return Ok(Path::new(&folder).join(name));
    }
    let test = std::env::current_exe().expect("a test knows its own path");
    // This package's binaries are in the same directory as `muster`. Test executables are below it, in
    // build/PACKAGE/HASH/out.
    let mut beside = test.ancestors().skip(1).take(5).map(|dir| dir.join(name));
    beside
        .find(|path| path.is_file())
        .ok_or_else(|| format!("the {name} binary is not beside {}", test.display()))
}

/// Creates a command that runs `program` with a limit on open files. A shell sets the limit and then calls `exec`.
fn command_with_file_limit(program: &Path, files_max: Option<u32>) -> Command {
    let Some(max) = files_max else {
        return Command::new(program);
    };
    let mut command = Command::new("sh");
    let script = format!("ulimit -n {max} && exec \"$0\" \"$@\"");
    command.args(["-c", &script]).arg(program);
    command
}

impl NodePorts {
    /// Scrapes the node's Prometheus metrics. Returns `None` if the node does not respond.
    pub(crate) async fn scrape(self) -> Option<String> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.metrics)).await.ok()?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.ok()?;
        let mut text = String::new();
        stream.read_to_string(&mut text).await.ok()?;
        Some(text)
    }
}

/// The exit code and output of a node process.
#[derive(Debug)]
pub struct Exit {
    /// The exit code, or `None` if the process was terminated by a signal.
    pub code: Option<i32>,
    /// Standard error.
    pub stderr: String,
}

struct Process {
    ports: NodePorts,
    config: PathBuf,
    /// Environment variables in addition to those of this process.
    environment: Vec<(String, String)>,
    /// Additional arguments for `muster server`.
    arguments: Vec<String>,
    /// The limit on open files. With `None`, the node inherits this process's limit.
    files_max: Option<u32>,
    log: PathBuf,
    child: Option<Child>,
}

/// A cluster of node processes in its own directory. Dropping it kills the processes. The directory is kept if the test
/// failed.
pub struct Cluster {
    dir: Option<TempDir>,
    path: PathBuf,
    /// Additional contents of `cluster.toml`, after the node tables.
    tables: String,
    processes: Vec<Process>,
    /// The path of the binary with failpoints, if the nodes use it.
    failpoints: Option<PathBuf>,
}

impl Cluster {
    /// Starts three nodes and waits until they have a leader.
    pub async fn start() -> Self {
        Self::start_with("").await
    }

    /// Starts three nodes with the TOML text `tables` appended to `cluster.toml`, and waits until they have a leader
    /// and have activated their initial feature level.
    pub async fn start_with(tables: &str) -> Self {
        let mut cluster = Self::prepare(tables);
        cluster.start_all();
        // The first leader raises the level in the background, so a test could otherwise kill it before it has done so.
        eventually(
            "all nodes activate the initial feature level",
            START_TIMEOUT,
            || async {
                let activated = |id: &u64| cluster.log(*id).contains("feature level activated");
                cluster.ids().iter().all(activated).then_some(())
            },
        )
        .await;
        cluster.leader().await;
        cluster
    }

    /// Creates the directory and configuration of three nodes, without starting them.
    pub fn prepare(tables: &str) -> Self {
        let dir = tempfile::Builder::new()
            .prefix("muster-test-")
            .tempdir()
            .expect("a temporary directory");
        let path = dir.path().to_owned();
        let nodes = NodePorts::choose(3);
        let mut cluster = Self::prepare_in(&path, &nodes, tables, |_| Vec::new());
        cluster.dir = Some(dir);
        cluster
    }

    /// Creates the configuration of `nodes` in `path`, which is not removed on drop. Each node has its own file. `dial`
    /// returns, for a node id, the addresses that this node uses in place of its peers' real ones, such as proxies.
    pub fn prepare_in(
        path: &Path,
        nodes: &[NodePorts],
        tables: &str,
        dial: impl Fn(u64) -> Vec<(u64, String)>,
    ) -> Self {
        let mut cluster = Self {
            dir: None,
            path: path.to_owned(),
            tables: tables.to_owned(),
            processes: Vec::new(),
            failpoints: None,
        };
        for own in nodes {
            cluster.add_process(*own, nodes, &dial(own.id));
        }
        cluster
    }

    fn add_process(&mut self, own: NodePorts, nodes: &[NodePorts], dial: &[(u64, String)]) {
        self.processes.push(Process {
            ports: own,
            config: config::write(&self.path, own.id, nodes, dial, &self.tables),
            environment: Vec::new(),
            arguments: Vec::new(),
            files_max: None,
            log: self.log_file(own.id),
            child: None,
        });
    }

    /// Prepares another three-node cluster in a subdirectory of this cluster's directory, without starting it. Its
    /// files are removed together with this cluster's.
    #[must_use]
    pub fn prepare_nested(&self, name: &str, tables: &str) -> Self {
        let path = self.path.join(name);
        std::fs::create_dir(&path).expect("a new directory");
        Self::prepare_in(&path, &NodePorts::choose(3), tables, |_| Vec::new())
    }

    /// Returns the path of a node's configuration file.
    pub fn config_file(&self, id: u64) -> &Path {
        &self.process(id).config
    }

    /// Returns a node's data directory.
    pub fn data(&self, id: u64) -> PathBuf {
        self.path.join(format!("node-{id}"))
    }

    /// Returns the directory that contains the configuration, data and logs.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the contents of the first node's `cluster.toml`. Without proxies, all initial nodes have the same
    /// configuration.
    pub fn config(&self) -> String {
        self.config_of(self.processes[0].ports.id)
    }

    /// Returns the contents of a node's `cluster.toml`.
    pub fn config_of(&self, id: u64) -> String {
        std::fs::read_to_string(&self.process(id).config).expect("written before")
    }

    /// Overwrites a node's `cluster.toml`. The change takes effect at its next start.
    pub fn set_config(&self, id: u64, text: &str) {
        std::fs::write(&self.process(id).config, text).expect("the directory is writable");
    }

    /// Sets an environment variable for all subsequent starts of a node.
    pub fn set_environment(&mut self, id: u64, name: &str, value: &str) {
        let environment = &mut self.process_mut(id).environment;
        environment.retain(|(known, _)| known != name);
        environment.push((name.to_owned(), value.to_owned()));
    }

    /// Uses the binary with failpoints for all subsequent starts. [`Cluster::arm`] arms the failpoints.
    pub(crate) fn use_failpoints(&mut self) -> Result<(), String> {
        self.failpoints = Some(binary_with_failpoints()?);
        Ok(())
    }

    /// Returns the path of the file that lists a node's armed failpoints.
    fn armed(&self, id: u64) -> PathBuf {
        self.path.join(format!("failpoints-{id}"))
    }

    /// Replaces a node's armed failpoints with `points`, which are (name, actions) pairs in the syntax of
    /// `muster-failpoint`. They take effect immediately if the node is running, and otherwise when it starts. The node
    /// need not exist yet.
    pub(crate) fn arm<'a>(&self, id: u64, points: impl IntoIterator<Item = (&'a str, &'a str)>) {
        let lines = points.into_iter().map(|(name, actions)| format!("{name}={actions}\n"));
        let lines: String = lines.collect();
        let (file, new) = (self.armed(id), self.path.join("failpoints.new"));
        // Replace the file atomically, because the node may be reading it.
        std::fs::write(&new, lines).expect("the directory is writable");
        std::fs::rename(&new, &file).expect("the directory is writable");
    }

    /// Returns whether a node belongs to this cluster.
    pub fn has(&self, id: u64) -> bool {
        self.processes.iter().any(|process| process.ports.id == id)
    }

    /// Sets additional arguments for all subsequent starts of a node.
    pub fn set_arguments(&mut self, id: u64, arguments: &[&str]) {
        self.process_mut(id).arguments = arguments.iter().map(|argument| (*argument).to_owned()).collect();
    }

    /// Sets the limit on open files for all subsequent starts of a node.
    pub fn limit_files(&mut self, id: u64, max: u32) {
        self.process_mut(id).files_max = Some(max);
    }

    /// Returns a node's process id, if it is running.
    pub fn pid(&self, id: u64) -> Option<u32> {
        let process = self.processes.iter().find(|process| process.ports.id == id)?;
        process.child.as_ref().map(Child::id)
    }

    /// Returns the exit status if a node's process has exited on its own, and forgets the process so that the node can
    /// be started again.
    pub fn ended(&mut self, id: u64) -> Option<ExitStatus> {
        let status = self.exited(id)?;
        self.process_mut(id).child = None;
        Some(status)
    }

    /// Returns the exit status if a node's process has exited on its own. Later calls return the same status.
    pub(crate) fn exited(&mut self, id: u64) -> Option<ExitStatus> {
        self.process_mut(id)
            .child
            .as_mut()?
            .try_wait()
            .expect("a child of ours")
    }

    /// Returns the ids of all nodes.
    pub fn ids(&self) -> Vec<u64> {
        self.processes.iter().map(|process| process.ports.id).collect()
    }

    /// Returns the URL of a node's API.
    pub fn address(&self, id: u64) -> String {
        format!("http://{}", self.api(id))
    }

    /// Returns a node's API address as `host:port`, without a URL scheme.
    pub fn api(&self, id: u64) -> String {
        format!("127.0.0.1:{}", self.process(id).ports.api)
    }

    /// Returns the `host:port` address on which a node listens for other nodes.
    pub fn peer(&self, id: u64) -> String {
        format!("127.0.0.1:{}", self.process(id).ports.peer)
    }

    /// Scrapes a node's Prometheus metrics. Returns `None` if the node does not respond.
    pub async fn metrics(&self, id: u64) -> Option<String> {
        self.ports(id).scrape().await
    }

    /// Returns the API URLs of all nodes.
    pub fn addresses(&self) -> Vec<String> {
        self.processes
            .iter()
            .map(|process| self.address(process.ports.id))
            .collect()
    }

    fn process(&self, id: u64) -> &Process {
        self.processes
            .iter()
            .find(|process| process.ports.id == id)
            .expect("a node of this cluster")
    }

    fn process_mut(&mut self, id: u64) -> &mut Process {
        self.processes
            .iter_mut()
            .find(|process| process.ports.id == id)
            .expect("a node of this cluster")
    }

    /// Connects a client with the addresses of all nodes.
    pub async fn client(&self) -> Client {
        Client::connect(self.addresses()).await.expect("the cluster serves")
    }

    /// Connects a client to one node, from which it follows the leader.
    pub async fn client_at(&self, id: u64) -> Client {
        Client::connect([self.address(id)]).await.expect("the node serves")
    }

    /// Starts a node that is not running.
    pub fn start_node(&mut self, id: u64) {
        self.start_node_with(id, &[]);
    }

    /// Starts a node that is not running, with additional `muster server` arguments for this start only.
    pub fn start_node_with(&mut self, id: u64, arguments: &[&str]) {
        let (program, armed) = match &self.failpoints {
            Some(program) => (program.clone(), Some(("MUSTER_FAILPOINTS", self.armed(id)))),
            None => (binary(), None),
        };
        let process = self.process_mut(id);
        assert!(process.child.is_none(), "node {id} runs already");
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&process.log)
            .expect("a log file");
        let child = command_with_file_limit(&program, process.files_max)
            .envs(armed)
            .arg("server")
            .arg("--config")
            .arg(&process.config)
            .args(["--node", &id.to_string()])
            .args(&process.arguments)
            .args(arguments)
            .env_remove("MUSTER_CONFIG")
            .env_remove("MUSTER_NODE")
            .env_remove("MUSTER_JOIN")
            .env_remove("MUSTER_JOIN_FILE")
            .envs(process.environment.iter().cloned())
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a second handle"))
            .stderr(log)
            .spawn();
        process.child = Some(child.expect("the muster binary starts"));
    }

    /// Starts all nodes that are not running.
    pub fn start_all(&mut self) {
        for id in self.ids() {
            if self.process(id).child.is_none() {
                self.start_node(id);
            }
        }
    }

    /// Kills a node with SIGKILL, so that it flushes nothing and notifies no peer.
    pub fn kill(&mut self, id: u64) {
        if let Some(mut child) = self.process_mut(id).child.take() {
            child.kill().expect("the node runs");
            child.wait().expect("a child of ours");
        }
    }

    /// Kills all nodes with SIGKILL, as close to simultaneously as possible.
    pub fn kill_all(&mut self) {
        for process in &mut self.processes {
            if let Some(child) = &mut process.child {
                child.kill().expect("the node runs");
            }
        }
        for process in &mut self.processes {
            if let Some(mut child) = process.child.take() {
                child.wait().expect("a child of ours");
            }
        }
    }

    /// Freezes a node with SIGSTOP, and waits until it has stopped. Its connections stay open.
    pub fn pause(&self, id: u64) {
        self.signal(id, "STOP");
        // The node's other threads keep running until the thread that receives the signal is scheduled.
        let pid = Pid::from_child(self.process(id).child.as_ref().expect("the node runs"));
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT | WaitIdOptions::NOHANG;
        let deadline = Instant::now() + START_TIMEOUT;
        while waitid(WaitId::Pid(pid), options).expect("the node's state").is_none() {
            assert!(Instant::now() < deadline, "node {id} did not stop after SIGSTOP");
            std::thread::yield_now();
        }
    }

    /// Resumes a node with SIGCONT.
    pub fn resume(&self, id: u64) {
        self.signal(id, "CONT");
    }

    /// Sends SIGTERM to a node, without waiting for it to exit.
    pub(crate) fn request_stop(&self, id: u64) {
        self.signal(id, "TERM");
    }

    /// Sends SIGTERM to a node, waits for it to exit, and returns its exit code.
    pub async fn terminate(&mut self, id: u64) -> Option<i32> {
        self.signal(id, "TERM");
        let mut child = self.process_mut(id).child.take().expect("the node runs");
        let status = eventually("the node exits after SIGTERM", START_TIMEOUT, || {
            let ended = child.try_wait().expect("a child of ours");
            async move { ended }
        });
        status.await.code()
    }

    /// Sends a signal with the shell's `kill` builtin, because the standard library can only send SIGKILL.
    fn signal(&self, id: u64, signal: &str) {
        let pid = self.process(id).child.as_ref().expect("the node runs").id();
        let sent = Command::new("sh")
            .arg("-c")
            .arg(format!("kill -{signal} {pid}"))
            .status();
        assert!(sent.expect("a shell").success(), "SIG{signal} to node {id}");
    }

    /// Runs `muster server` for one node with the given configuration, until it exits on its own.
    pub async fn run_to_exit(&self, config: &str, id: u64) -> Exit {
        self.run_to_exit_with(config, id, &[]).await
    }

    /// Runs `muster server` for one node with the given configuration and additional arguments, until it exits on its
    /// own.
    pub async fn run_to_exit_with(&self, config: &str, id: u64, arguments: &[&str]) -> Exit {
        let file = self.path.join("other.toml");
        std::fs::write(&file, config).expect("the temporary directory is writable");
        let mut command = tokio::process::Command::new(binary());
        command
            .arg("server")
            .arg("--config")
            .arg(file)
            .args(["--node", &id.to_string()])
            .args(arguments);
        command
            .env_remove("MUSTER_JOIN")
            .env_remove("MUSTER_JOIN_FILE")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        let output = tokio::time::timeout(START_TIMEOUT, command.output()).await;
        let output = output
            .expect("a node that cannot start exits")
            .expect("the muster binary starts");
        Exit {
            code: output.status.code(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    /// Returns the cluster status as one node sees it, or `None` if the node is not running or does not respond.
    pub async fn status(&self, id: u64) -> Option<ClusterStatus> {
        self.process(id).child.as_ref()?;
        let client = Client::builder()
            .addresses([self.address(id)])
            .deadline(Duration::from_secs(2));
        let client = client.connect_lazy().expect("a good address");
        client.node_status(&self.address(id)).await.ok()
    }

    /// Waits for a leader that a majority of the nodes follows, and returns its id.
    pub async fn leader(&self) -> u64 {
        eventually("a leader", START_TIMEOUT, || async {
            let mut seen = Vec::new();
            for id in self.ids() {
                seen.extend(
                    self.status(id)
                        .await
                        .and_then(|status| status.leader_id.map(|leader| (status.term, leader))),
                );
            }
            let newest = *seen.iter().max()?;
            let followers = seen.iter().filter(|found| **found == newest).count();
            let runs = self.pid(newest.1).is_some();
            (runs && followers * 2 > self.processes.len()).then_some(newest.1)
        })
        .await
    }

    /// Returns the id of a node that is not the leader.
    pub async fn follower(&self) -> u64 {
        let leader = self.leader().await;
        *self.ids().iter().find(|id| **id != leader).expect("three nodes")
    }

    /// Waits until all nodes have applied the same log index, and asserts that their state hashes are equal.
    pub async fn agree(&self) {
        let ids = self.ids();
        let hashes = eventually("all nodes at one index", START_TIMEOUT, || async {
            let mut states = Vec::new();
            for id in &ids {
                let status = self.status(*id).await?;
                states.push((status.applied_index, status.state_hash));
            }
            states.windows(2).all(|pair| pair[0].0 == pair[1].0).then_some(states)
        })
        .await;
        assert!(
            hashes.windows(2).all(|pair| pair[0] == pair[1]),
            "nodes differ at one index: {hashes:?}"
        );
    }

    /// Returns the path of a node's log output. The node need not exist yet.
    pub(crate) fn log_file(&self, id: u64) -> PathBuf {
        self.path.join(format!("node-{id}.log"))
    }

    /// Returns a node's log output.
    pub fn log(&self, id: u64) -> String {
        std::fs::read_to_string(&self.process(id).log).unwrap_or_default()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.kill_all();
        if std::thread::panicking()
            && let Some(dir) = self.dir.take()
        {
            eprintln!("logs and data of the cluster are kept in {}", dir.keep().display());
        }
    }
}
