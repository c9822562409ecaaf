//! A PostgreSQL primary with two standbys. A commit returns when the primary and one standby have synced it.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use muster_bench::free_ports;
use rustix::process::{Signal, geteuid};
use tokio::time::{Instant, sleep};
use tokio_postgres::{Client, NoTls};

use crate::args::Args;
use crate::servers::{START_TIMEOUT, Servers, command};

/// The user and group `nobody`. PostgreSQL does not run as root.
const NOBODY: u32 = 65_534;
const SETTINGS: [&str; 7] = [
    "listen_addresses=127.0.0.1",
    "unix_socket_directories=",
    "synchronous_commit=on",
    "synchronous_standby_names=ANY 1 (*)",
    // The data fits in memory, and no checkpoint starts during a measurement.
    "shared_buffers=512MB",
    "max_wal_size=8GB",
    // Compiling a queue's short queries takes longer than running them.
    "jit=off",
];
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A running PostgreSQL primary with two standbys. Dropping it stops the servers and removes their data.
pub struct Postgres {
    servers: Servers,
    /// The primary's URL.
    pub url: String,
}

impl Postgres {
    /// Starts the primary, clones it twice, and waits until both standbys are streaming.
    pub async fn start(args: &Args) -> Result<Self> {
        // SIGKILL would leave the server's child processes and shared memory behind.
        let mut servers = Servers::new(args)?.stopped_by(Signal::QUIT);
        let dir = servers.path().to_owned();
        if geteuid().is_root() {
            std::os::unix::fs::chown(&dir, Some(NOBODY), Some(NOBODY))
                .context("changing the data directory's owner")?;
        }
        let program = |name: &str| {
            let mut program = command(&args.postgres.join(name), &args.packages, &dir);
            if geteuid().is_root() {
                program.uid(NOBODY).gid(NOBODY);
            }
            program
        };
        let ports = free_ports(3)?;
        let [url, replication_url] = [ports[0], servers.network.route_to(ports[0])?]
            .map(|port| format!("postgres://postgres@127.0.0.1:{port}/postgres"));
        for (node, port) in ports.iter().enumerate() {
            let name = format!("node-{node}");
            if node == 0 {
                let options = "--username postgres --auth trust --encoding UTF8 --no-locale";
                run(program("initdb").args(options.split(' ')).args(["--pgdata", &name]))?;
            } else {
                let options = "--write-recovery-conf --checkpoint fast --no-sync --no-manifest";
                let mut clone = program("pg_basebackup");
                run(clone
                    .args(options.split(' '))
                    .args(["--pgdata", &name, "--dbname", &replication_url]))?;
            }
            let mut server = program("postgres");
            server.args(["-D", &name, "-p", &port.to_string()]);
            server.args(SETTINGS.iter().flat_map(|setting| ["-c", setting]));
            servers.start(&name, &mut server)?;
            let deadline = Instant::now() + START_TIMEOUT;
            while let Err(error) = connect(&url).await {
                servers.check()?;
                ensure!(Instant::now() < deadline, "PostgreSQL did not start: {error:#}");
                sleep(POLL_INTERVAL).await;
            }
        }
        let streaming =
            "select count(*) = 2 from pg_stat_replication where sync_state = 'quorum' and state = 'streaming'";
        wait_until(&connect(&url).await?, streaming).await?;
        Ok(Self { servers, url })
    }

    pub fn path(&self) -> &Path {
        self.servers.path()
    }

    /// Returns the process IDs of each server: the postmaster and its children.
    pub fn pids_by_node(&self) -> Vec<Vec<u32>> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let processes: Vec<(u32, u32)> = pids
            .filter_map(|pid| Some((pid, proc_number(pid, "status", "PPid:")?)))
            .collect();
        let family = |postmaster: u32| {
            let children = processes.iter().filter(|(_, parent)| *parent == postmaster);
            children.map(|(pid, _)| *pid).chain([postmaster]).collect()
        };
        self.servers.pids("node-").into_iter().map(family).collect()
    }
}

/// Opens a connection, which closes when the client is dropped.
pub async fn connect(url: &str) -> Result<Client> {
    let connected = tokio_postgres::connect(url, NoTls).await;
    let (client, connection) = connected.context("connecting to PostgreSQL")?;
    tokio::spawn(connection);
    Ok(client)
}

/// Repeats a query until it returns true.
pub async fn wait_until(client: &Client, query: &str) -> Result<()> {
    let deadline = Instant::now() + START_TIMEOUT;
    while !client.query_one(query, &[]).await?.try_get::<_, bool>(0)? {
        ensure!(
            Instant::now() < deadline,
            "still false after {START_TIMEOUT:?}: {query}"
        );
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

fn run(command: &mut Command) -> Result<()> {
    let program = command.get_program().display().to_string();
    let output = command.output().with_context(|| format!("starting {program}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} failed: {errors}");
    Ok(())
}

/// Reads the number that follows `label` in a process's `/proc` file.
fn proc_number(pid: u32, file: &str, label: &str) -> Option<u32> {
    let text = fs::read_to_string(format!("/proc/{pid}/{file}")).ok()?;
    let value = text.lines().find_map(|line| line.strip_prefix(label))?;
    value.split_whitespace().next()?.parse().ok()
}
