//! Tests the outbox during crashes of the relay, the database and the cluster's leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use muster_outbox::{Connection, Database};
use muster_tests::{eventually, free_ports};

use crate::harness::{Outbox, WAIT, all_jobs, assert_ordered};

/// Commits orders together with their outbox rows, and rolls back every fifth transaction. Reconnects after errors.
async fn write_orders(url: String, writer: u32, stop: Arc<AtomicBool>) {
    let database = Database::parse(&url).unwrap();
    let mut pace = tokio::time::interval(Duration::from_millis(25));
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut connection: Option<Connection> = None;
    for round in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        pace.tick().await;
        let Some(open) = &connection else {
            connection = database.connect().await.ok();
            continue;
        };
        let end = if round % 5 == 0 { "ROLLBACK" } else { "COMMIT" };
        let transaction = format!(
            "BEGIN;
            WITH jobs AS (
                INSERT INTO muster_outbox (kind, ordering_key, options)
                SELECT 'step', {writer}, jsonb_build_object('metadata', jsonb_build_object('n', ({round} * 5 + n)::text))
                FROM generate_series(0, 4) n RETURNING id
            ) INSERT INTO orders SELECT id FROM jobs;
            {end}"
        );
        let result = open.client.batch_execute(&transaction).await;
        if result.is_err() {
            connection = None;
        }
    }
}

