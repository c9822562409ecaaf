//! Tests outbox rows whose deletion or update raises an error in PostgreSQL.

use muster_tests::eventually;

use crate::harness::{Outbox, WAIT, all_jobs, assert_ordered};

const RETRIES: &str = "muster_outbox_retries_total{reason=\"ROW_PROTECTED\"}";

/// Starts an outbox with a second tenant, `other`, and a trigger `guard` that raises an error on `events` for the rows
/// that match `condition`. The sequence `errors` counts these errors.
async fn start(events: &str, condition: &str) -> Outbox {
    let outbox = Outbox::start().await;
    outbox.cluster.muster("tenant create other").await.assert_success();
    outbox
        .sql(&format!(
            "CREATE SEQUENCE errors;
            CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS $$
            BEGIN PERFORM nextval('errors'); RAISE EXCEPTION 'the audit failed'; END $$;
            CREATE TRIGGER guard BEFORE {events} ON muster_outbox FOR EACH ROW WHEN ({condition}) EXECUTE FUNCTION guard()"
        ))
        .await;
    outbox
}

#[tokio::test]
async fn a_row_that_cannot_be_deleted_blocks_no_other_row() {
    let outbox = start("DELETE", "OLD.seq = 3").await;
    outbox
        .sql(
            "CREATE TABLE orders (job bigint REFERENCES muster_outbox DEFERRABLE INITIALLY DEFERRED);
            CREATE USER relay; GRANT ALL ON ALL TABLES IN SCHEMA public TO relay; GRANT ALL ON errors TO relay;
            ALTER TABLE muster_outbox ENABLE ROW LEVEL SECURITY;
            CREATE POLICY relay ON muster_outbox USING (error_reason IS NULL)",
        )
        .await;
    outbox.insert_ordered("default", 1, 100, 2).await;
    outbox.insert_ordered("other", 1, 100, 2).await;
    outbox
        .sql(
            "INSERT INTO orders VALUES (150);
            INSERT INTO muster_outbox (tenant, kind) VALUES ('missing', 'step')",
        )
        .await;
    let relay = outbox.relay_to(&outbox.postgres.url("relay"), &["--retain", "1h"]);
    outbox.relayed("seq NOT IN (3, 150, 201)").await;
    for message in [
        "seq 3: PostgreSQL: the audit failed",
        "seq 150: PostgreSQL: update or delete on table",
        "seq 201: PostgreSQL: new row violates row-level security policy",
    ] {
        relay.logged(message).await;
    }
    relay.metric_reaches(RETRIES, |count| count >= 9.0).await;
    assert_eq!(relay.metric("muster_outbox_relayed_total").await, Some(198.0));
    assert_eq!(outbox.count("muster_outbox WHERE sent_at IS NOT NULL").await, 2);
    assert!(!relay.log().contains("the database"));

    outbox.sql("DELETE FROM orders").await;
    outbox.sql("DROP TRIGGER guard ON muster_outbox").await;
    outbox.sql("ALTER POLICY relay ON muster_outbox USING (true)").await;
    outbox.relayed("true").await;
    outbox.emptied("muster_outbox_claims").await;
    assert_eq!(outbox.count("muster_outbox_relayed").await, 200);
    let client = outbox.cluster.client().await;
    let expected: Vec<u32> = (1..=100).collect();
    assert_eq!(assert_ordered(&all_jobs(&client).await), expected);
    let other = client.with_tenant("other").unwrap();
    assert_eq!(assert_ordered(&all_jobs(&other).await), expected);
}

#[tokio::test]
async fn a_tenant_whose_rows_all_fail_costs_few_statements_and_blocks_no_other_tenant() {
    let outbox = start("DELETE", "OLD.tenant = 'default' OR OLD.seq = 300").await;
    outbox.insert_ordered("default", 1, 256, 2).await;
    outbox.insert_ordered("other", 1, 256, 2).await;
    let relay = outbox.relay();
    outbox.relayed("tenant = 'other' AND seq <> 300").await;
    relay.metric_reaches(RETRIES, |count| count >= 2.0).await;
    let errors = outbox.count("errors, generate_series(1, last_value)").await;
    let retries = relay.metric(RETRIES).await.unwrap();
    // A retry takes at most 20 statements, and the two retries of the current batch may not have been counted yet.
    assert!(
        errors as f64 <= 20.0 * (retries + 2.0),
        "{errors} errors in {retries} retries"
    );
}

