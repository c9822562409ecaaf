//! Tests that a node detects a corrupt data directory and refills it (repairs it with data from its peers) without data
//! loss.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use muster_client::{Client, Context, Enqueue, JobError, JobId, JobState, RawJob, RawPayload, Worker};
use muster_tests::{Cluster, damage, eventually};
use tokio::sync::oneshot;

const LONG: Duration = Duration::from_mins(1);

async fn enqueue(client: &Client, count: usize) -> Vec<JobId> {
    let mut ids = Vec::new();
    for _ in 0..count {
        let job = RawJob::new("echo", vec![7_u8; 2_000]);
        ids.push(client.enqueue_raw(job, Enqueue::new()).await.unwrap().id);
    }
    ids
}

/// Runs a worker until all the given jobs have succeeded.
async fn run_all(client: &Client, ids: &[JobId]) {
    let handler = |payload: RawPayload, _: Context| async move { Ok::<_, JobError>(payload.data) };
    let worker = Worker::builder(client)
        .concurrency(64)
        .raw_handler("echo", handler)
        .build()
        .unwrap();
    let (stop, stopped) = oneshot::channel::<()>();
    let running = tokio::spawn(async move {
        let _ = worker.run_until(async { drop(stopped.await) }).await;
    });
    for id in ids {
        eventually("the job succeeds", LONG, || async {
            let job = client.get(*id).await.ok()?;
            (job.state == JobState::Succeeded).then_some(())
        })
        .await;
    }
    stop.send(()).unwrap();
    running.await.unwrap();
}

async fn refilled(cluster: &Cluster, node: u64) {
    eventually("the node is refilled", LONG, || async {
        let status = cluster.status(node).await?;
        (!status.storage.refilling && cluster.log(node).contains("refill complete")).then_some(())
    })
    .await;
}

