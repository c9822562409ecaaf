//! Tests that schedule files are applied completely or not at all, and that cron patterns keep their meaning across an
//! upgrade.

#![allow(clippy::expect_used, reason = "test helpers")]

use std::time::Duration;

use muster_tests::{Cluster, CommandOutput, eventually};

async fn apply(cluster: &Cluster, text: &str, options: &str) -> CommandOutput {
    let file = cluster.path().join("schedules.toml");
    std::fs::write(&file, text).expect("the file is writable");
    cluster
        .muster(format!("schedule apply {} {options}", file.display()).trim())
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_file_changes_nothing_and_a_dry_run_rejects_it_too() {
    let cluster = Cluster::start().await;
    let schedule = |name: &str| format!("[schedule.{name}]\nevery = '1d'\nkind = 'k'\n");
    apply(&cluster, &schedule("old"), "").await.assert_success();
    cluster
        .muster("tenant set default --schedules-max 2")
        .await
        .assert_success();
    for (text, options, expected) in [
        ("# nothing\n".to_owned(), "--prune", "--allow-empty"),
        (
            "[calendar]\na = ['2027-12-24']\nb = ['25.12.2027']".to_owned(),
            "",
            "line 3",
        ),
        (schedule("a") + "enabled = false", "", "line 4"),
        (schedule("a") + &schedule("b"), "", "limit is 2"),
    ] {
        for dry_run in ["--dry-run", ""] {
            let rejected = apply(&cluster, &text, format!("{options} {dry_run}").trim()).await;
            assert_eq!(rejected.assert_failure(&[expected]).code, Some(2));
        }
    }
    let client = cluster.client().await;
    assert_eq!(
        (
            client.schedules().await.unwrap().len(),
            client.calendars().await.unwrap().len()
        ),
        (1, 0)
    );
    apply(&cluster, "", "--prune --allow-empty").await.assert_success();
    assert!(client.schedules().await.unwrap().is_empty());

    let celery = apply(&cluster, "[schedule.a]\nkind = 'k'\ncron = '0 9 1-7 * MON'", "")
        .await
        .assert_success();
    assert!(
        celery.stderr.contains("+MON") && celery.stdout.contains("Monday"),
        "{celery:?}"
    );
    let preview = cluster
        .muster("schedule preview a --after 2099-01-01T00:00:00Z --count 1")
        .await
        .assert_success();
    assert!(
        preview.stdout.contains(" Thu ") && preview.stderr.contains("+MON"),
        "{preview:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stored_pattern_keeps_its_daylight_saving_rule_until_it_is_edited() {
    let mut cluster = Cluster::prepare("");
    cluster.start_node_with(1, &["--level-max", "3"]);
    cluster.start_node(2);
    cluster.start_node(3);
    cluster.leader().await;
    let file =
        |cron: &str, kind: &str| format!("[schedule.a]\nzone = 'Europe/Berlin'\ncron = '{cron}'\nkind = '{kind}'");
    apply(&cluster, &file("0/15 0-6 * * *", "k"), "")
        .await
        .assert_failure(&["muster cluster upgrade"]);
    apply(&cluster, &file("*/15 0-6 * * *", "k"), "").await.assert_success();
    cluster.kill(1);
    cluster.start_node(1);
    // Without a level, the command also succeeds while the leader still remembers the level of the old process.
    let upgrade = format!("cluster upgrade --to {}", muster_core::LEVEL_MAX);
    let upgraded = async || (cluster.muster(&upgrade).await.code == Some(0)).then_some(());
    eventually("the cluster is upgraded", Duration::from_secs(40), upgraded).await;

    for (cron, expected) in [("*/15 0-6 * * *", "03:00"), ("0/15 0-6 * * *", "02:00")] {
        apply(&cluster, &file(cron, "other"), "").await.assert_success();
        let next = cluster
            .muster("schedule preview a --after 2027-10-31T00:50:00Z --count 1 -o json")
            .await
            .json();
        assert_eq!(next[0]["local"], format!("2027-10-31T{expected}:00+01:00"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn false_means_absent_unless_a_default_would_apply() {
    let cluster = Cluster::start().await;
    let plain = "[schedule.a]\nevery = '1d'\nkind = 'k'\n";
    apply(&cluster, plain, "").await.assert_success();
    let absent = "cron = false\njitter = false\nexcept = false\nunique = false\ntag = false";
    let changes = apply(&cluster, &format!("{plain}{absent}"), "-o json").await.json();
    assert_eq!(changes[0]["change"], "unchanged", "{changes}");
    apply(&cluster, &format!("{plain}catch_up = false"), "")
        .await
        .assert_failure(&["line 4", "`catch_up`"]);
}
