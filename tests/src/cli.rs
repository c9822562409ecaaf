//! Runs `muster` commands as an operator would.

use std::fs::File;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use serde_json::Value;
use tokio::process::{Child, Command};

use crate::cluster::{Cluster, binary};

/// The maximum run time of a `muster` command in a test, including any waiting.
const COMMAND_TIMEOUT: Duration = Duration::from_mins(3);

/// The output and exit code of a command.
#[derive(Debug)]
pub struct CommandOutput {
    /// The command line.
    pub line: String,
    /// The exit code, or `None` if the process was terminated by a signal.
    pub code: Option<i32>,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
}

impl CommandOutput {
    /// Asserts that the command succeeded.
    #[track_caller]
    #[expect(clippy::return_self_not_must_use, reason = "often the success is all that matters")]
    pub fn assert_success(self) -> Self {
        assert_eq!(self.code, Some(0), "{self:?}");
        self
    }

    /// Asserts that the command failed, and that its standard error contains each of `words`.
    #[track_caller]
    #[expect(clippy::return_self_not_must_use, reason = "often the failure is all that matters")]
    pub fn assert_failure(self, words: &[&str]) -> Self {
        assert_ne!(self.code, Some(0), "{self:?}");
        for word in words {
            assert!(self.stderr.contains(word), "{word:?} is missing: {self:?}");
        }
        self
    }

    /// Asserts that a command run with `-o json` succeeded, and parses its standard output.
    #[track_caller]
    pub fn json(&self) -> Value {
        assert_eq!(self.code, Some(0), "{self:?}");
        let parsed = serde_json::from_str(&self.stdout);
        parsed.unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

/// A command that is running in the background.
pub struct Running {
    line: String,
    child: Child,
    /// The file that receives the command's standard error.
    stderr: PathBuf,
}

impl Running {
    /// Returns the command's standard error so far.
    pub fn stderr_so_far(&self) -> String {
        std::fs::read_to_string(&self.stderr).unwrap_or_default()
    }

    /// Sends SIGINT, as Ctrl-C does.
    pub fn interrupt(&self) {
        let pid = self.child.id().expect("the command runs");
        let sent = std::process::Command::new("sh")
            .args(["-c", &format!("kill -INT {pid}")])
            .status();
        assert!(sent.is_ok_and(|status| status.success()), "no signal to {}", self.line);
    }

    /// Waits for the command to exit.
    pub async fn end(self) -> CommandOutput {
        let Self { line, child, stderr } = self;
        let output = tokio::time::timeout(COMMAND_TIMEOUT, child.wait_with_output()).await;
        let said = std::fs::read_to_string(&stderr).unwrap_or_default();
        let output = output
            .unwrap_or_else(|_| panic!("still running after {COMMAND_TIMEOUT:?}: muster {line}\n{said}"))
            .expect("a child of ours");
        CommandOutput {
            line,
            code: output.status.code(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: said,
        }
    }
}

/// Runs a `muster` command to completion, with additional environment variables.
pub async fn muster(arguments: &[&str], environment: &[(&str, &str)]) -> CommandOutput {
    let mut command = isolated_command();
    command.envs(environment.iter().copied());
    run(command, arguments).await
}

async fn run(mut command: Command, arguments: &[&str]) -> CommandOutput {
    command.args(arguments).stdin(Stdio::null());
    let output = tokio::time::timeout(COMMAND_TIMEOUT, command.output()).await;
    let output = output
        .unwrap_or_else(|_| panic!("still running after {COMMAND_TIMEOUT:?}: muster {arguments:?}"))
        .expect("the muster binary starts");
    CommandOutput {
        line: arguments.join(" "),
        code: output.status.code(),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

/// Creates a `muster` command that does not inherit Muster's settings from this process's environment.
fn isolated_command() -> Command {
    let mut command = Command::new(binary());
    for name in [
        "ADDRESS",
        "CA",
        "CONFIG",
        "CONTEXT",
        "JOIN",
        "JOIN_FILE",
        "KEY",
        "NODE",
        "TENANT",
    ] {
        command.env_remove(format!("MUSTER_{name}"));
    }
    // Ignore the user's configuration files as well.
    command.env("XDG_CONFIG_HOME", "/nonexistent");
    command.kill_on_drop(true);
    command
}

impl Cluster {
    /// Runs a `muster` command to completion, with the addresses of all running nodes.
    pub async fn muster(&self, line: &str) -> CommandOutput {
        self.begin(line).end().await
    }

    /// Runs a `muster` command in the directory that contains the cluster's configuration and data, without any
    /// addresses.
    pub async fn muster_in_dir(&self, arguments: &[&str]) -> CommandOutput {
        let mut command = isolated_command();
        command.current_dir(self.path());
        run(command, arguments).await
    }

    /// Starts a `muster` command, with the addresses of all running nodes.
    pub fn begin(&self, line: &str) -> Running {
        let running = self.ids().into_iter().filter(|id| self.pid(*id).is_some());
        let addresses: Vec<_> = running.map(|id| self.address(id)).collect();
        self.spawn_muster_at(&addresses.join(","), line)
    }

    /// Starts a `muster` command that connects to `address`.
    pub fn spawn_muster_at(&self, address: &str, line: &str) -> Running {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let stderr = self.path().join(format!("command-{number}.err"));
        let said = File::create(&stderr).expect("the directory is writable");
        let child = isolated_command()
            .args(words(line))
            .env("MUSTER_ADDRESS", address)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(said)
            .spawn();
        Running {
            line: line.to_owned(),
            child: child.expect("the muster binary starts"),
            stderr,
        }
    }
}

/// Splits a command line at spaces, except inside double quotes.
fn words(line: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let mut quoted = false;
    for letter in line.chars() {
        match letter {
            '"' => quoted = !quoted,
            ' ' if !quoted => words.push(String::new()),
            letter => words.last_mut().expect("never empty").push(letter),
        }
    }
    words.retain(|word| !word.is_empty());
    words
}
