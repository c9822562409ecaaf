//! Starts a temporary cluster of local processes for a benchmark.

use std::ffi::OsString;
use std::fmt::Write;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use muster_client::{Client, ClientBuilder};
use muster_net::ports::free_ports;
use tempfile::TempDir;
use tokio::time::Instant;

use crate::slow_network::SlowNetwork;

/// The maximum time from starting the processes until a leader is elected.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const LOG_LINES: usize = 20;

/// The names and values of environment variables.
pub(crate) type Environment = Vec<(&'static str, OsString)>;

/// The variants of node configuration with which the benchmark can start a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setup {
    /// Default settings.
    Plain,
    /// Settings for the restart, snapshot and backup scenarios.
    Upkeep,
    /// TLS on all connections, and an API key for every call.
    Secure,
}

/// A temporary cluster of local processes, started for a benchmark. Dropping it kills its node processes and removes
/// their data.
pub struct Cluster {
    server: PathBuf,
    config: PathBuf,
    nodes: Vec<Child>,
    /// The API address of each node.
    pub addresses: Vec<String>,
    /// The administrator's key, if the cluster requires authentication.
    key: Option<String>,
    network: SlowNetwork,
    // The directory of the cluster's files. It is deleted on drop, after the nodes have been killed.
    dir: TempDir,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // The data is about to be deleted, so a graceful shutdown has no benefit.
        for node in &mut self.nodes {
            let _ = node.kill();
        }
        for node in &mut self.nodes {
            let _ = node.wait();
        }
    }
}

impl Cluster {
    /// Starts `count` nodes of `server` in a directory under `parent`, and waits until they have elected a leader.
    pub async fn start(server: Option<&Path>, count: u32, parent: &Path, setup: Setup) -> Result<Self> {
        Self::start_with_delay(server, count, parent, setup, Duration::ZERO).await
    }

    /// Like [`Self::start`], but adds `delay` each way between the nodes.
    pub async fn start_with_delay(
        server: Option<&Path>,
        count: u32,
        parent: &Path,
        setup: Setup,
        delay: Duration,
    ) -> Result<Self> {
        let server = match server {
            // Make the path absolute, because commands run in the cluster's directory. A bare name is looked up in
            // `PATH`.
            Some(server) => server.canonicalize().unwrap_or_else(|_| server.to_owned()),
            None => std::env::current_exe().context("locating the current executable")?,
        };
        let dir = tempfile::Builder::new()
            .prefix("muster-bench-")
            .tempdir_in(parent)
            .with_context(|| format!("creating a directory in {}", parent.display()))?;
        let ports = free_ports(3 * count as usize)?;
        let mut config = "cluster = \"bench\"\n".to_owned();
        let mut cluster = Self {
            server,
            config: dir.path().join("cluster.toml"),
            nodes: Vec::new(),
            addresses: Vec::new(),
            key: None,
            network: SlowNetwork::new(delay),
            dir,
        };
        let scheme = if setup == Setup::Secure { "https" } else { "http" };
        for (id, [api, peer, metrics]) in (1..=count).zip(ports.as_chunks().0) {
            let data = cluster.path().join(format!("node-{id}"));
            write!(
                config,
                "\n[[node]]\nid = {id}\napi = \"127.0.0.1:{api}\"\npeer = \"127.0.0.1:{peer}\"\n\
                 metrics = \"127.0.0.1:{metrics}\"\ndata = '{}'\n",
                data.display()
            )?;
            cluster.addresses.push(format!("{scheme}://127.0.0.1:{api}"));
        }
        if !delay.is_zero() {
            config.push_str("\n[dial]\n");
            for (id, &[_, peer, _]) in (1..).zip(ports.as_chunks().0) {
                writeln!(config, "{id} = \"127.0.0.1:{}\"", cluster.network.route_to(peer)?)?;
            }
        }
        match setup {
            Setup::Plain => {}
            Setup::Upkeep => config.push_str(&crate::scenario::upkeep::config_tables(cluster.path())),
            Setup::Secure => {
                config.push_str("\n[tls]\n[identity]\nrequired = true\n");
                cluster.command("tls init")?;
                for id in 1..=count {
                    cluster.command(&format!("tls issue {id} --host 127.0.0.1"))?;
                }
            }
        }
        fs::write(&cluster.config, config).context("writing cluster.toml")?;
        for node in 0..count as usize {
            cluster.spawn(node)?;
        }
        if setup == Setup::Secure {
            cluster.key = Some(cluster.first_key().await?);
        }
        cluster.wait_for_leader().await?;
        Ok(cluster)
    }

    /// Returns a client builder that is configured for this cluster.
    pub(crate) fn client(&self) -> ClientBuilder {
        let client = Client::builder().addresses(&self.addresses);
        match &self.key {
            Some(key) => client.ca(self.path().join("tls/ca.pem")).key(key),
            None => client,
        }
    }

    /// Returns a `muster` command that connects to this cluster.
    pub(crate) fn client_command(&self) -> Command {
        let mut command = Command::new(&self.server);
        command.env_remove("MUSTER_CONTEXT").env_remove("MUSTER_KEY");
        command.envs(self.environment());
        command
    }