#[tokio::test]
async fn a_row_that_cannot_be_updated_stays_claimed_and_does_not_prevent_a_takeover() {
    let outbox = start("UPDATE OR DELETE", "OLD.seq = 1").await;
    outbox.insert_ordered("default", 1, 3, 1).await;
    outbox
        .sql(
            "INSERT INTO muster_outbox_claims (seqs, sent_at)
            VALUES ('{1,2}', now() - interval '25 hours'), ('{3}', now() - interval '2 hours')",
        )
        .await;
    let relay = outbox.relay_to(&outbox.postgres.url("postgres"), &["--retain", "1h"]);
    outbox.relayed("seq <> 1").await;
    relay.metric_reaches(RETRIES, |count| count >= 3.0).await;
    let retained = "muster_outbox_relayed WHERE sent_at < now() - interval '1 hour'";
    assert_eq!(outbox.count(retained).await, 1);

    outbox.sql("DROP TRIGGER guard ON muster_outbox").await;
    let unknown = "muster_outbox WHERE error_reason = 'OUTCOME_UNKNOWN'";
    let is_set_aside = || async { (outbox.count(unknown).await == 2).then_some(()) };
    eventually("both old rows are set aside", WAIT, is_set_aside).await;
    outbox.emptied("muster_outbox_claims").await;
    assert_eq!(assert_ordered(&all_jobs(&outbox.cluster.client().await).await), [3]);
}

#[tokio::test]
async fn a_relay_that_dies_while_it_isolates_a_row_leaves_the_batch_claimed() {
    let outbox = start("DELETE", "OLD.seq = 1").await;
    // After one part of the batch has been committed, the next deletion terminates the relay's session.
    outbox
        .sql(
            "CREATE FUNCTION crash() RETURNS trigger LANGUAGE plpgsql AS $$
            BEGIN
                IF EXISTS (SELECT FROM muster_outbox_relayed WHERE relayed_at < now()) THEN
                    PERFORM pg_terminate_backend(pg_backend_pid());
                END IF;
                RETURN OLD;
            END $$;
            CREATE TRIGGER crash BEFORE DELETE ON muster_outbox FOR EACH ROW EXECUTE FUNCTION crash()",
        )
        .await;
    outbox.insert_ordered("default", 1, 16, 1).await;
    let relay = outbox.relay_to(&outbox.postgres.url("postgres"), &["--retain", "1h"]);
    relay.logged("the database is unavailable").await;
    drop(relay);
    outbox.emptied("pg_locks WHERE locktype = 'advisory'").await;
    assert!((8..16).contains(&outbox.count("muster_outbox").await));
    let unrecorded =
        "muster_outbox WHERE sent_at IS NULL AND seq NOT IN (SELECT unnest(seqs) FROM muster_outbox_claims)";
    assert_eq!(outbox.count(unrecorded).await, 0);

    outbox.sql("DROP FUNCTION guard, crash CASCADE").await;
    let _relay = outbox.relay();
    outbox.relayed("true").await;
    let jobs = all_jobs(&outbox.cluster.client().await).await;
    assert_eq!(assert_ordered(&jobs), (1..=16).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_retained_row_that_cannot_be_deleted_does_not_stop_the_relay() {
    let outbox = Outbox::start().await;
    outbox
        .sql(
            "CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE EXCEPTION 'legal hold'; END $$;
            CREATE TRIGGER guard BEFORE DELETE ON muster_outbox_relayed FOR EACH ROW EXECUTE FUNCTION guard()",
        )
        .await;
    outbox.insert_ordered("default", 1, 1, 1).await;
    let relay = outbox.relay_to(&outbox.postgres.url("postgres"), &["--retain", "1h"]);
    outbox.relayed("true").await;
    outbox
        .sql("UPDATE muster_outbox_relayed SET relayed_at = now() - interval '2 hours'")
        .await;
    relay.logged("legal hold").await;

    outbox.insert_ordered("default", 2, 10, 1).await;
    outbox.relayed("true").await;
    assert!(!relay.log().contains("the database"), "{}", relay.log());
}

#[tokio::test]
async fn a_batch_that_times_out_is_repeated_with_fewer_rows() {
    let outbox = Outbox::start().await;
    // The trigger raises the error of `statement_timeout`, without the wait.
    outbox
        .sql(
            "CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$
            BEGIN IF (SELECT count(*) FROM deleted) > 400 THEN RAISE query_canceled; END IF; RETURN NULL; END $$;
            CREATE TRIGGER slow AFTER DELETE ON muster_outbox REFERENCING OLD TABLE AS deleted EXECUTE FUNCTION slow()",
        )
        .await;
    outbox.insert_ordered("default", 1, 1_000, 2).await;
    let _relay = outbox.relay();
    outbox.relayed("true").await;
    let jobs = all_jobs(&outbox.cluster.client().await).await;
    assert_eq!(assert_ordered(&jobs), (1..=1_000).collect::<Vec<_>>());
}
