//! Tests how `muster worker run` behaves under a process manager.

use std::path::PathBuf;
use std::process::Command;

use muster_client::{Client, Enqueue, JobId, JobState, RawJob};
use muster_tests::{Cluster, Running, binary, eventually, free_ports};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{LONG, wait_until_killed};

/// The shell script that the worker runs for each job. It records the PIDs of the worker, the command and the command's
/// child, and runs until the job's `.go` file exists. The payload is the script's SIGTERM handler. With the argument
/// `fork`, the script runs in an inner shell, and the outer shell waits for it without handling SIGTERM.
const SCRIPT: &str = r#"
cd "$1"
if [ "$2" = fork ]; then WORKER=$PPID sh "$0" "$1"; exit; fi
trap "$(cat)" TERM
tail -f /dev/null > /dev/null 2>&1 &
echo ${WORKER:-$PPID} $$ $! > "$MUSTER_JOB_ID.new"
mv "$MUSTER_JOB_ID.new" "$MUSTER_JOB_ID"
until [ -e "$MUSTER_JOB_ID.go" ]; do sleep 0.05; done
"#;

/// A `muster worker run` process that is running the command for one job.
struct Fixture {
    worker: Running,
    job: JobId,
    client: Client,
    go: PathBuf,
    /// The PIDs of the worker, the job's command and a child process of that command.
    pids: [u32; 3],
}

impl Fixture {
    /// Starts a worker and waits until its command runs. Each fixture uses a unique kind, so that its worker does not
    /// receive a job that an earlier worker handed back.
    async fn start(cluster: &Cluster, options: &str, argument: &str, on_term: &'static str) -> Self {
        let (client, dir, job) = (cluster.client().await, cluster.path().display(), JobId::new());
        std::fs::write(cluster.path().join("job.sh"), SCRIPT).unwrap();
        let worker = cluster.begin(&format!(
            "worker run {job} {options} -- sh {dir}/job.sh {dir} {argument}"
        ));
        let enqueued = client.enqueue_raw(
            RawJob::new(job.to_string(), on_term),
            Enqueue::new().id(job).max_attempts(1),
        );
        enqueued.await.unwrap();
        let read = async || std::fs::read_to_string(cluster.path().join(job.to_string())).ok();
        let pids = eventually("the command has started", LONG, read).await;
        let pids: Vec<u32> = pids.split_whitespace().map(|pid| pid.parse().unwrap()).collect();
        let go = cluster.path().join(format!("{job}.go"));
        Self {
            worker,
            job,
            client,
            go,
            pids: pids.try_into().unwrap(),
        }
    }

    async fn expect_handed_back(self) {
        self.worker.end().await.assert_success();
        let job = self.client.get(self.job).await.unwrap();
        assert_eq!((job.state, job.crashes, job.failure), (JobState::Available, 0, None));
    }
}

