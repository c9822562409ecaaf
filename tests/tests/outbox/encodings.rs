//! Tests outbox rows that PostgreSQL accepts but cannot send to the relay, and error messages that it cannot store.

use std::collections::BTreeMap;

use muster_outbox::Database;
use muster_tests::{eventually, muster};

use crate::harness::{Outbox, WAIT, all_jobs, assert_ordered};

/// Creates an empty PostgreSQL database with the given character encoding, and returns its URL.
async fn create_database(outbox: &Outbox, encoding: &str) -> String {
    let create = format!("CREATE DATABASE \"{encoding}\" ENCODING '{encoding}' TEMPLATE template0");
    outbox.sql(&create).await;
    format!("{}?dbname={encoding}", outbox.postgres.url("postgres"))
}

/// Inserts `rows` into a new outbox table, between two groups of valid rows that share an ordering key, and runs the
/// relay. `rows` is an SQL list of (kind, queue, payload) tuples. Returns the reason and the error of each row that the
/// relay sets aside as failed, keyed by kind.
async fn relay_around(outbox: &Outbox, encoding: &str, rows: &str) -> BTreeMap<String, String> {
    let url = create_database(outbox, encoding).await;
    let database = Database::parse(&url).unwrap().connect().await.unwrap();
    outbox
        .cluster
        .muster(&format!("tenant create {encoding}"))
        .await
        .assert_success();
    let schema = muster(&["outbox", "schema", "--tenant", encoding], &[])
        .await
        .assert_success();
    let valid = |first: u32| {
        format!(
            r#"INSERT INTO muster_outbox (kind, ordering_key, payload, options)
            SELECT 'step', 'k', '"§"', jsonb_build_object('metadata', jsonb_build_object('n', n::text))
            FROM generate_series({first}, {first} + 9) n;"#
        )
    };
    let invalid = format!("INSERT INTO muster_outbox (kind, queue, payload) VALUES {rows};");
    let statements = [schema.stdout, valid(1), invalid, valid(11)].concat();
    database.client.batch_execute(&statements).await.unwrap();

    let _relay = outbox.relay_to(&url, &[]);
    let pending = "SELECT FROM muster_outbox WHERE error_reason IS NULL";
    let is_empty = || async {
        database
            .client
            .query(pending, &[])
            .await
            .unwrap()
            .is_empty()
            .then_some(())
    };
    eventually(encoding, WAIT, is_empty).await;
    let client = outbox.cluster.client().await.with_tenant(encoding).unwrap();
    let jobs = all_jobs(&client).await;
    assert_eq!(assert_ordered(&jobs), (1..=20).collect::<Vec<_>>());
    let job = client.get(jobs[0].id.parse().unwrap()).await.unwrap();
    assert_eq!(job.payload, "\"§\"");

    let listed = muster(&["outbox", "list", "-o", "json", "--database", &url], &[]).await;
    let text = |row: &serde_json::Value, key: &str| row[key].as_str().unwrap().to_owned();
    let entry = |row| (text(row, "kind"), text(row, "reason") + ": " + &text(row, "error"));
    listed.json().as_array().unwrap().iter().map(entry).collect()
}

#[tokio::test]
async fn an_error_that_the_encoding_cannot_represent_is_stored() {
    let outbox = Outbox::start().await;
    let errors = relay_around(
        &outbox,
        "LATIN1",
        "('long', repeat('q', 200), NULL), ('accent', 'é', NULL)",
    )
    .await;
    assert_eq!(errors.len(), 2);
    assert!(
        errors["long"].starts_with("NAME_INVALID") && errors["long"].contains("q\"..."),
        "{errors:?}"
    );
    assert!(errors["accent"].starts_with("NAME_INVALID"), "{errors:?}");
}

#[tokio::test]
async fn a_row_without_a_utf8_equivalent_is_set_aside() {
    let outbox = Outbox::start().await;
    for (encoding, bytes, escaped) in [
        ("WIN1252", r"\x81", r"\201"),
        ("EUC_JP", r"\xf5a1", r"\365\241"),
        ("SQL_ASCII", r"\xff", r"\377"),
    ] {
        let text = format!("convert_from('{bytes}', '{encoding}')");
        let rows = format!("({text}, NULL, NULL), ('queue', {text}, NULL), ('payload', NULL, to_json({text}))");
        let errors = relay_around(&outbox, encoding, &rows).await;
        assert_eq!(errors.keys().collect::<Vec<_>>(), [escaped, "payload", "queue"]);
        assert!(
            errors.values().all(|error| error.starts_with("ENCODING_INVALID")),
            "{errors:?}"
        );
    }

    // PostgreSQL cannot convert this encoding to UTF-8 at all.
    let mut relay = outbox.relay_to(&create_database(&outbox, "MULE_INTERNAL").await, &[]);
    assert_eq!(relay.exit_code().await, Some(1));
    assert!(relay.log().contains("MULE_INTERNAL"));
}

#[tokio::test]
async fn extreme_values_do_not_stop_the_relay() {
    let outbox = Outbox::start().await;
    outbox
        .sql(
            r#"INSERT INTO muster_outbox (kind, created_at, options) VALUES
            ('past', '-infinity', '[]'),
            ('future', 'infinity', '[]'),
            ('nested', now(), (repeat('{"metadata":', 2000) || '1' || repeat('}', 2000))::jsonb),
            ('number', now(), '{"maxAttempts": 1e1000}'),
            ('duration', now(), '{"delay": "-9223372036854775808.999999999s"}'),
            ('time', now(), '{"runAt": "0000-00-00T00:00:60Z"}')"#,
        )
        .await;
    outbox.insert_ordered("default", 1, 3, 1).await;
    let relay = outbox.relay();
    outbox.relayed("true").await;
    assert_eq!(
        assert_ordered(&all_jobs(&outbox.cluster.client().await).await),
        [1, 2, 3]
    );
    assert_eq!(outbox.command("list").await.assert_success().stdout.lines().count(), 7);
    assert!(!relay.log().contains("the database"), "{}", relay.log());
}