/// Waits until the outbox relay has sent some rows that are committed after this call.
async fn progress(outbox: &Outbox) {
    let target = outbox.count("orders").await + 50;
    let relayed = "orders WHERE id NOT IN (SELECT id FROM muster_outbox)";
    let has_progressed = || async { (outbox.count(relayed).await >= target).then_some(()) };
    eventually("rows are relayed", WAIT, has_progressed).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_committed_row_becomes_one_job_despite_crashes() {
    let mut outbox = Outbox::start().await;
    outbox.sql("CREATE TABLE orders (id uuid PRIMARY KEY)").await;
    let mut relays = [outbox.relay(), outbox.relay()];
    let stop = Arc::new(AtomicBool::new(false));
    let url = outbox.postgres.url("postgres");
    let writers = [1, 2, 3].map(|writer| tokio::spawn(write_orders(url.clone(), writer, Arc::clone(&stop))));
    for _ in 0..2 {
        progress(&outbox).await;
        let active = [relays[0].is_active().await, relays[1].is_active().await];
        assert_ne!(active[0], active[1], "exactly one relay is active");
        relays[usize::from(active[1])] = outbox.relay();

        progress(&outbox).await;
        let leader = outbox.cluster.leader().await;
        outbox.cluster.kill(leader);
        progress(&outbox).await;
        outbox.cluster.start_node(leader);

        outbox.postgres.crash();
        outbox.postgres.start().await.unwrap();
        outbox.database = outbox.postgres.connect().await.unwrap();
    }
    progress(&outbox).await;
    stop.store(true, Ordering::Relaxed);
    for writer in writers {
        writer.await.unwrap();
    }
    outbox.relayed("true").await;

    let orders = outbox.database.client.query("SELECT id::text FROM orders", &[]).await;
    let committed: BTreeSet<String> = orders.unwrap().iter().map(|row| row.get(0)).collect();
    let jobs = all_jobs(&outbox.cluster.client().await).await;
    assert_eq!(jobs.len(), committed.len());
    assert_eq!(
        jobs.iter().map(|job| job.id.clone()).collect::<BTreeSet<_>>(),
        committed
    );
    assert_ordered(&jobs);
    assert_eq!(outbox.count("muster_outbox").await, 0);
}

#[tokio::test]
async fn a_frozen_relay_is_replaced_and_does_no_harm_when_it_resumes() {
    freeze_relay_during_claim(0).await;
}

#[tokio::test]
async fn a_frozen_relay_is_replaced_while_postgres_is_blocked_sending_to_it() {
    freeze_relay_during_claim(250_000).await;
}

async fn freeze_relay_during_claim(payload_bytes: u32) {
    let outbox = Outbox::start().await;
    let client = outbox.cluster.client().await;
    let old = outbox.relay();
    outbox.insert_ordered("default", 1, 10, 2).await;
    outbox.relayed("true").await;

    let payload = format!("ALTER TABLE muster_outbox ALTER payload SET DEFAULT to_json(repeat('x', {payload_bytes}))");
    outbox.sql(&payload).await;
    // The relay is frozen while its claim is blocked, so it receives the batch only after another relay has replaced
    // it.
    let blocker = outbox.postgres.connect().await.unwrap();
    let lock = "BEGIN; LOCK muster_outbox_claims";
    blocker.client.batch_execute(lock).await.unwrap();
    outbox.insert_ordered("default", 11, 50, 2).await;
    let blocked = || async { (outbox.count("pg_locks WHERE NOT granted").await > 0).then_some(()) };
    eventually("the claim is blocked", WAIT, blocked).await;
    old.signal("STOP");
    blocker.client.batch_execute("COMMIT").await.unwrap();

    let new = outbox.relay();
    new.logged("standing by").await;
    outbox.insert_ordered("default", 51, 55, 2).await;
    outbox.relayed("true").await;
    old.signal("CONT");
    outbox.insert_ordered("default", 56, 60, 2).await;
    old.logged("standing by").await;
    outbox.relayed("true").await;
    assert!(new.is_active().await && !old.is_active().await);
    assert_eq!(assert_ordered(&all_jobs(&client).await), (1..=60).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_delayed_duplicate_of_a_batch_changes_nothing() {
    let outbox = Outbox::start().await;
    let client = outbox.cluster.client().await;
    outbox.insert_ordered("default", 1, 20, 2).await;
    let replace = |payload: u32| {
        format!(
            r#"INSERT INTO muster_outbox (kind, payload, options)
            VALUES ('sync', '{payload}', '{{"unique": {{"key": "k", "onConflict": "ON_CONFLICT_REPLACE"}}}}');"#
        )
    };
    outbox.sql(&(replace(1) + &replace(2))).await;
    outbox.sql("CREATE TABLE copy AS TABLE muster_outbox").await;
    let _relay = outbox.relay();
    outbox.insert_ordered("default", 21, 40, 2).await;
    outbox.sql(&replace(3)).await;
    outbox.relayed("true").await;

    // Send the cluster the same rows that a replaced relay would send: the old ones, after newer ones.
    let columns = "id, kind, payload, ordering_key, options";
    let resend = format!("INSERT INTO muster_outbox ({columns}) SELECT {columns} FROM copy ORDER BY seq");
    outbox.sql(&resend).await;
    outbox.relayed("true").await;
    assert_eq!(outbox.count("muster_outbox").await, 0);
    let (unique, ordered): (Vec<_>, Vec<_>) = all_jobs(&client).await.into_iter().partition(|job| job.kind == "sync");
    assert_eq!(assert_ordered(&ordered), (1..=40).collect::<Vec<_>>());
    assert_eq!(unique.len(), 1);
    assert_eq!(client.get(unique[0].id.parse().unwrap()).await.unwrap().payload, "3");
}

#[tokio::test]
async fn a_row_that_is_unconfirmed_for_a_day_is_set_aside() {
    let outbox = Outbox::start().await;
    let client = outbox.cluster.client().await;
    let insert = |kind: &str| format!("INSERT INTO muster_outbox (kind) VALUES ('{kind}')");
    // The relay is killed after its jobs are accepted, while a row lock keeps it from deleting the rows.
    let blocker = outbox.postgres.connect().await.unwrap();
    outbox.sql(&insert("old")).await;
    outbox.sql(&insert("recent")).await;
    let lock = "BEGIN; SELECT FROM muster_outbox FOR UPDATE";
    blocker.client.batch_execute(lock).await.unwrap();
    let relay = outbox.relay();
    relay.logged("ROW_LOCKED").await;
    drop(relay);
    outbox.emptied("pg_locks WHERE locktype = 'advisory'").await;
    blocker.client.batch_execute("COMMIT").await.unwrap();
    assert_eq!(all_jobs(&client).await.len(), 2);

    // Backdate the claim that the relay left behind by 23 hours, and record that one of its rows was also sent 2 hours
    // before that.
    assert!(outbox.count("muster_outbox_claims WHERE seqs @> '{1,2}'").await > 0);
    outbox.sql(&insert("never-sent")).await;
    outbox
        .sql(
            "UPDATE muster_outbox_claims SET sent_at = now() - interval '23 hours';
            INSERT INTO muster_outbox_claims (seqs, sent_at) VALUES ('{1}', now() - interval '25 hours');
            UPDATE muster_outbox SET created_at = now() - interval '3 days'",
        )
        .await;
    let _relay = outbox.relay();
    outbox.relayed("true").await;
    let listed = outbox.command("list -o json").await.json();
    assert_eq!(listed.as_array().unwrap().len(), 1);
    assert!(
        listed[0]["kind"] == "old" && listed[0]["reason"] == "OUTCOME_UNKNOWN",
        "{listed}"
    );

    assert_eq!(outbox.command("retry --all -o json").await.json()["retried"], 0);
    outbox
        .command(&format!("retry {}", listed[0]["id"].as_str().unwrap()))
        .await
        .assert_success();
    outbox.relayed("true").await;
    assert_eq!(outbox.count("muster_outbox").await, 0);
    assert_eq!(all_jobs(&client).await.len(), 3);
}

#[tokio::test]
async fn only_the_rows_in_flight_become_uncertain_during_a_cluster_outage() {
    let mut outbox = Outbox::start().await;
    let relay = outbox.relay();
    outbox.insert_ordered("default", 1, 5, 1).await;
    outbox.relayed("true").await;
    outbox.cluster.kill_all();
    outbox.insert_ordered("default", 6, 10, 1).await;
    relay.logged("the cluster is unavailable").await;
    outbox.insert_ordered("default", 11, 15, 1).await;
    relay.metric_reaches("muster_outbox_lag_seconds", |lag| lag > 1.0).await;
    // The first five rows were in flight only if the relay had not yet noticed the closed connection.
    assert!(outbox.count("muster_outbox WHERE sent_at IS NOT NULL").await <= 5);

    outbox.cluster.start_all();
    outbox.relayed("true").await;
    let jobs = all_jobs(&outbox.cluster.client().await).await;
    assert_eq!(assert_ordered(&jobs), (1..=15).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_relay_that_cannot_reach_the_cluster_does_not_hold_the_lock() {
    let mut outbox = Outbox::start().await;
    let address = format!("127.0.0.1:{}", free_ports(1)[0]);
    let misconfigured = outbox.relay_with(&outbox.postgres.url("postgres"), &[("MUSTER_ADDRESS", &address)]);
    misconfigured.logged("the cluster is unavailable").await;
    assert!(!misconfigured.is_active().await);
    let relay = outbox.relay();
    outbox.insert_ordered("default", 1, 1, 1).await;
    outbox.relayed("true").await;

    outbox.cluster.kill_all();
    outbox.insert_ordered("default", 2, 2, 1).await;
    outbox.emptied("pg_locks WHERE locktype = 'advisory'").await;
    relay
        .metric_reaches("muster_outbox_active", |active| active < 1.0)
        .await;
    outbox.cluster.start_all();
    outbox.relayed("true").await;
    assert_eq!(assert_ordered(&all_jobs(&outbox.cluster.client().await).await), [1, 2]);
}

#[tokio::test]
async fn an_outage_of_all_nodes_is_not_logged_on_every_attempt() {
    let mut outbox = Outbox::start().await;
    let relay = outbox.relay();
    relay.logged("this relay is active").await;
    outbox.insert_ordered("default", 1, 1, 1).await;
    outbox.relayed("true").await;
    let earlier = relay.log().len();
    outbox.cluster.kill_all();
    outbox.insert_ordered("default", 2, 2, 1).await;
    // The relay makes about ten attempts before it releases the lock.
    relay.logged("no longer active").await;
    assert_eq!(relay.log()[earlier..].matches("the cluster is unavailable").count(), 1);
}

/// Relays row 1, and runs `change` while the rows 2 to 4 are being sent. Returns when no row is pending.
async fn change_rows_in_flight(change: impl AsyncFnOnce(&Outbox)) -> Outbox {
    let outbox = Outbox::start().await;
    let _relay = outbox.relay();
    outbox.insert_ordered("default", 1, 1, 1).await;
    outbox.relayed("true").await;
    for id in outbox.cluster.ids() {
        outbox.cluster.pause(id);
    }
    outbox.insert_ordered("default", 2, 4, 1).await;
    let is_claimed = || async { (outbox.count("muster_outbox_claims").await > 0).then_some(()) };
    eventually("the rows are claimed", WAIT, is_claimed).await;
    change(&outbox).await;
    for id in outbox.cluster.ids() {
        outbox.cluster.resume(id);
    }
    outbox.relayed("true").await;
    outbox
}

#[tokio::test]
async fn row_that_reuses_the_seq_of_a_row_in_flight_is_sent() {
    let outbox = change_rows_in_flight(async |outbox| {
        outbox.sql("TRUNCATE muster_outbox RESTART IDENTITY").await;
        outbox.insert_ordered("default", 5, 9, 1).await;
    })
    .await;
    let numbers = assert_ordered(&all_jobs(&outbox.cluster.client().await).await);
    assert!(numbers.ends_with(&[5, 6, 7, 8, 9]), "{numbers:?}");
}

#[tokio::test]
async fn update_of_a_row_in_flight_is_not_lost_silently() {
    let update = "UPDATE muster_outbox SET payload = '7' WHERE seq = 3; UPDATE muster_outbox SET kind = kind";
    let outbox = change_rows_in_flight(async |outbox| outbox.sql(update).await).await;
    let client = outbox.cluster.client().await;
    let jobs = all_jobs(&client).await;
    assert_eq!(assert_ordered(&jobs), [1, 2, 3, 4]);
    let third = jobs.iter().find(|job| job.metadata["n"] == "3").unwrap();
    // The update is in time if the first call has timed out without reaching the cluster.
    let has_update = client.get(third.id.parse().unwrap()).await.unwrap().payload == "7";
    let conflicts = "muster_outbox WHERE seq = 3 AND error_reason = 'JOB_CONFLICT' AND sent_at IS NOT NULL";
    let expected = i64::from(!has_update);
    let found = (outbox.count(conflicts).await, outbox.count("muster_outbox").await);
    assert_eq!(found, (expected, expected));
}

#[tokio::test]
async fn relay_locks_a_table_that_has_replaced_its_own() {
    let outbox = Outbox::start().await;
    let _relay = outbox.relay();
    outbox.insert_ordered("default", 1, 1, 1).await;
    outbox.relayed("true").await;
    outbox
        .sql(
            "ALTER TABLE muster_outbox RENAME TO earlier;
            CREATE TABLE muster_outbox (LIKE earlier INCLUDING ALL)",
        )
        .await;
    let locks = "pg_locks WHERE locktype = 'advisory' AND objid = 'muster_outbox'::regclass";
    let is_locked = || async { (outbox.count(locks).await == 1).then_some(()) };
    eventually("the relay locks the new table", WAIT, is_locked).await;
}