fn kill(signal: &str, pids: &[u32]) {
    // Ignore failures: a process may already have exited because an earlier one received the signal.
    let mut kill = Command::new("sh");
    kill.args(["-c", r#"kill -"$0" "$@""#, signal])
        .args(pids.iter().map(u32::to_string));
    kill.output().unwrap();
}

fn children(parent: u32) -> Vec<u32> {
    let listed = Command::new("pgrep").args(["-P", &parent.to_string()]).output();
    let pids = String::from_utf8(listed.unwrap().stdout).unwrap();
    pids.lines().map(|pid| pid.parse().unwrap()).collect()
}

async fn probe(address: &str, path: &str) -> String {
    let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
    stream
        .write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())
        .await
        .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn command_that_exits_with_0_after_the_drain_period_is_handed_back() {
    let cluster = Cluster::start().await;
    let fixture = Fixture::start(&cluster, "--drain 100ms", "", "exit 0").await;
    kill("TERM", &fixture.pids[..1]);
    fixture.expect_handed_back().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_command_that_exits_with_0_is_cancelled() {
    let cluster = Cluster::start().await;
    let fixture = Fixture::start(&cluster, "--kill-after 1s", "", "exit 0").await;
    fixture.client.cancel(fixture.job).await.unwrap();
    assert_eq!(
        fixture.client.wait(fixture.job, LONG).await.unwrap().state,
        JobState::Cancelled
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signal_to_the_whole_service_hands_commands_back() {
    let cluster = Cluster::start().await;
    for on_term in ["exit 0", "exit 1", "-"] {
        let fixture = Fixture::start(&cluster, "--drain 10m", "", on_term).await;
        // Signal the main process first and then the others, as systemd does with `KillMode=control-group`.
        let [worker, command, child] = fixture.pids;
        let helpers = children(worker).into_iter().filter(|pid| *pid != command);
        kill(
            "TERM",
            &[worker]
                .into_iter()
                .chain(helpers)
                .chain([command, child])
                .collect::<Vec<_>>(),
        );
        fixture.expect_handed_back().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_process_of_a_command_has_until_kill_after_to_clean_up() {
    let cluster = Cluster::start().await;
    let cleanup = "sleep 1; touch cleaned; exit 0";
    let fixture = Fixture::start(&cluster, "--drain 100ms --kill-after 10s", "fork", cleanup).await;
    kill("TERM", &fixture.pids[..1]);
    fixture.expect_handed_back().await;
    assert!(cluster.path().join("cleaned").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_do_not_outlive_a_killed_worker() {
    let cluster = Cluster::start().await;
    let fixture = Fixture::start(&cluster, "", "", "").await;
    kill("KILL", &fixture.pids[..1]);
    for pid in fixture.pids {
        wait_until_killed(pid).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sighup_drains_the_worker_and_makes_it_unready() {
    let cluster = Cluster::start().await;
    let address = format!("127.0.0.1:{}", free_ports(1)[0]);
    let options = format!("--drain 10m --health-address {address}");
    let fixture = Fixture::start(&cluster, &options, "", "exit 1").await;
    let second = cluster.muster(&format!("worker run other {options} -- true")).await;
    second.assert_failure(&["cannot listen", &address]);
    let responds = async |path, text| probe(&address, path).await.contains(text).then_some(());
    eventually("the worker is ready", LONG, || responds("/ready", "200 OK")).await;

    kill("HUP", &fixture.pids[..1]);
    eventually("the worker is not ready", LONG, || responds("/ready", "shutting down")).await;
    assert!(probe(&address, "/live").await.contains("200 OK"));
    std::fs::write(&fixture.go, "").unwrap();
    fixture.worker.end().await.assert_success();
    let job = fixture.client.get(fixture.job).await.unwrap();
    assert_eq!((job.state, job.attempts), (JobState::Succeeded, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs a PID namespace")]
async fn as_pid_1_the_worker_reaps_orphans_and_stops_on_sigterm() {
    // `kill -0` succeeds for a zombie.
    const SCRIPT: &str = r"
        orphan=$(setsid sleep 0.1 > /dev/null 2>&1 & echo $!)
        while kill -0 $orphan; do sleep 0.05; done
        kill -TERM 1";
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let job = client
        .enqueue_raw(RawJob::new("script", ""), Enqueue::new())
        .await
        .unwrap()
        .id;
    let container = tokio::process::Command::new("unshare")
        .args(["--user", "--map-root-user", "--pid", "--fork", "--kill-child"])
        .arg(binary())
        .args(["worker", "run", "script", "--", "sh", "-c", SCRIPT])
        .env("MUSTER_ADDRESS", cluster.addresses().join(","))
        .env("XDG_CONFIG_HOME", "/nonexistent")
        .kill_on_drop(true)
        .output();
    let output = tokio::time::timeout(LONG, container)
        .await
        .expect("the orphan is reaped")
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(client.get(job).await.unwrap().state, JobState::Succeeded);
}
