//! Tests that data from each release opens completely: after a clean shutdown, after SIGKILL, and from a backup with
//! its log archive.
//!
//! The data is in `tests/released`, where `make.py` generated it with each release's binary.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use muster_tests::{Cluster, eventually, muster};
use serde_json::Value;

/// The fields of a listed tenant, queue, kind, limit or held ordering key that must match what an earlier release
/// recorded. The remaining fields count current activity, and change over time.
const SETTINGS: [&str; 16] = [
    "name",
    "names",
    "tenants",
    "level",
    "note",
    "paused",
    "weight",
    "aging_ms",
    "guaranteed_slots",
    "payload_bytes_max",
    "quota",
    "rate",
    "concurrency",
    "shared",
    "held_by",
    "ordering_key",
];

/// Unpacks the data directories and backup that an earlier release wrote into the directory of a prepared cluster, and
/// returns the path of the unpacked data.
fn unpack(release: &str, cluster: &Cluster) -> PathBuf {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("released/{release}.tar.gz"));
    let into = cluster.path().join("released");
    std::fs::create_dir(&into).unwrap();
    let unpacked = Command::new("tar")
        .arg("-xzf")
        .arg(archive)
        .arg("-C")
        .arg(&into)
        .status();
    assert!(unpacked.expect("tar starts").success());
    into
}

/// Asserts that `now` contains every value in `before`. Additional fields are allowed.
fn assert_contains(what: &str, before: &Value, now: &Value) {
    match (before, now) {
        (Value::Object(before), Value::Object(now)) => {
            for (key, value) in before {
                assert_contains(&format!("{what}.{key}"), value, now.get(key).unwrap_or(&Value::Null));
            }
        }
        (Value::Array(before), Value::Array(now)) => {
            assert_eq!(before.len(), now.len(), "{what}");
            for (at, (before, now)) in before.iter().zip(now).enumerate() {
                assert_contains(&format!("{what}[{at}]"), before, now);
            }
        }
        _ => assert_eq!(before, now, "{what}"),
    }
}

fn settings(rows: &Value) -> Value {
    let row = |row: &Value| {
        let settings = SETTINGS.iter().map(|key| ((*key).to_owned(), row[key].clone()));
        Value::Object(settings.collect())
    };
    rows.as_array().unwrap().iter().map(row).collect()
}

fn by_id(jobs: &Value) -> BTreeMap<&str, &Value> {
    let jobs = jobs.as_array().unwrap().iter();
    jobs.map(|job| (job["id"].as_str().unwrap(), job)).collect()
}

/// Compares the cluster's jobs and settings with the command output that an earlier release recorded when it wrote the
/// data.
async fn compare(cluster: &Cluster, recorded: &Value) {
    let mut listed = Vec::new();
    for tenant in ["shop", "docs"] {
        let line = format!("job list --tenant {tenant} --limit 100000 -o json");
        listed.extend(cluster.muster(&line).await.json().as_array().unwrap().clone());
    }
    let listed = Value::Array(listed);
    let now = by_id(&listed);
    let before = by_id(&recorded["listed"]);
    assert!(before.len() > 300, "{} jobs were stored", before.len());
    for (id, job) in before {
        assert_contains(id, job, now.get(id).copied().unwrap_or(&Value::Null));
    }
    for job in recorded["whole"].as_array().unwrap() {
        let (id, tenant) = (job["id"].as_str().unwrap(), job["tenant"].as_str().unwrap());
        let line = format!("job get --tenant {tenant} {id} -o json");
        assert_contains(id, job, &cluster.muster(&line).await.json());
    }
    for (name, line) in [
        ("tenants", "tenant list"),
        ("queues", "queue list --tenant shop"),
        ("kinds", "kind list --tenant shop"),
        ("limits", "limit list --all-tenants"),
        ("held", "queue held strict --tenant shop"),
    ] {
        let now = cluster.muster(&format!("{line} -o json")).await.json();
        assert_contains(name, &settings(&recorded[name]), &settings(&now));
    }
    // Compare the record types of later releases, which are keyed by the command that prints them.
    for (line, before) in recorded["commands"].as_object().into_iter().flatten() {
        assert_contains(line, before, &cluster.muster(line).await.json());
    }
}

