//! Manages the processes and the directory of a system under test.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use muster_bench::SlowNetwork;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

use crate::args::Args;

/// How long a process may take to respond after it starts. An Erlang node on a busy machine needs half of this time.
pub const START_TIMEOUT: Duration = Duration::from_secs(60);
const LOG_LINES: usize = 20;

/// The processes of a system under test. Dropping this value stops them by process id and removes their data.
pub struct Servers {
    children: Vec<(String, Child)>,
    stop_signal: Signal,
    /// The network between the system's nodes.
    pub network: SlowNetwork,
    // Dropped after the processes have been stopped.
    dir: TempDir,
}

impl Drop for Servers {
    fn drop(&mut self) {
        // Stop in reverse order, so that each process exits before its dependencies. The data is deleted afterwards, so
        // no clean shutdown is needed.
        for (_, child) in self.children.iter_mut().rev() {
            if matches!(child.try_wait(), Ok(None)) && kill_process(Pid::from_child(child), self.stop_signal).is_ok() {
                let _ = child.wait();
            }
        }
    }
}

impl Servers {
    pub fn new(args: &Args) -> Result<Self> {
        let parent = &args.dir;
        let dir = tempfile::Builder::new()
            .prefix("muster-bench-peers-")
            .tempdir_in(parent)
            .with_context(|| format!("creating a directory in {}", parent.display()))?;
        Ok(Self {
            children: Vec::new(),
            stop_signal: Signal::KILL,
            network: SlowNetwork::new(args.delay()),
            dir,
        })
    }

    /// Sets the signal that stops the processes. The default is `SIGKILL`.
    pub fn stopped_by(mut self, signal: Signal) -> Self {
        self.stop_signal = signal;
        self
    }

    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Creates a subdirectory of the temporary directory that holds the servers' data and logs.
    pub fn make_dir(&self, name: &str) -> Result<PathBuf> {
        let path = self.path().join(name);
        fs::create_dir_all(&path).with_context(|| format!("creating {}", path.display()))?;
        Ok(path)
    }

    /// Starts a process whose output goes to `NAME.log`.
    pub fn start(&mut self, name: &str, command: &mut Command) -> Result<()> {
        let log = File::create(self.log(name)).context("creating a log file")?;
        let child = command
            .stdin(Stdio::null())
            .stdout(log.try_clone().context("duplicating a log file")?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("starting {}", command.get_program().display()))?;
        self.children.push((name.to_owned(), child));
        Ok(())
    }

    /// Returns the ids of the processes whose names start with `prefix`.
    pub fn pids(&self, prefix: &str) -> Vec<u32> {
        let with_prefix = self.children.iter().filter(|(name, _)| name.starts_with(prefix));
        with_prefix.map(|(_, child)| child.id()).collect()
    }

    /// Waits until one of the processes accepts connections on `port`.
    pub async fn until_listening(&mut self, port: u16) -> Result<()> {
        let deadline = Instant::now() + START_TIMEOUT;
        while TcpStream::connect(("127.0.0.1", port)).await.is_err() {
            self.check()?;
            if Instant::now() > deadline {
                bail!("nothing listens on port {port} after {START_TIMEOUT:?}");
            }
            sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    /// Fails if any process has exited. The error includes the last lines of its log.
    pub fn check(&mut self) -> Result<()> {
        for (name, child) in &mut self.children {
            if let Some(status) = child.try_wait().context("looking at a process")? {
                let log = fs::read_to_string(self.dir.path().join(format!("{name}.log"))).unwrap_or_default();
                let lines: Vec<_> = log.lines().collect();
                let end = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n");
                bail!("{name} ended with {status}:\n{end}");
            }
        }
        Ok(())
    }

    fn log(&self, name: &str) -> PathBuf {
        self.path().join(format!("{name}.log"))
    }
}

/// Returns the disk space allocated to all files under `dir`.
pub fn disk_bytes(dir: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(dir) else { return 0 };
    entries
        .flatten()
        .map(|entry| match entry.metadata() {
            Ok(data) if data.is_dir() => disk_bytes(&entry.path()),
            Ok(data) => data.blocks() * 512,
            // The file was deleted after the directory was listed.
            Err(_) => 0,
        })
        .sum()
}

/// Creates a command that finds binaries and libraries in `packages`, where the other job systems were unpacked, and
/// does not inherit this process's environment.
pub fn command(program: &Path, packages: &Path, home: &Path) -> Command {
    let mut command = Command::new(program);
    let bin = packages.join("usr/bin");
    let libraries = packages.join(format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH));
    command
        .env_clear()
        .env("HOME", home)
        .env("LANG", "C.UTF-8")
        .env("PATH", format!("{}:/usr/bin:/bin", bin.display()))
        .env("LD_LIBRARY_PATH", libraries)
        .current_dir(home);
    command
}
