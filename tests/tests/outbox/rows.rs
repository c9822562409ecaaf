//! Tests how outbox rows are converted into jobs.

use std::time::Duration;

use muster_client::{JobState, Priority};
use muster_tests::{call_json, muster};
use serde_json::json;

use crate::harness::{Outbox, all_jobs};

#[tokio::test]
async fn committed_rows_become_jobs_even_if_they_commit_out_of_order() {
    let outbox = Outbox::start().await;
    let client = outbox.cluster.client().await;
    let mut relay = outbox.relay();
    let slow = outbox.postgres.connect().await.unwrap();
    let insert = |kind: &str| format!("BEGIN; INSERT INTO muster_outbox (kind) VALUES ('{kind}');");
    slow.client.batch_execute(&insert("slow")).await.unwrap();
    outbox.sql(&(insert("rolled-back") + "ROLLBACK")).await;
    outbox.sql(&(insert("fast") + "COMMIT")).await;
    outbox.relayed("true").await;
    let kinds = async || {
        all_jobs(&client)
            .await
            .into_iter()
            .map(|job| job.kind)
            .collect::<Vec<_>>()
    };
    assert_eq!(kinds().await, ["fast"]);

    slow.client.batch_execute("COMMIT").await.unwrap();
    outbox.relayed("true").await;
    assert_eq!(kinds().await, ["slow", "fast"]);

    // Replicated rows, for example, arrive without a notification.
    outbox
        .sql("ALTER TABLE muster_outbox DISABLE TRIGGER notify_relay")
        .await;
    outbox.sql(&(insert("silent") + "COMMIT")).await;
    outbox.relayed("true").await;
    assert_eq!(kinds().await, ["silent", "slow", "fast"]);

    relay.signal("TERM");
    assert_eq!(relay.exit_code().await, Some(0));
    assert_eq!(outbox.count("muster_outbox").await, 0);
    assert_eq!(outbox.count("muster_outbox_claims").await, 0);
}

#[tokio::test]
async fn columns_and_options_describe_the_job() {
    let outbox = Outbox::start().await;
    let client = outbox.cluster.client().await;
    outbox.cluster.muster("tenant create shop").await.assert_success();
    let arguments = ["outbox", "schema", "--table", "app.order", "--tenant", "shop"];
    let schema = muster(&arguments, &[]).await.assert_success().stdout;
    // The schema can be applied twice.
    outbox.sql(&format!("CREATE SCHEMA app; {schema} {schema}")).await;
    let relay = format!(
        "outbox relay --table app.order --database {}",
        outbox.postgres.url("postgres")
    );
    let _relay = outbox.cluster.begin(&relay);
    let insert = r#"INSERT INTO app.order (kind, queue, payload, options) VALUES
        ('plain', 'mail', '{"b": 1.50,  "a": 12345678901234567890}', '{"queue": "other", "max_attempts": 3}'),
        ('binary', NULL, NULL, '{"payload": {"data": "AP8=", "contentType": "image/png", "digest": "7"}, "delay": "3600s",
            "priority": "PRIORITY_HIGH", "attemptTimeout": "1.5s", "metadata": {"a": "b"}, "orderingKey": "k"}')
        RETURNING id::text"#;
    let rows = outbox.database.client.query(insert, &[]).await.unwrap();
    let shop = client.with_tenant("shop").unwrap();
    let job = async |row: usize| {
        let id = rows[row].get::<_, &str>(0).parse().unwrap();
        muster_tests::eventually("the job exists", crate::harness::WAIT, || async {
            shop.get(id).await.ok()
        })
        .await
    };

    let plain = job(0).await;
    assert_eq!(plain.payload, r#"{"b": 1.50,  "a": 12345678901234567890}"#);
    assert_eq!((&*plain.content_type, &*plain.queue), ("application/json", "mail"));
    assert_eq!(plain.max_attempts, 3);
    let id = plain.id.parse::<muster_client::JobId>().unwrap().as_uuid();
    let (seconds, _) = id.get_timestamp().expect("a version 7 UUID").to_unix();
    let inserted = std::time::UNIX_EPOCH + Duration::from_secs(seconds);
    assert!(inserted.elapsed().unwrap() < Duration::from_hours(1));

    let binary = job(1).await;
    assert_eq!(
        (&binary.payload[..], &*binary.content_type),
        (&[0, 255][..], "image/png")
    );
    assert_eq!((binary.state, binary.priority), (JobState::Scheduled, Priority::High));
    assert_eq!(
        (&*binary.metadata["a"], binary.ordering_key.as_deref()),
        ("b", Some("k"))
    );
}

#[tokio::test]
async fn a_backlog_of_large_rows_is_split_into_calls() {
    let outbox = Outbox::start().await;
    let client = outbox.cluster.client().await;
    outbox
        .sql(
            "INSERT INTO muster_outbox (kind, payload)
            SELECT 'large', to_json(repeat('x', CASE n WHEN 3 THEN 21000000 ELSE 1000000 END)) FROM generate_series(0, 20) n",
        )
        .await;
    let _relay = outbox.relay();
    outbox.relayed("true").await;
    assert_eq!(all_jobs(&client).await.len(), 20);
    assert_eq!(
        outbox
            .count("muster_outbox WHERE error_reason = 'PAYLOAD_TOO_LARGE'")
            .await,
        1
    );
}

#[tokio::test]
async fn seal_waits_for_the_pending_and_set_aside_rows_of_its_batch() {
    let outbox = Outbox::start().await;
    let relay = outbox.relay();
    relay.logged("this relay is active").await;
    let address = outbox.cluster.addresses()[0].clone();
    let opened = call_json(&address, "BatchService/OpenBatch", json!({})).await;
    let options = json!({ "batch": opened["id"] });
    let rows = format!("('valid', '{options}'), ('not valid', '{options}'), ('muster:seal', '{options}')");
    outbox
        .sql(&format!("INSERT INTO muster_outbox (kind, options) VALUES {rows}"))
        .await;
    outbox.relayed("kind <> 'muster:seal'").await;
    outbox.sql("INSERT INTO muster_outbox (kind) VALUES ('later')").await;
    outbox.relayed("kind = 'later'").await;
    assert_eq!(outbox.count("muster_outbox").await, 2);

    outbox
        .sql("UPDATE muster_outbox SET kind = 'repaired' WHERE kind = 'not valid'")
        .await;
    outbox.command("retry --all").await.assert_success();
    outbox.emptied("muster_outbox").await;
    let late = json!({ "job": { "kind": "late", "batch": opened["id"] } });
    let response = call_json(&address, "JobService/Enqueue", late).await;
    assert!(response.to_string().contains("BATCH_SEALED"), "{response}");
}
