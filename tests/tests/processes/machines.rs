//! Tests a cluster whose nodes are in separate network namespaces, set up as described in `docs/operations/README.md`.

#![allow(clippy::expect_used, reason = "test helpers")]

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use muster_tests::machine::{is_installed, is_root};
use muster_tests::{binary, eventually};

const LONG: Duration = Duration::from_secs(40);
/// The number of the simulated machine that runs no node, and is used for client and operator commands.
const CLIENT_MACHINE: usize = 5;

fn missing_requirement() -> Option<&'static str> {
    if !is_root() {
        return Some("root, for networks of its own");
    }
    (!is_installed("ip")).then_some("ip (package iproute2)")
}

fn ip(arguments: &str) -> bool {
    let status = Command::new("ip").args(arguments.split_whitespace()).status();
    status.is_ok_and(|status| status.success())
}

/// Five simulated machines, each with its own network namespace and directory. They are connected by a bridge in a
/// separate namespace.
struct Machines {
    dir: tempfile::TempDir,
    nodes: Vec<Child>,
    /// The API key with which `muster` commands run on all machines. Empty until the test has created one.
    key: String,
}

impl Machines {
    fn new() -> Self {
        let machines = Self {
            dir: tempfile::Builder::new()
                .prefix("muster-test-")
                .tempdir()
                .expect("a directory"),
            nodes: Vec::new(),
            key: String::new(),
        };
        let hub = name(0);
        assert!(ip(&format!("netns add {hub}")), "a network namespace");
        assert!(ip(&format!("-n {hub} link add bridge type bridge")), "a bridge");
        assert!(ip(&format!("-n {hub} link set bridge up")), "a bridge");
        for id in 1..=CLIENT_MACHINE {
            let own = name(id);
            for line in [
                format!("netns add {own}"),
                format!("link add eth0 netns {own} type veth peer name to{id} netns {hub}"),
                format!("-n {hub} link set to{id} master bridge up"),
                format!("-n {own} addr add {}/24 dev eth0", address(id)),
                format!("-n {own} link set eth0 up"),
                format!("-n {own} link set lo up"),
            ] {
                assert!(ip(&line), "ip {line}");
            }
            fs::create_dir_all(machines.path(id, "tls")).expect("a directory");
        }
        machines
    }

    fn path(&self, id: usize, name: &str) -> PathBuf {
        self.dir.path().join(format!("machine-{id}")).join(name)
    }

    /// Copies a file from machine 1, where the certificates are issued, to another machine.
    fn copy(&self, file: &str, to: usize) {
        if to != 1 {
            fs::copy(self.path(1, file), self.path(to, file)).expect("a file");
        }
    }

    fn on(&self, id: usize) -> Command {
        let mut command = Command::new("ip");
        command
            .args(["netns", "exec", &name(id)])
            .arg(binary())
            .current_dir(self.path(id, ""))
            .env("MUSTER_KEY", &self.key)
            .stdin(Stdio::null());
        command
    }

    /// Runs `muster` on a machine.
    fn muster(&self, id: usize, line: &str) -> Output {
        self.on(id)
            .args(line.split_whitespace())
            .output()
            .expect("muster starts")
    }

    fn good(&self, id: usize, line: &str) -> String {
        let ran = self.muster(id, line);
        assert!(ran.status.success(), "machine {id}: muster {line}: {ran:?}");
        String::from_utf8_lossy(&ran.stdout).trim().to_owned()
    }

    fn start(&mut self, id: usize, token: &str) {
        let log = File::create(self.path(id, "log")).expect("a file");
        let started = self
            .on(id)
            .args(["server", "--config", "cluster.toml", "--node", &id.to_string()])
            .env("MUSTER_JOIN", token)
            .stdout(Stdio::null())
            .stderr(log)
            .spawn();
        self.nodes.push(started.expect("it starts"));
    }

    fn log(&self, id: usize) -> String {
        fs::read_to_string(self.path(id, "log")).unwrap_or_default()
    }

    /// Enqueues a job on `node` from the client machine, and returns the job's id.
    async fn enqueue(&self, node: usize) -> String {
        let line = format!("job enqueue mail --timeout 5s {}", connect_options(node));
        let what = format!("a job at node {node}");
        let enqueued = eventually(&what, LONG, || async {
            let output = self.muster(CLIENT_MACHINE, &line);
            output.status.success().then_some(output.stdout)
        });
        String::from_utf8_lossy(&enqueued.await).trim().to_owned()
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        if std::thread::panicking() {
            (1..CLIENT_MACHINE).for_each(|id| eprintln!("--- node {id}\n{}", self.log(id)));
        }
        for mut child in self.nodes.drain(..) {
            if let Err(error) = child.kill().and_then(|()| child.wait()) {
                eprintln!("process {} was not ended: {error}", child.id());
            }
        }
        for id in 0..=CLIENT_MACHINE {
            if !ip(&format!("netns del {}", name(id))) {
                eprintln!("the network namespace {} stays", name(id));
            }
        }
    }
}

