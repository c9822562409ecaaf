//! Tests backups under load and node failures, and restores into new clusters.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

mod archive;
mod drill;
#[cfg(target_os = "linux")]
mod memory;
mod mount_point;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use muster_client::{Client, Enqueue, JobState, ListJobs, RawJob};
use muster_tests::{Cluster, CommandOutput, NodePorts, RawWorker, call_json, eventually, muster};
use serde_json::json;
use tokio::process::{Child, Command};

const SECOND: Duration = Duration::from_secs(1);
const LONG: Duration = Duration::from_secs(40);

/// Returns the `[backup]` table of `cluster.toml` for storing backups at `url`, followed by the settings in `more`.
/// Generates the signing key in `dir` if it does not exist yet.
async fn table(dir: &Path, url: &str, more: &str) -> String {
    let key = dir.join("backup.key");
    if !key.exists() {
        let generated = muster(&["backup", "keygen", &text(&key)], &[]).await;
        assert_eq!(generated.code, Some(0), "{}", generated.stderr);
    }
    format!(
        "\n[backup]\nurl = \"{url}\"\nsign_key = \"{}\"\ninterval = \"0s\"\narchive_interval = \"200ms\"\n{more}",
        key.display()
    )
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

/// Prepares a cluster that writes backups to `url`, or by default to a new temporary directory. Returns the directory,
/// the `[backup]` table and the cluster.
async fn cluster(url: Option<&str>, more: &str) -> (tempfile::TempDir, String, Cluster) {
    let dir = tempfile::Builder::new().prefix("muster-backup-").tempdir().unwrap();
    let url = url.map_or_else(|| text(&dir.path().join("backups")), str::to_owned);
    let table = table(dir.path(), &url, more).await;
    (dir, table.clone(), Cluster::prepare(&table))
}

/// Prepares a cluster of one node in the subdirectory `name` of `dir`.
fn single_node(dir: &Path, name: &str, tables: &str) -> Cluster {
    let path = dir.join(name);
    std::fs::create_dir(&path).unwrap();
    Cluster::prepare_in(&path, &NodePorts::choose(1), tables, |_| Vec::new())
}

/// Starts a cluster, creates its first backup, and returns a client.
async fn start_and_back_up(cluster: &mut Cluster) -> Client {
    cluster.start_all();
    created(create(cluster, cluster.leader().await)).await;
    cluster.client().await
}

/// Restores all nodes of a cluster that has not started yet.
async fn restore_into(cluster: &Cluster, options: &[&str]) -> CommandOutput {
    let file = text(cluster.config_file(1));
    let arguments = ["backup", "restore", "-o", "json", "--all-nodes", "--config", &file];
    muster(&[&arguments, options].concat(), &[]).await
}

/// Opens a worker session that accepts one job of the kind `held` and never reports it.
async fn hold(address: &str) -> RawWorker {
    let worker = RawWorker::open(address, "default", "held", 600 * SECOND).await;
    worker.credit(1).await;
    worker
}

fn job(kind: &str) -> RawJob {
    RawJob::new(kind, &b"payload"[..])
}

/// Producers that enqueue jobs until they are stopped, and record the acknowledged ids.
struct Load {
    stopped: Arc<AtomicBool>,
    count: Arc<AtomicUsize>,
    callers: Vec<tokio::task::JoinHandle<BTreeSet<String>>>,
}

impl Load {
    fn start(client: &Client, callers: usize) -> Self {
        let (stopped, count) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let caller = |_| {
            let (client, stopped, count) = (client.clone(), stopped.clone(), count.clone());
            tokio::spawn(async move {
                let mut ids = BTreeSet::new();
                while !stopped.load(Ordering::Relaxed) {
                    let enqueued = client.enqueue_raw(job("load"), Enqueue::new()).await;
                    ids.insert(enqueued.expect("done within 30 s").id.to_string());
                    count.fetch_add(1, Ordering::Relaxed);
                }
                ids
            })
        };
        let callers = (0..callers).map(caller).collect();
        Self {
            stopped,
            count,
            callers,
        }
    }

    async fn wait_for_more(&self, jobs: usize) {
        let until = self.count.load(Ordering::Relaxed) + jobs;
        eventually("more enqueues are acknowledged", LONG, || async {
            (self.count.load(Ordering::Relaxed) >= until).then_some(())
        })
        .await;
    }

    async fn stop(self) -> BTreeSet<String> {
        self.stopped.store(true, Ordering::Relaxed);
        let mut ids = BTreeSet::new();
        for caller in self.callers {
            ids.extend(caller.await.unwrap());
        }
        ids
    }
}

async fn states(client: &Client) -> Vec<(String, JobState)> {
    let mut found = Vec::new();
    let mut filter = ListJobs {
        page_size: 1_000,
        ..ListJobs::default()
    };
    loop {
        let page = client.list(&filter).await.unwrap();
        found.extend(page.jobs.into_iter().map(|job| (job.id, job.state)));
        match page.next {
            Some(next) => filter.page = Some(next),
            None => return found,
        }
    }
}

/// Waits until all nodes have the same applied index and state hash, and returns both.
async fn settled(cluster: &Cluster) -> (u64, u64) {
    let ids = cluster.ids();
    eventually("all nodes at one index", LONG, || async {
        let mut seen = BTreeSet::new();
        for id in &ids {
            let status = cluster.status(*id).await?;
            seen.insert((status.applied_index, status.state_hash));
        }
        (seen.len() == 1).then(|| seen.pop_first()).flatten()
    })
    .await
}

async fn archived(client: &Client, index: u64) {
    eventually("the log is archived", LONG, || async {
        let status = client.backup_status().await.ok()?;
        status
            .archive
            .filter(|archive| archive.active && archive.archived_index >= index)
    })
    .await;
}

/// Spawns `muster backup create` against node `id`.
fn create(cluster: &Cluster, id: u64) -> Child {
    Command::new(muster_tests::binary())
        .args(["backup", "create", "-o", "json", "--address", &cluster.address(id)])
        .stdin(std::process::Stdio::null())
        .stdout(std::process::Stdio::piped())
        .stderr(std::process::Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap()
}

async fn created(backup_process: Child) -> serde_json::Value {
    let output = tokio::time::timeout(LONG, backup_process.wait_with_output())
        .await
        .unwrap()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

fn hash(value: &serde_json::Value) -> u64 {
    u64::from_str_radix(value["state_hash"].as_str().unwrap(), 16).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_reproduces_exact_cluster_state() {
    let (dir, table, mut old) = cluster(None, "").await;
    old.start_all();
    old.leader().await;
    let client = old.client().await;
    let load = Load::start(&client, 8);
    load.wait_for_more(500).await;
    let at = old.leader().await;
    let first = created(create(&old, at)).await;
    load.wait_for_more(500).await;
    // Kill the leader, which archives the log. The new leader continues from the end of the archive.
    old.kill(at);
    load.wait_for_more(500).await;
    old.start_node(at);
    let leader = old.leader().await;
    // Kill the leader while it is creating a backup.
    let backup_process = create(&old, leader);
    eventually("the backup has started", LONG, || async {
        let running = old.log(leader).contains("backup completed") || running(dir.path());
        running.then_some(())
    })
    .await;
    old.kill(leader);
    let interrupted = backup_process.wait_with_output().await.unwrap();
    old.start_node(leader);
    load.wait_for_more(500).await;
    // One job is running at the restore point.
    let held = client.enqueue_raw(job("held"), Enqueue::new()).await.unwrap();
    let mut worker = hold(&old.address(old.leader().await)).await;
    let lease = worker.job(LONG).await;
    assert_eq!(lease.id, held.id.to_string());
    let mut ids = load.stop().await;
    ids.insert(held.id.to_string());
    worker.stop_heartbeats();
    let (index, state_hash) = settled(&old).await;
    archived(&client, index).await;

    let file = text(old.config_file(1));
    let list = muster(&["backup", "list", "-o", "json", "--config", &file], &[])
        .await
        .json();
    let complete = list[0]["backups"].as_array().unwrap().len();
    let expected = 1 + usize::from(interrupted.status.success());
    assert_eq!(complete, expected, "a backup that was interrupted is not there: {list}");
    let id = first["id"].as_str().unwrap();
    let verified = muster(&["backup", "verify", id, "-o", "json", "--config", &file], &[])
        .await
        .json();
    assert!(verified["reaches_index"].as_u64().unwrap() >= index, "{verified}");

    let mut new = old.prepare_nested("new", &table);
    let file = text(new.config_file(1));
    let index_text = index.to_string();
    let restore = [
        "backup",
        "restore",
        "-o",
        "json",
        "--all-nodes",
        "--config",
        &file,
        "--at",
        &index_text,
    ];
    let restored = muster(&restore, &[]).await.json();
    assert_eq!(
        (restored["log_index"].as_u64(), hash(&restored)),
        (Some(index), state_hash),
        "{restored}"
    );
    let again = muster(&restore, &[]).await;
    assert!(
        again.code == Some(1) && again.stderr.contains("is not empty"),
        "{again:?}"
    );
    old.kill_all();
    drop(client);

    new.start_all();
    new.leader().await;
    let client = new.client().await;
    let found = states(&client).await;
    let seen: BTreeSet<_> = found.iter().map(|(id, _)| id.clone()).collect();
    assert_eq!(seen, ids, "exactly the acknowledged jobs are restored");
    let again = client.get(held.id).await.unwrap();
    assert_eq!(
        (again.state, again.attempts, again.crashes),
        (JobState::Available, 0, 0)
    );
    let mut worker = hold(&new.address(1)).await;
    let renewed = worker.job(LONG).await;
    assert!(
        renewed.id == lease.id && renewed.fence > lease.fence,
        "{} after {}",
        renewed.fence,
        lease.fence
    );
    client.enqueue_raw(job("more"), Enqueue::new()).await.unwrap();
    new.agree().await;
    // The restored cluster's archive is stored separately from that of the source cluster.
    let status = client.cluster_status().await.unwrap();
    archived(&client, status.applied_index).await;
    let list = muster(&["backup", "list", "-o", "json", "--config", &file], &[])
        .await
        .json();
    let clusters: BTreeSet<_> = list
        .as_array()
        .unwrap()
        .iter()
        .map(|cluster| cluster["cluster"].to_string())
        .collect();
    assert_eq!(clusters.len(), 2);
    assert!(clusters.contains(&format!("\"{}\"", status.cluster_id)));
    // A command that names no cluster applies to the running one.
    let leader = new.leader().await;
    let own = created(create(&new, leader)).await;
    let verified = muster(&["backup", "verify", "-o", "json", "--config", &file], &[])
        .await
        .json();
    assert_eq!(verified["id"], own["id"], "{verified}");
    assert_eq!(verified["cluster"], status.cluster_id.as_str());
    // Every node reports the latest backup, regardless of which node created it.
    for id in new.ids() {
        let known = muster(&["backup", "status", "-o", "json", "--address", &new.address(id)], &[])
            .await
            .json();
        assert_eq!(known["last_id"], own["id"], "{known}");
        assert_eq!(known["last_log_index"], own["log_index"]);
    }
    // A node of the old cluster cannot join the new one.
    let exit = new
        .run_to_exit(
            &new.config().replacen("data = \"node-1\"", "data = \"../node-1\"", 1),
            1,
        )
        .await;
    assert!(matches!(exit.code, Some(3 | 4)), "{exit:?}");
}

/// Returns whether the backup location under `dir` contains the marker of an operation in progress, such as a backup.
fn running(dir: &Path) -> bool {
    let Ok(clusters) = std::fs::read_dir(dir.join("backups")) else {
        return false;
    };
    let mut clusters = clusters.filter_map(Result::ok);
    clusters.any(|cluster| {
        let running = std::fs::read_dir(cluster.path().join("running"));
        running.is_ok_and(|mut entries| entries.next().is_some())
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_disconnect_aborts_backup() {
    let (dir, _, mut cluster) = cluster(None, "bandwidth = \"64KiB\"\narchive = false\n").await;
    cluster.start_all();
    let leader = cluster.leader().await;
    let client = cluster.client().await;
    for at in 0..16_u64 {
        let mut noise = at + 1;
        let next = || {
            noise ^= noise << 13;
            noise ^= noise >> 7;
            noise ^= noise << 17;
            noise as u8
        };
        let payload: Vec<u8> = std::iter::repeat_with(next).take(512 << 10).collect();
        client
            .enqueue_raw(RawJob::new("large", payload), Enqueue::new())
            .await
            .unwrap();
    }
    let mut backup_process = create(&cluster, leader);
    eventually("the backup has started", LONG, || async {
        running(dir.path()).then_some(())
    })
    .await;
    backup_process.kill().await.unwrap();
    eventually("the backup is aborted", LONG, || async {
        (!running(dir.path())).then_some(())
    })
    .await;
    let file = text(cluster.config_file(1));
    let list = muster(&["backup", "list", "-o", "json", "--config", &file], &[])
        .await
        .json();
    let found = list
        .as_array()
        .unwrap()
        .iter()
        .flat_map(|cluster| cluster["backups"].as_array().unwrap());
    assert_eq!(found.count(), 0, "{list}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_backup_configuration_is_reported() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let address = cluster.address(leader);
    let rejected = muster(&["backup", "create", "-o", "json", "--address", &address], &[]).await;
    assert_eq!(rejected.code, Some(1), "{rejected:?}");
    let error: serde_json::Value = serde_json::from_str(&rejected.stderr).unwrap();
    assert_eq!(error["error"]["reason"], "BACKUPS_NOT_CONFIGURED");
    let status = muster(&["backup", "status", "-o", "json", "--address", &address], &[])
        .await
        .json();
    assert!(status["location"].is_null());
    let file = text(cluster.config_file(1));
    let without_url = muster(&["backup", "list", "--config", &file], &[]).await;
    assert!(
        without_url.code == Some(2) && without_url.stderr.contains("--url"),
        "{without_url:?}"
    );
    let location = text(&cluster.path().join("nothing"));
    let empty = ["backup", "verify", "--url", &location, "--any-signer"];
    let missing = muster(&empty, &[]).await;
    assert!(
        missing.code == Some(2) && missing.stderr.contains("the directory does not exist"),
        "{missing:?}"
    );
    std::fs::create_dir(&location).unwrap();
    let without_key = muster(&["backup", "verify", "--config", &file, "--url", &location], &[]).await;
    assert!(
        without_key.code == Some(2) && without_key.stderr.contains("--verify-key"),
        "{without_key:?}"
    );
    let empty = muster(&empty, &[]).await;
    assert!(
        empty.code == Some(3) && empty.stderr.contains("any cluster"),
        "{empty:?}"
    );
    let elsewhere = "\n[backup]\nurl = \"ftp://x/y\"\nunsigned = true\n";
    let elsewhere = format!("{}{elsewhere}", cluster.config());
    let exit = cluster.run_to_exit(&elsewhere, 1).await;
    assert!(matches!(exit.code, Some(2 | 3)), "{exit:?}");
}

/// An S3-compatible server from the Python package `moto`.
struct Moto {
    child: Child,
    endpoint: String,
}

impl Moto {
    async fn start(dir: &Path) -> Self {
        let port = muster_tests::free_ports(1)[0].to_string();
        let log = std::fs::File::create(dir.join("moto.log")).unwrap();
        let child = Command::new("moto_server")
            .args(["-H", "127.0.0.1", "-p", &port])
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .stdin(std::process::Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .expect("this test needs moto_server, which scripts/test installs");
        let endpoint = format!("http://127.0.0.1:{port}");
        eventually("the S3 server listens", LONG, || async {
            tokio::net::TcpStream::connect(format!("127.0.0.1:{port}")).await.ok()
        })
        .await;
        Self { child, endpoint }
    }

    fn environment(&self) -> Vec<(&'static str, &str)> {
        vec![
            ("AWS_ENDPOINT", &self.endpoint),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_REGION", "us-east-1"),
            ("AWS_ACCESS_KEY_ID", "test"),
            ("AWS_SECRET_ACCESS_KEY", "test"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
        ]
    }

    /// Creates an S3 bucket with a PUT request.
    async fn bucket(&self, name: &str) {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let host = self.endpoint.trim_start_matches("http://");
        let mut stream = tokio::net::TcpStream::connect(host).await.unwrap();
        let request = format!(
            "PUT /{name} HTTP/1.1\r\nHost: {host}\r\nAuthorization: AWS4-HMAC-SHA256 Credential=test/20260101/us-east-1/s3/aws4_request, \
             SignedHeaders=host, Signature=0\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_and_restore_work_with_s3() {
    let scratch = tempfile::tempdir().unwrap();
    let mut moto = Moto::start(scratch.path()).await;
    moto.bucket("backups").await;
    let (_dir, table, mut old) = cluster(Some("s3://backups/some/prefix"), "").await;
    let environment = moto.environment();
    for id in old.ids() {
        for (name, value) in &environment {
            old.set_environment(id, name, value);
        }
    }
    old.start_all();
    let leader = old.leader().await;
    let client = old.client().await;
    let load = Load::start(&client, 4);
    load.wait_for_more(200).await;
    let backup = created(create(&old, leader)).await;
    load.wait_for_more(200).await;
    let ids = load.stop().await;
    let (index, state_hash) = settled(&old).await;
    archived(&client, index).await;
    let file = text(old.config_file(1));
    let verified = muster(&["backup", "verify", "-o", "json", "--config", &file], &environment)
        .await
        .json();
    assert_eq!(verified["id"], backup["id"]);
    let mut new = old.prepare_nested("new", &table);
    for id in new.ids() {
        for (name, value) in &environment {
            new.set_environment(id, name, value);
        }
    }
    let file = text(new.config_file(1));
    let restore = ["backup", "restore", "-o", "json", "--all-nodes", "--config", &file];
    let restored = muster(&restore, &environment).await.json();
    assert!(restored["log_index"].as_u64() >= Some(index), "{restored}");
    if restored["log_index"].as_u64() == Some(index) {
        assert_eq!(hash(&restored), state_hash);
    }
    old.kill_all();
    drop(client);
    new.start_all();
    new.leader().await;
    let client = new.client().await;
    let found: BTreeSet<_> = states(&client).await.into_iter().map(|(id, _)| id).collect();
    assert_eq!(found, ids);
    let keep_none = ["backup", "prune", "-o", "json", "--config", &file, "--from-cluster"];
    let from = restored["from_cluster"].as_str().unwrap();
    let pruned = muster(
        &[&keep_none[..], &[from, "--keep", "1", "--keep-for", "0s"]].concat(),
        &environment,
    )
    .await
    .json();
    assert_eq!(pruned["kept"].as_array().unwrap().len(), 1);
    // If the object store is unreachable, the node reports the error and continues to serve.
    moto.child.kill().await.unwrap();
    client.enqueue_raw(job("more"), Enqueue::new()).await.unwrap();
    eventually("the archive error is reported", LONG, || async {
        let status = client.backup_status().await.ok()?;
        status.archive.and_then(|archive| archive.error)
    })
    .await;
    client.enqueue_raw(job("more"), Enqueue::new()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn suspended_job_survives_failover_restart_and_restore() {
    /// Calls the leader through the JSON API.
    async fn call(cluster: &Cluster, rpc: &str, request: serde_json::Value) -> serde_json::Value {
        let response = call_json(&cluster.address(cluster.leader().await), rpc, request).await;
        assert!(response.get("code").is_none(), "{rpc}: {response}");
        response
    }
    let fetch = async |cluster: &Cluster, kind: &str| {
        let request = json!({ "kinds": [{ "kind": kind }] });
        call(cluster, "WorkerService/FetchJobs", request).await["jobs"][0].take()
    };
    let (_dir, table, mut old) = cluster(None, "").await;
    old.start_all();
    call(&old, "JobService/Enqueue", json!({ "job": { "kind": "order" } })).await;
    let run = fetch(&old, "order").await;
    let steps = json!([
        { "name": "pack", "child": { "job": { "kind": "pack" } } },
        { "name": "approval", "signal": { "number": 1 } },
        { "name": "limit", "timer": { "delay": "86400s" } },
    ]);
    let open = json!({ "jobId": run["id"], "fence": run["fence"], "steps": steps });
    call(&old, "WorkerService/OpenSteps", open).await;
    let awaited = json!([{ "name": "pack" }, { "name": "approval", "signalNumber": 1 }, { "name": "limit" }]);
    let report = json!({ "jobId": run["id"], "fence": run["fence"], "suspended": { "steps": awaited, "count": 2 } });
    call(&old, "WorkerService/ReportAttempt", json!({ "report": report })).await;

    let leader = old.leader().await;
    old.kill(leader);
    let signal = json!({ "id": run["id"], "name": "approval", "payload": { "json": "ada" } });
    call(&old, "JobService/SignalJob", signal).await;
    for id in old.ids().into_iter().filter(|id| *id != leader) {
        old.terminate(id).await;
    }
    old.start_all();
    let job = call(&old, "JobService/GetJob", json!({ "id": run["id"] })).await["job"].take();
    assert_eq!(job["suspended"], true, "{job}");
    created(create(&old, old.leader().await)).await;

    let mut new = old.prepare_nested("new", &table);
    let file = text(new.config_file(1));
    muster(&["backup", "restore", "--all-nodes", "--config", &file], &[])
        .await
        .assert_success();
    old.kill_all();
    new.start_all();
    let pack = fetch(&new, "pack").await;
    let report = json!({ "jobId": pack["id"], "fence": pack["fence"], "succeeded": { "resultJson": 3 } });
    call(&new, "WorkerService/ReportAttempt", json!({ "report": report })).await;
    let timeline = fetch(&new, "order").await["timeline"].take();
    assert_eq!(timeline[0]["resultJson"], 3, "{timeline}");
    assert_eq!(timeline[1]["payload"]["json"], "ada");
    assert_eq!(timeline[2]["state"], "STEP_STATE_PENDING");
}