fn read_recorded(released: &Path, form: &str) -> Value {
    let bytes = std::fs::read(released.join(format!("{form}.json"))).unwrap();
    let mut recorded: Value = serde_json::from_slice(&bytes).unwrap();
    // The data of 0.1 has a job with a delay of 90 days, whose state depends on today's date.
    for list in ["listed", "whole"] {
        for job in recorded[list].as_array_mut().unwrap() {
            if job["state"] == "scheduled" && job["run_at"].is_null() {
                let fields = job.as_object_mut().unwrap();
                fields.remove("state");
                fields.remove("changed_index");
            }
        }
    }
    recorded
}

/// The data of 0.4 and later releases has jobs that are suspended until they receive the signal `approval`.
async fn resume_suspended_jobs(cluster: &Cluster, recorded: &Value) {
    let jobs = recorded["whole"].as_array().unwrap().iter();
    for job in jobs.filter(|job| job["suspended"] == true) {
        let (id, kind) = (job["id"].as_str().unwrap(), job["kind"].as_str().unwrap());
        let signal = format!("job signal --tenant shop {id} approval");
        cluster.muster(&signal).await.assert_success();
        let fetch = format!("worker fetch --tenant shop {kind} -o json");
        assert_eq!(cluster.muster(&fetch).await.json()[0]["id"], id);
    }
}

async fn opens(release: &str, form: &str) {
    let mut cluster = Cluster::prepare("");
    let released = unpack(release, &cluster);
    for id in cluster.ids() {
        std::fs::rename(released.join(format!("{form}/node-{id}")), cluster.data(id)).unwrap();
        cluster.set_arguments(id, &["--moved"]);
    }
    cluster.start_all();
    cluster.leader().await;
    let recorded = read_recorded(&released, form);
    compare(&cluster, &recorded).await;
    // Once the current feature level has written to the old data, the cluster must restart normally and return the same
    // results.
    let upgraded = async || (cluster.muster("cluster upgrade").await.code == Some(0)).then_some(());
    eventually("the cluster is upgraded", Duration::from_secs(40), upgraded).await;
    cluster.kill_all();
    cluster.start_all();
    cluster.agree().await;
    compare(&cluster, &recorded).await;
    resume_suspended_jobs(&cluster, &recorded).await;
}

async fn restores(release: &str) {
    let mut cluster = Cluster::prepare("");
    let released = unpack(release, &cluster);
    let table = format!(
        "\n[backup]\nurl = \"{0}/backup\"\nsign_key = \"{0}/backup.key\"\ninterval = \"0s\"\n",
        released.display()
    );
    let config = cluster.config() + &table;
    cluster.ids().into_iter().for_each(|id| cluster.set_config(id, &config));
    let file = cluster.config_file(1).display().to_string();
    let restored = muster(&["backup", "restore", "--config", &file, "--all-nodes"], &[]).await;
    restored.assert_success();
    cluster.start_all();
    cluster.leader().await;
    let recorded = read_recorded(&released, "killed");
    compare(&cluster, &recorded).await;
    resume_suspended_jobs(&cluster, &recorded).await;
}

macro_rules! release_tests {
    ($module:ident, $release:literal) => {
        mod $module {
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn data_opens_after_clean_shutdown() {
                super::opens($release, "stopped").await;
            }

            /// Much of the log has yet to be replayed. The replay must grant the same leases at the same log positions,
            /// or finished jobs would run again.
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn data_opens_after_kill() {
                super::opens($release, "killed").await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn backup_can_be_restored() {
                super::restores($release).await;
            }
        }
    };
}

release_tests!(release_0_1, "0.1");
release_tests!(release_0_2, "0.2");
release_tests!(release_0_3, "0.3");
release_tests!(release_0_4, "0.4");
release_tests!(release_0_5, "0.5");
