//! Tests restored copies that run next to their source.

use super::*;

/// Runs a restored cluster until it has a backup and an archive.
async fn run_briefly(copy: &mut Cluster) {
    let client = start_and_back_up(copy).await;
    archived(&client, settled(copy).await.0).await;
    copy.kill_all();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_requires_choice_if_source_of_copy_continued() {
    let dir = tempfile::tempdir().unwrap();
    let table = table(dir.path(), &text(&dir.path().join("backups")), "").await;
    let [mut production, mut copy, mut real, next] =
        ["production", "copy", "real", "next"].map(|name| single_node(dir.path(), name, &table));
    let client = start_and_back_up(&mut production).await;
    let id = client.cluster_status().await.unwrap().cluster_id;
    restore_into(&copy, &[]).await.assert_success();
    client.enqueue_raw(job("newer"), Enqueue::new()).await.unwrap();
    archived(&client, settled(&production).await.0).await;
    production.kill_all();
    run_briefly(&mut copy).await;
    // So far, this could be a migration.
    let migrated = restore_into(&single_node(dir.path(), "migrated", &table), &[])
        .await
        .assert_success();
    assert!(migrated.stderr.contains("continued to run"), "{migrated:?}");
    production.start_all();
    client.enqueue_raw(job("newest"), Enqueue::new()).await.unwrap();
    archived(&client, settled(&production).await.0).await;
    production.kill_all();

    restore_into(&real, &[])
        .await
        .assert_failure(&[&id, "continued to run", "--from-cluster"]);
    let verified = muster(&["backup", "verify", "--config", &text(real.config_file(1))], &[])
        .await
        .assert_success();
    assert!(verified.stderr.contains("continued to run"), "{verified:?}");
    let restored = restore_into(&real, &["--from-cluster", &id]).await.json();
    run_briefly(&mut real).await;
    // This cluster has replaced both others.
    let chosen = restore_into(&next, &[]).await.json();
    assert_eq!(chosen["from_cluster"].as_str().unwrap(), restored["cluster"]);
}

/// Lists a directory recursively with modification times, so that even a temporary object changes the result.
fn tree(dir: &Path) -> BTreeSet<(String, std::time::SystemTime)> {
    let mut found = BTreeSet::from([(text(dir), dir.metadata().unwrap().modified().unwrap())]);
    for entry in std::fs::read_dir(dir).into_iter().flatten() {
        found.extend(tree(&entry.unwrap().path()));
    }
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_only_copy_serves_reads_and_has_no_effects() {
    let (dir, store) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let url = text(store.path());
    let table = table(dir.path(), &url, &format!("[payloads]\nurl = \"{url}\"\n")).await;
    let mut production = single_node(dir.path(), "production", &table);
    let client = start_and_back_up(&mut production).await;
    let large = || RawJob::new("call", vec![7; 2 << 20]);
    let stored = client.enqueue_raw(large(), Enqueue::new()).await.unwrap();
    production
        .muster("schedule create often call --every 1s")
        .await
        .assert_success();
    assert_eq!(production.terminate(1).await, Some(0));
    let objects = tree(store.path());

    let endpoint = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    endpoint.set_nonblocking(true).unwrap();
    let worker = format!(
        "[[server.http_worker]]\nname = \"call\"\nkinds = [\"call\"]\nsecret = \"s\"\nallow_private = true\nurl = \"http://{}\"",
        endpoint.local_addr().unwrap()
    );
    let mut copy = production.prepare_nested("copy", &format!("{table}{worker}"));
    for (cluster, options, warns) in [
        (&production.prepare_nested("successor", &table), &[][..], true),
        (&copy, &["--read-only"], false),
    ] {
        let restored = restore_into(cluster, options).await.assert_success();
        assert_eq!(restored.stderr.contains("large payloads"), warns, "{restored:?}");
    }
    assert_eq!(
        copy.run_to_exit_with(&copy.config(), 1, &["--check"]).await.code,
        Some(0)
    );
    copy.start_all();
    let leader = copy.leader().await;
    let client = copy.client().await;
    let jobs = states(&client).await;
    assert!(client.get(stored.id).await.unwrap().payload == vec![7; 2 << 20]);
    for id in copy.ids() {
        let node = copy.client_at(id).await;
        for job in [job("call"), large()] {
            let error = node.enqueue_raw(job, Enqueue::new()).await.unwrap_err();
            assert!(error.to_string().contains("read-only"), "{error}");
        }
    }
    for line in [
        "backup create",
        "job enqueue call --tenant newer",
        &format!("job cancel {}", stored.id),
    ] {
        copy.muster(line).await.assert_failure(&["read-only"]);
    }
    let fetched = call_json(
        &copy.address(1),
        "WorkerService/FetchJobs",
        json!({ "kinds": [{ "kind": "call" }] }),
    )
    .await;
    assert!(fetched.to_string().contains("READ_ONLY"), "{fetched}");
    copy.kill(leader);
    copy.start_node(leader);
    copy.agree().await;
    assert_eq!(states(&client).await, jobs);
    assert!(copy.muster("cluster status").await.stdout.contains("read-only copy"));
    for id in copy.ids() {
        assert_eq!(copy.terminate(id).await, Some(0));
    }
    let file = text(copy.config_file(1));
    muster(&["backup", "prune", "--config", &file], &[])
        .await
        .assert_failure(&["read-only copy", "--from-cluster"]);
    let recover = ["cluster", "recover", "--config", &file, "--node", "1", "--lost", "2,3"];
    muster(&recover, &[]).await.assert_success();
    copy.start_node(1);
    let error = client.enqueue_raw(job("call"), Enqueue::new()).await.unwrap_err();
    assert!(error.to_string().contains("read-only"), "{error}");
    assert_eq!(tree(store.path()), objects);
    assert!(endpoint.accept().is_err(), "the copy called its HTTP worker");
}
