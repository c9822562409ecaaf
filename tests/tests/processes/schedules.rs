//! Tests that each tick (scheduled time) of a schedule creates exactly one job, even if the leader fails at that
//! moment.

#![allow(clippy::unwrap_used, reason = "test helpers")]

mod files;

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use muster_client::{JobInfo, JobSearch, JobState};
use muster_tests::{BackgroundWorker, Cluster, Ledger, eventually};

const SECOND: Duration = Duration::from_secs(1);
const LONG: Duration = Duration::from_secs(40);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn schedule_page_explains_why_runs_are_waiting() {
    let cluster = Cluster::start().await;
    let run = async |line: &str| cluster.muster(line).await.assert_success().stdout;
    let waiting = async |schedule: &str| {
        run(&format!(
            "schedule create {schedule} --every 1s --overlap buffer-one tick"
        ))
        .await;
        eventually("a run waits", LONG, || async {
            let page = run(&format!("schedule get {schedule}")).await;
            page.lines().find(|line| line.starts_with("waiting")).map(str::to_owned)
        })
        .await
    };
    // No worker is connected, so the first schedule's job never finishes, and fills the quota.
    run("tenant set default --jobs-max 1").await;
    let overlapping = waiting("first").await;
    assert!(overlapping.ends_with(" 1"), "{overlapping}");
    let not_admitted = waiting("second").await;
    assert!(not_admitted.contains("quota"), "{not_admitted}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_tick_runs_once_when_leader_is_killed_at_tick_time() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let ledger = Ledger::default();
    let worker = BackgroundWorker::start(&client, "tick", 8, Duration::ZERO, &ledger);
    let create = "schedule create pulse --every 1s --overlap allow tick -o json";
    let created = cluster.muster(create).await.json();
    assert_eq!(
        (&created["every_ms"], &created["overlap"]),
        (&1_000.into(), &"allow".into())
    );
    cluster.muster(create).await.assert_failure(&["already exists"]);

    for _ in 0..3 {
        let leader = cluster.leader().await;
        let next = client.schedule("pulse").await.unwrap().next.unwrap();
        // Sleep until the next tick, so that the leader is killed exactly when the tick is due.
        tokio::time::sleep(next.duration_since(SystemTime::now()).unwrap_or_default()).await;
        cluster.kill(leader);
        let after = next + SECOND;
        eventually("the schedule ticks under another leader", LONG, || async {
            let found = client.schedule("pulse").await.ok()?;
            found.ticks.iter().any(|tick| tick.instant >= Some(after)).then_some(())
        })
        .await;
        cluster.start_node(leader);
    }
    cluster
        .muster("schedule pause pulse --note enough")
        .await
        .assert_success();
    let jobs: Vec<JobInfo> = eventually("all jobs have succeeded", LONG, || async {
        let mut search = JobSearch::default();
        search.page_size = 1_000;
        let jobs = client.search(&search).await.ok()?.jobs;
        jobs.iter().all(|job| job.state == JobState::Succeeded).then_some(jobs)
    })
    .await;
    let tick_times: BTreeSet<SystemTime> = jobs.iter().filter_map(|job| job.scheduled_for).collect();
    let (first, last) = (*tick_times.first().unwrap(), *tick_times.last().unwrap());
    let seconds = last.duration_since(first).unwrap().as_secs() as usize + 1;
    assert_eq!(
        (tick_times.len(), jobs.len()),
        (seconds, seconds),
        "one job for each second: {tick_times:?}"
    );
    assert!(seconds >= 6, "{seconds}");
    assert!(jobs.iter().all(|job| job.schedule.as_deref() == Some("pulse")));

    // Test the manual operations on schedules.
    let shown = cluster.muster("schedule get pulse -o json").await.json();
    assert_eq!((&shown["paused"], &shown["note"]), (&true.into(), &"enough".into()));
    assert_eq!(
        (&shown["ticks"][0]["outcome"], &shown["ticks"][0]["job_state"]),
        (&"fired".into(), &"succeeded".into())
    );
    let job = cluster.muster("schedule trigger pulse").await.assert_success().stdout;
    let page = cluster
        .muster(&format!("job get {}", job.trim()))
        .await
        .assert_success()
        .stdout;
    assert!(page.contains("schedule      pulse for "), "{page}");
    let preview = "schedule preview --cron @daily --zone Europe/Berlin --after 2026-03-28T12:00:00Z --count 2 -o json";
    let preview = cluster.muster(preview).await.json();
    assert_eq!(preview[0]["local"], "2026-03-29T00:00:00+01:00");
    assert_eq!(preview[1]["local"], "2026-03-30T00:00:00+02:00");
    let runs = cluster
        .muster("schedule backfill pulse --from 5s --until 2s -o json")
        .await
        .json();
    assert_eq!(runs["runs"], 3);

    let file = cluster.path().join("schedules.toml");
    let text = "[calendar]\nfree = [\"2026-12-25\"]\n[schedule.nightly]\ncron = \"0 2 * * *\"\nkind = \"tick\"\nexcept = [\"free\"]\n";
    let apply = format!("schedule apply {} -o json", file.display());
    for (wrong, output) in [
        ("except = [\"fre\"]", "\"fre\""),
        ("jitter = \"2m\"", "between two ticks"),
    ] {
        let last = format!("[schedule.wrong]\nevery = \"1m\"\nkind = \"tick\"\n{wrong}");
        std::fs::write(&file, format!("{text}{last}")).unwrap();
        let rejected = cluster.muster(&format!("schedule apply {}", file.display())).await;
        rejected.assert_failure(&[output, "nothing was changed"]);
    }
    std::fs::write(&file, text).unwrap();
    let change = |output: &serde_json::Value, name: &str| {
        let all = output.as_array().unwrap();
        let found = all.iter().find(|change| change["name"] == name).unwrap();
        found["change"].as_str().unwrap().to_owned()
    };
    let dry = cluster.muster(&format!("{apply} --dry-run")).await.json();
    assert_eq!([change(&dry, "nightly"), change(&dry, "calendar free")], ["new", "new"]);
    assert!(client.schedule("nightly").await.is_err(), "nothing was changed");
    cluster.muster(&apply).await.assert_success();
    std::fs::write(&file, text.replace("0 2", "0 3")).unwrap();
    let again = cluster.muster(&format!("{apply} --prune")).await.json();
    assert_eq!(
        [change(&again, "nightly"), change(&again, "calendar free")],
        ["other cron", "unchanged"]
    );
    assert_eq!(change(&again, "pulse"), "deleted");
    let left = client.schedules().await.unwrap();
    assert_eq!(
        left.iter().map(|schedule| schedule.name.as_str()).collect::<Vec<_>>(),
        ["nightly"]
    );
    worker.stop().await;
    cluster.kill_all();
}
