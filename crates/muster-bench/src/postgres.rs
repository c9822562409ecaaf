//! A temporary PostgreSQL server for the outbox benchmark and tests.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use muster_outbox::{Connection, Database};
use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;
use tokio::time::Instant;

/// The user and group id of `nobody`, which runs PostgreSQL if this process is root. PostgreSQL cannot run as root.
const NOBODY: u32 = 65_534;
const START_TIMEOUT: Duration = Duration::from_mins(1);

/// A PostgreSQL server on loopback. Dropping it stops the server and removes its data.
pub struct Postgres {
    programs: PathBuf,
    port: u16,
    server: Option<Child>,
    dir: TempDir,
}

impl Postgres {
    /// Creates a database cluster under `parent` without starting it.
    pub fn create(parent: &Path, port: u16) -> Result<Self> {
        let postgres = Self::empty(parent, port)?;
        postgres.run("initdb", "-D data -U postgres -A trust -E UTF8 --no-locale --no-sync")?;
        Ok(postgres)
    }

    /// Copies this running server to a directory under `parent`, and starts the copy as a streaming standby.
    pub fn start_standby(&self, parent: &Path, port: u16) -> Result<Self> {
        let mut standby = Self::empty(parent, port)?;
        let options = "-D data --write-recovery-conf --checkpoint fast --no-sync --no-manifest";
        standby.run("pg_basebackup", &format!("{options} -d {}", self.url("postgres")))?;
        standby.spawn()?;
        Ok(standby)
    }

    /// Turns a standby into a primary, and waits until it accepts writes.
    pub fn promote(&self) -> Result<()> {
        self.run("pg_ctl", "promote -D data")
    }

    fn empty(parent: &Path, port: u16) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("muster-postgres-").tempdir_in(parent);
        let postgres = Self {
            programs: find_programs()?,
            port,
            server: None,
            dir: dir.with_context(|| format!("creating a directory in {}", parent.display()))?,
        };
        give_to_server(postgres.dir.path())?;
        Ok(postgres)
    }

    /// Writes a private file in the data directory, such as `postgresql.auto.conf` or a certificate.
    pub fn write_file(&self, name: &str, text: &str) -> Result<()> {
        let path = self.dir.path().join("data").join(name);
        fs::write(&path, text)?;
        fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o600))?;
        give_to_server(&path)
    }

    /// Starts the server and waits until it accepts connections.
    pub async fn start(&mut self) -> Result<()> {
        let path = self.spawn()?;
        let deadline = Instant::now() + START_TIMEOUT;
        while let Err(error) = self.connect().await {
            let has_exited = matches!(self.server.as_mut().map(Child::try_wait), Some(Ok(Some(_))));
            if has_exited || Instant::now() >= deadline {
                bail!("PostgreSQL did not start: {error}\n{}", fs::read_to_string(&path)?);
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    /// Starts the server and returns the path of its log.
    fn spawn(&mut self) -> Result<PathBuf> {
        let path = self.dir.path().join("postgres.log");
        let log = File::options().create(true).append(true).open(&path)?;
        let mut command = self.command("postgres");
        command.args("-D data -c listen_addresses=127.0.0.1 -c unix_socket_directories= -p".split(' '));
        let server = command.arg(self.port.to_string()).stderr(log).spawn();
        self.server = Some(server.context("starting postgres")?);
        Ok(path)
    }

    /// Returns the process id of the postmaster, if it has been started.
    pub fn pid(&self) -> Option<u32> {
        self.server.as_ref().map(Child::id)
    }

    /// Returns the server's TCP port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Aborts all server processes without flushing anything, so that the next start performs crash recovery.
    pub fn crash(&mut self) {
        if let Some(mut server) = self.server.take()
            && matches!(server.try_wait(), Ok(None))
            && kill_process(Pid::from_child(&server), Signal::QUIT).is_ok()
        {
            let _ = server.wait();
        }
    }

    /// Returns the URL for connecting as `user`, which may include a password.
    pub fn url(&self, user: &str) -> String {
        format!("postgres://{user}@127.0.0.1:{}/postgres", self.port)
    }

    /// Connects as the superuser.
    pub async fn connect(&self) -> Result<Connection> {
        Ok(Database::parse(&self.url("postgres"))?.connect().await?)
    }

    /// Returns the path of one of PostgreSQL's programs, such as `psql`.
    pub fn program(&self, name: &str) -> PathBuf {
        self.programs.join(name)
    }

    fn run(&self, program: &str, arguments: &str) -> Result<()> {
        let output = self.command(program).args(arguments.split(' ')).output();
        let output = output.with_context(|| format!("starting {program}"))?;
        ensure!(
            output.status.success(),
            "{program}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(())
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.program(program));
        command.current_dir(self.dir.path()).stdin(Stdio::null());
        if geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.crash();
    }
}

fn give_to_server(path: &Path) -> Result<()> {
    if geteuid().is_root() {
        std::os::unix::fs::chown(path, Some(NOBODY), Some(NOBODY))?;
    }
    Ok(())
}

/// Finds the directory of PostgreSQL's programs in `MUSTER_POSTGRES_BIN`, the `PATH` or Debian's directories.
fn find_programs() -> Result<PathBuf> {
    let given = std::env::var_os("MUSTER_POSTGRES_BIN").map(PathBuf::from);
    let path = std::env::var_os("PATH").unwrap_or_default();
    let debian = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    given
        .into_iter()
        .chain(std::env::split_paths(&path))
        .chain(debian.map(|version| version.path().join("bin")))
        .find(|dir| dir.join("initdb").is_file() && dir.join("postgres").is_file())
        .context(
            "PostgreSQL is not installed; set MUSTER_POSTGRES_BIN to the directory that contains initdb and postgres",
        )
}