fn name(id: usize) -> String {
    format!("muster-{}-{id}", std::process::id())
}

fn address(id: usize) -> String {
    format!("10.77.0.{id}")
}

/// Returns the command-line options that connect a client to `node`.
fn connect_options(node: usize) -> String {
    format!("--address https://{}:7001 --ca tls/ca.pem", address(node))
}

fn config() -> String {
    let node = |id| {
        let host = address(id);
        format!("\n[[node]]\nid = {id}\napi = \"{host}:7001\"\npeer = \"{host}:7101\"\ndata = \"data-{id}\"\n")
    };
    format!("cluster = \"demo\"\n[tls]\n{}", (1..=3).map(node).collect::<String>())
}

/// Extracts the new node's configuration file and join token from the output of `muster cluster add`.
fn shown(stderr: &str) -> (String, String) {
    let file = stderr.split_once("that the existing nodes use:\n").expect("a file").1;
    let (file, rest) = file.split_once("Then start the node").expect("a command");
    let token = rest.split_once("MUSTER_JOIN=").expect("a token").1;
    (file.to_owned(), token.split(' ').next().unwrap_or_default().to_owned())
}

#[tokio::test]
async fn three_machines_form_cluster_and_fourth_joins() {
    if let Some(need) = missing_requirement() {
        panic!("this test needs {need}");
    }
    let mut machines = Machines::new();
    fs::write(machines.path(1, "cluster.toml"), config().replace("[tls]\n", "")).expect("a file");
    let bare = machines.muster(1, "server --node 1");
    let stderr = String::from_utf8_lossy(&bare.stderr).into_owned();
    assert_eq!(bare.status.code(), Some(2), "{stderr}");
    assert!(stderr.contains("muster tls issue 1 --host 10.77.0.1"), "{stderr}");

    machines.good(1, "tls init");
    for id in 1..=3 {
        machines.good(1, &format!("tls issue {id} --host {}", address(id)));
        for file in [
            "tls/ca.pem",
            &format!("tls/node-{id}.key"),
            &format!("tls/node-{id}.pem"),
        ] {
            machines.copy(file, id);
        }
        fs::write(machines.path(id, "cluster.toml"), config()).expect("a file");
        machines.start(id, "");
    }
    machines.copy("tls/ca.pem", CLIENT_MACHINE);
    let key = eventually("the first key", LONG, || async {
        let created = machines.muster(1, "admin init --config cluster.toml --node 1");
        created.status.success().then_some(created.stdout)
    });
    let key = key.await;
    let unauthenticated = machines.muster(CLIENT_MACHINE, &format!("job list {}", connect_options(1)));
    let stderr = String::from_utf8_lossy(&unauthenticated.stderr).into_owned();
    assert!(
        !unauthenticated.status.success() && stderr.contains("KEY_REQUIRED"),
        "{stderr}"
    );
    machines.key = String::from_utf8_lossy(&key).trim().to_owned();
    let job = machines.enqueue(1).await;
    let plain = machines.muster(
        CLIENT_MACHINE,
        "cluster status --timeout 2s --address http://10.77.0.1:7001",
    );
    let stderr = String::from_utf8_lossy(&plain.stderr).into_owned();
    assert!(!plain.status.success() && stderr.contains("https://"), "{stderr}");

    machines.good(1, "tls issue 2 --host 10.77.0.2 --days 30");
    machines.copy("tls/node-2.key", 2);
    machines.copy("tls/node-2.pem", 2);
    eventually("node 2 shows its new certificate", LONG, || async {
        machines
            .log(2)
            .contains("reloaded the changed certificates")
            .then_some(())
    })
    .await;
    machines.enqueue(2).await;

    let add = format!(
        "cluster add 4 --api 10.77.0.4:7001 --peer 10.77.0.4:7101 {}",
        connect_options(1)
    );
    let stderr = machines.path(CLIENT_MACHINE, "add");
    let adding = machines
        .on(CLIENT_MACHINE)
        .args(add.split_whitespace())
        .stdout(Stdio::null())
        .stderr(File::create(&stderr).expect("a file"))
        .spawn();
    let mut adding = adding.expect("muster starts");
    let shown = eventually("the file for node 4", LONG, || async {
        let stderr = fs::read_to_string(&stderr).unwrap_or_default();
        stderr.contains("--node 4\n").then(|| shown(&stderr))
    });
    let (file, token) = shown.await;
    fs::write(machines.path(4, "cluster.toml"), file).expect("a file");
    machines.start(4, &token);
    let added = eventually("node 4 is a member", LONG, || {
        let ended = adding.try_wait().expect("a child of ours");
        async move { ended }
    });
    assert!(
        added.await.success(),
        "{}",
        fs::read_to_string(&stderr).unwrap_or_default()
    );
    let found = machines.good(CLIENT_MACHINE, &format!("job get {job} --stale {}", connect_options(4)));
    assert!(found.contains(&job), "{found}");
}