    /// Returns the environment variables with which another process connects to this cluster.
    pub(crate) fn environment(&self) -> Environment {
        let mut environment = vec![("MUSTER_ADDRESS", self.addresses.join(",").into())];
        if let Some(key) = &self.key {
            environment.push(("MUSTER_CA", self.path().join("tls/ca.pem").into()));
            environment.push(("MUSTER_KEY", key.into()));
        }
        environment
    }

    /// Runs the server binary with these arguments in the cluster's directory, and returns its standard output.
    fn command(&self, line: &str) -> Result<String> {
        let mut command = Command::new(&self.server);
        let output = command.args(line.split(' ')).current_dir(self.path()).output();
        let output = output.with_context(|| format!("starting {}", self.server.display()))?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "muster {line}: {stderr}");
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Creates the first administrator key, retrying until a node responds.
    async fn first_key(&self) -> Result<String> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            let key = self.command("admin init --config cluster.toml");
            if key.is_ok() || Instant::now() >= deadline {
                return key;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Starts a new node or restarts a killed one. `node` is a zero-based index.
    pub(crate) fn spawn(&mut self, node: usize) -> Result<()> {
        let log = self.log(node as u32 + 1);
        let log = File::options()
            .create(true)
            .append(true)
            .open(log)
            .context("opening a log file")?;
        let child = Command::new(&self.server)
            .arg("server")
            .arg("--config")
            .arg(&self.config)
            .arg("--node")
            .arg((node + 1).to_string())
            .stdin(Stdio::null())
            .stdout(log.try_clone().context("duplicating the log file")?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("starting {}", self.server.display()))?;
        match self.nodes.get_mut(node) {
            Some(slot) => *slot = child,
            None => self.nodes.push(child),
        }
        Ok(())
    }

    /// Kills a node with SIGKILL, and waits for it to exit.
    pub(crate) fn kill(&mut self, node: usize) -> Result<()> {
        let node = self.nodes.get_mut(node).context("no such node")?;
        node.kill().context("killing a node")?;
        node.wait().context("waiting for a killed node")?;
        Ok(())
    }

    /// Returns the path of the binary that the nodes run.
    pub(crate) fn server(&self) -> &Path {
        &self.server
    }

    /// Returns the path of the configuration file.
    pub(crate) fn config(&self) -> PathBuf {
        self.config.clone()
    }

    /// Returns the log output of a node. `node` is a zero-based index.
    pub(crate) fn log_text(&self, node: usize) -> String {
        fs::read_to_string(self.log(node as u32 + 1)).unwrap_or_default()
    }

    /// Writes a copy of the cluster's configuration with new data directories, into which a backup can be restored.
    /// Returns its path.
    pub(crate) fn restored_config(&self, number: usize) -> Result<PathBuf> {
        let text = fs::read_to_string(&self.config).context("reading cluster.toml")?;
        let data = format!("{}/node-", self.path().display());
        let restored = format!("{}/restored-{number}-node-", self.path().display());
        let file = self.path().join(format!("restored-{number}.toml"));
        fs::write(&file, text.replace(&data, &restored)).context("writing a configuration")?;
        Ok(file)
    }

    /// Kills all nodes. Nodes that are started afterwards use `config`.
    pub(crate) fn switch_to(&mut self, config: &Path) -> Result<()> {
        for node in 0..self.nodes.len() {
            self.kill(node)?;
        }
        config.clone_into(&mut self.config);
        Ok(())
    }

    /// Returns the directory that contains all of the cluster's files.
    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the process ids of the nodes.
    pub fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(Child::id).collect()
    }

    fn log(&self, id: u32) -> PathBuf {
        self.path().join(format!("node-{id}.log"))
    }

    async fn wait_for_leader(&mut self) -> Result<()> {
        let deadline = Instant::now() + START_TIMEOUT;
        let client = self.client().deadline(Duration::from_secs(1)).connect_lazy()?;
        loop {
            for (id, node) in (1..).zip(&mut self.nodes) {
                if let Some(status) = node.try_wait().context("checking a node's process")? {
                    let log = fs::read_to_string(self.dir.path().join(format!("node-{id}.log"))).unwrap_or_default();
                    let lines: Vec<_> = log.lines().collect();
                    let end = lines
                        .get(lines.len().saturating_sub(LOG_LINES)..)
                        .unwrap_or_default()
                        .join("\n");
                    bail!("node {id} exited with {status}:\n{end}");
                }
            }
            match client.cluster_status().await {
                Ok(status) if status.leader_id.is_some() => return Ok(()),
                Err(error) if Instant::now() >= deadline => {
                    return Err(error).context(format!("no leader within {START_TIMEOUT:?}"));
                }
                Ok(_) | Err(_) => {}
            }
            if Instant::now() >= deadline {
                bail!("no leader within {START_TIMEOUT:?}");
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn early_server_exit_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let server = Path::new("/usr/bin/false");
        let error = Cluster::start(Some(server), 1, dir.path(), Setup::Plain)
            .await
            .err()
            .expect("no cluster");
        assert!(error.to_string().contains("node 1 exited"), "{error:#}");
    }
}
