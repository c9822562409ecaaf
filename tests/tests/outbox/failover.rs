//! Tests that the outbox relay fails over when the PostgreSQL primary hangs and its standby is promoted.

use muster_tests::{eventually, free_ports, muster};

use crate::harness::{Outbox, WAIT, all_jobs, assert_ordered, signal};

/// The ids of processes that were frozen with SIGSTOP. Dropping this value resumes them.
struct Frozen(Vec<u32>);

impl Drop for Frozen {
    fn drop(&mut self) {
        for pid in &self.0 {
            signal("CONT", *pid);
        }
    }
}

#[tokio::test]
async fn relay_fails_over_from_frozen_primary() {
    fail_over("SELECT pid FROM pg_stat_activity").await;
}

#[tokio::test]
async fn relay_fails_over_from_primary_that_accepts_no_new_connections() {
    fail_over("SELECT 0 WHERE false").await;
}

/// Freezes the PostgreSQL primary's postmaster and the processes that the SQL query `processes` selects, promotes the
/// standby, and checks that the outbox relay continues there.
async fn fail_over(processes: &str) {
    let mut outbox = Outbox::start().await;
    let port = free_ports(1)[0];
    let standby = outbox.postgres.start_standby(&std::env::temp_dir(), port).unwrap();
    let hosts = format!(",127.0.0.1:{port}/postgres?connect_timeout=2");
    let url = outbox
        .postgres
        .url("postgres")
        .strip_suffix("/postgres")
        .unwrap()
        .to_owned()
        + &hosts;
    let relay = outbox.relay_to(&url, &[]);
    outbox.insert_ordered("default", 1, 10, 2).await;
    outbox.relayed("true").await;
    let position = outbox
        .database
        .client
        .query_one("SELECT pg_current_wal_lsn()::text", &[])
        .await;
    let position: String = position.unwrap().get(0);
    let replicas = format!("pg_stat_replication WHERE replay_lsn >= '{position}'");
    let has_caught_up = || async { (outbox.count(&replicas).await == 1).then_some(()) };
    eventually("the standby catches up", WAIT, has_caught_up).await;

    let rows = outbox.database.client.query(processes, &[]).await.unwrap();
    let children = rows.iter().map(|row| row.get::<_, i32>(0) as u32);
    let frozen = outbox.postgres.pid().into_iter().chain(children);
    let frozen = frozen.filter(|pid| signal("STOP", *pid)).collect();
    let _frozen = Frozen(frozen);
    standby.promote().unwrap();
    outbox.database = standby.connect().await.unwrap();
    outbox.insert_ordered("default", 11, 20, 2).await;
    outbox.relayed("true").await;
    assert!(relay.is_active().await);
    let jobs = all_jobs(&outbox.cluster.client().await).await;
    assert_eq!(assert_ordered(&jobs), (1..=20).collect::<Vec<_>>());
    muster(&["outbox", "list", "--database", &url], &[])
        .await
        .assert_success();
}
