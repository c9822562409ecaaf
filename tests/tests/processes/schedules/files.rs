//! Schedule files are applied completely or not at all.

#![allow(clippy::expect_used, reason = "test helpers")]

use muster_tests::{Cluster, Ran};

async fn apply(cluster: &Cluster, text: &str, options: &str) -> Ran {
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
    apply(&cluster, &schedule("old"), "").await.good();
    cluster.muster("tenant set default --schedules-max 2").await.good();
    for (text, options, expected) in [
        ("# nothing\n".to_owned(), "--prune", "defines nothing"),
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
            assert_eq!(rejected.bad(&[expected]).code, Some(2));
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
}