async fn assert_all_exist(client: &Client, ids: &[JobId]) {
    for id in ids {
        client.get(*id).await.expect("an acknowledged job is there");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_nodes_are_refilled_automatically() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let mut ids = enqueue(&client, 300).await;
    for (what, leads, broken) in [
        ("log of a follower", false, damage::corrupt_log as fn(&std::path::Path)),
        ("log of the leader", true, damage::corrupt_log),
        ("state of the leader", true, damage::corrupt_state),
    ] {
        let leader = cluster.leader().await;
        let victim = if leads { leader } else { cluster.follower().await };
        if what.starts_with("state") {
            // Shut down cleanly so that the state is flushed.
            cluster.terminate(victim).await;
        } else {
            cluster.kill(victim);
        }
        broken(&cluster.data(victim));
        // The other nodes continue to accept jobs.
        ids.extend(enqueue(&client, 20).await);
        let started = Instant::now();
        cluster.start_node(victim);
        refilled(&cluster, victim).await;
        println!("{what}: whole again after {:?}", started.elapsed());
        cluster.agree().await;
        let log = cluster.log(victim);
        assert!(
            log.contains("the data is corrupt") && log.contains("does not vote"),
            "{log}"
        );
        eventually("the corrupt data is deleted", LONG, || async {
            (!cluster.data(victim).join("damaged").exists()).then_some(())
        })
        .await;
        // The refilled node votes again: with another node down, the majority depends on it.
        let leader = cluster.leader().await;
        let third = cluster.ids().into_iter().find(|id| *id != victim && *id != leader);
        let third = third.unwrap();
        cluster.kill(third);
        ids.extend(enqueue(&client, 5).await);
        cluster.start_node(third);
    }
    cluster.agree().await;
    assert_all_exist(&client, &ids).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refill_resumes_after_node_is_killed() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let ids = enqueue(&client, 200).await;
    let victim = cluster.follower().await;
    cluster.kill(victim);
    damage::corrupt_log(&cluster.data(victim));
    // Kill the node at each stage: just after the corrupt data has been moved aside, midway, and near the end.
    for pause in [0, 5, 40, 160] {
        cluster.start_node(victim);
        eventually("the corrupt data is moved aside", LONG, || async {
            (cluster.data(victim).join("damaged").exists() || !cluster.status(victim).await?.storage.refilling)
                .then_some(())
        })
        .await;
        tokio::time::sleep(Duration::from_millis(pause)).await;
        cluster.kill(victim);
    }
    cluster.start_node(victim);
    eventually("the node is refilled", LONG, || async {
        let status = cluster.status(victim).await?;
        (!status.storage.refilling).then_some(())
    })
    .await;
    cluster.agree().await;
    assert_all_exist(&client, &ids).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_its_votes_must_be_replaced() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let ids = enqueue(&client, 10).await;
    let victim = cluster.follower().await;
    cluster.kill(victim);
    let (data, saved) = (cluster.data(victim), cluster.path().join("kept"));
    damage::copy(&data, &saved);
    damage::corrupt_marks(&data);
    let exit = cluster.run_to_exit(&cluster.config(), victim).await;
    assert_eq!(exit.code, Some(4), "{exit:?}");
    let command = format!("muster cluster replace {victim} NEW_ID");
    assert!(exit.stderr.contains(&command), "{exit:?}");
    let rebuilt = cluster
        .muster_in_dir(&[
            "node",
            "rebuild",
            "--config",
            "cluster-1.toml",
            "--node",
            &victim.to_string(),
        ])
        .await;
    assert_eq!(rebuilt.code, Some(4), "{rebuilt:?}");
    assert!(rebuilt.stderr.contains(&command), "{rebuilt:?}");

    // An outdated copy of the whole directory is rejected too, although only the peers can detect it. Run the node from
    // the copy first, so that the copy becomes outdated.
    std::fs::remove_dir_all(&data).unwrap();
    damage::copy(&saved, &data);
    cluster.start_node(victim);
    cluster.agree().await;
    assert_all_exist(&client, &enqueue(&client, 10).await).await;
    cluster.agree().await;
    cluster.kill(victim);
    assert_all_exist(&client, &enqueue(&client, 10).await).await;
    std::fs::remove_dir_all(&data).unwrap();
    damage::copy(&saved, &data);
    let exit = cluster.run_to_exit(&cluster.config(), victim).await;
    assert_eq!(exit.code, Some(4), "{exit:?}");
    assert!(
        exit.stderr.contains("is an outdated copy") && exit.stderr.contains(&command),
        "{exit:?}"
    );
    assert_all_exist(&client, &ids).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_majority_waits_and_deletes_no_data() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let ids = enqueue(&client, 50).await;
    cluster.kill_all();
    let saved = cluster.path().join("kept");
    for victim in [2, 3] {
        damage::copy(&cluster.data(victim), &saved.join(victim.to_string()));
        damage::corrupt_log(&cluster.data(victim));
    }
    cluster.start_all();
    for victim in [2, 3] {
        eventually("the node logs that it is waiting for a leader", LONG, || async {
            cluster.log(victim).contains("No data has been deleted").then_some(())
        })
        .await;
    }
    let rejected = client
        .enqueue_raw(
            RawJob::new("echo", &b""[..]),
            Enqueue::new().deadline(Duration::from_secs(2)),
        )
        .await;
    assert!(rejected.is_err(), "there is no majority: {rejected:?}");
    // Simulate a transient read error: once node 2 has its intact data again, there is a majority that can refill
    // node 3.
    cluster.kill(2);
    std::fs::remove_dir_all(cluster.data(2)).unwrap();
    damage::copy(&saved.join("2"), &cluster.data(2));
    cluster.start_node(2);
    refilled(&cluster, 3).await;
    cluster.agree().await;
    assert_all_exist(&client, &ids).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corruption_at_runtime_stops_node_and_restart_refills_it() {
    let mut cluster = Cluster::start_with("\n[store]\nflush_interval = \"200ms\"\n").await;
    let client = cluster.client().await;
    let ids = enqueue(&client, 300).await;
    run_all(&client, &ids).await;
    // After a restart, finished jobs are read from disk.
    for id in cluster.ids() {
        cluster.terminate(id).await;
        cluster.start_node(id);
    }
    cluster.agree().await;
    let victim = cluster.leader().await;
    let data = cluster.data(victim);
    let at = cluster.client_at(victim).await;
    let mut broken = BTreeSet::new();
    let started = Instant::now();
    let code = eventually("the node exits", LONG, || {
        // Also corrupt any tables that have been flushed in the meantime.
        for table in damage::files(&damage::state(&data), &["sst"]) {
            if broken.insert(table.clone()) {
                damage::flip(&table);
            }
        }
        let ended = cluster.ended(victim);
        let (at, id) = (at.clone(), ids[started.elapsed().subsec_nanos() as usize % ids.len()]);
        async move {
            // A read may fail or be served from intact data, but must never return a wrong result.
            if let Ok(job) = at.get(id).await {
                assert_eq!(job.state, JobState::Succeeded);
            }
            ended.map(|status| status.code())
        }
    })
    .await;
    assert_eq!(code, Some(5), "{}", cluster.log(victim));
    assert!(cluster.data(victim).join("damage.json").exists());
    assert!(
        cluster
            .log(victim)
            .contains("will refill its data from the other nodes on its next start"),
        "{}",
        cluster.log(victim)
    );
    cluster.start_node(victim);
    refilled(&cluster, victim).await;
    cluster.agree().await;
    let at = cluster.client_at(victim).await;
    for id in &ids {
        assert_eq!(at.get(*id).await.unwrap().state, JobState::Succeeded);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fsck_and_log_dump_inspect_stopped_node() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let ids = enqueue(&client, 30).await;
    let victim = cluster.follower().await;
    let data = cluster.data(victim).display().to_string();
    let running = cluster.muster_in_dir(&["fsck", "--data", &data]).await;
    assert_eq!(running.code, Some(4), "{running:?}");
    assert!(running.stderr.contains("in use by another process"), "{running:?}");
    cluster.agree().await;
    cluster.terminate(victim).await;

    let intact = cluster.muster_in_dir(&["fsck", "--data", &data]).await;
    assert_eq!(intact.code, Some(0), "{intact:?}");
    assert!(intact.stdout.contains("No corruption was found."), "{intact:?}");
    let json = cluster.muster_in_dir(&["fsck", "--data", &data, "-o", "json"]).await;
    let found: serde_json::Value = serde_json::from_str(&json.stdout).unwrap();
    assert_eq!(
        (&found["whole"], &found["node"]),
        (&true.into(), &victim.into()),
        "{json:?}"
    );
    let last = found["log"]["last"]["index"].as_u64().unwrap();
    assert!(last >= 30);

    let dump = cluster.muster_in_dir(&["log", "dump", "--data", &data]).await;
    assert_eq!(dump.code, Some(0), "{dump:?}");
    assert_eq!(
        dump.stdout.lines().count() as u64,
        last + 2,
        "one line for each entry, and a header"
    );
    assert!(
        dump.stdout.contains("membership") && dump.stdout.contains("Enqueue"),
        "{dump:?}"
    );
    let json = cluster
        .muster_in_dir(&[
            "log",
            "dump",
            "--data",
            &data,
            "--from",
            "2",
            "--to",
            &last.to_string(),
            "-o",
            "json",
        ])
        .await;
    let lines: Vec<serde_json::Value> = json
        .stdout
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(lines.len() as u64, last - 1);
    // Every acknowledged job appears in the log.
    let text = json.stdout.replace('-', "");
    for id in &ids {
        assert!(text.contains(&id.to_string().replace('-', "")), "{id}");
    }

    damage::corrupt_log(&cluster.data(victim));
    let corrupt = cluster.muster_in_dir(&["fsck", "--data", &data]).await;
    assert_eq!(corrupt.code, Some(1), "{corrupt:?}");
    assert!(
        corrupt.stdout.contains("DAMAGE") && corrupt.stdout.contains("refills its data from the other nodes"),
        "{corrupt:?}"
    );
    assert_eq!(
        cluster.muster_in_dir(&["log", "dump", "--data", &data]).await.code,
        Some(1)
    );
    let nothing = cluster.muster_in_dir(&["fsck", "--data", "/nonexistent"]).await;
    assert_eq!(nothing.code, Some(4), "{nothing:?}");
    // The inspection changed nothing, so the node still refills itself.
    cluster.start_node(victim);
    refilled(&cluster, victim).await;
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_rebuild_command_triggers_one_refill() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let ids = enqueue(&client, 50).await;
    let victim = cluster.follower().await;
    let config = format!("cluster-{victim}.toml");
    let number = victim.to_string();
    let command = ["node", "rebuild", "--config", &config, "--node", &number];
    let rejected = cluster.muster_in_dir(&command).await;
    assert_eq!(rejected.code, Some(4), "{rejected:?}");
    assert!(rejected.stderr.contains("in use by another process"), "{rejected:?}");
    cluster.terminate(victim).await;
    let marked = cluster.muster_in_dir(&command).await;
    assert_eq!(marked.code, Some(0), "{marked:?}");
    assert!(marked.stdout.contains("muster server --config"), "{marked:?}");
    cluster.start_node(victim);
    refilled(&cluster, victim).await;
    cluster.agree().await;
    assert_all_exist(&cluster.client_at(victim).await, &ids).await;
    // A second restart does not rebuild the node again.
    cluster.terminate(victim).await;
    cluster.start_node(victim);
    cluster.agree().await;
    assert_eq!(cluster.log(victim).matches("moved the corrupt data aside").count(), 1);
}
