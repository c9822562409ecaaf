//! Tests how the outbox relay handles rows that the cluster rejects temporarily or permanently.

use std::collections::BTreeMap;

use crate::harness::{Outbox, all_jobs, assert_ordered};

#[tokio::test]
async fn rejected_rows_are_set_aside_and_block_no_others() {
    let outbox = Outbox::start().await;
    let client = outbox.cluster.client().await;
    outbox
        .cluster
        .muster("tenant create tiny --bytes-max 1KiB")
        .await
        .assert_success();
    outbox.insert_ordered("default", 1, 50, 1).await;
    outbox
        .sql(
            r#"INSERT INTO muster_outbox (tenant, kind, ordering_key, payload, options) VALUES
            ('default', 'not a name', '0', NULL, NULL),
            ('default', 'typo', '0', NULL, '{"dealy": "5s"}'),
            ('default', 'type', '0', NULL, '{"backoff": {"fixed": {"delay": 5}}}'),
            ('default', 'array', '0', NULL, '[]'),
            ('default', 'elsewhere', '0', NULL, '{"tenant": "tiny"}'),
            ('default', 'batch', '0', NULL, '{"batch": "0190a5d2-0000-7000-8000-000000000001"}'),
            ('tiny', 'huge', NULL, to_json(repeat('x', 2000)), NULL),
            ('later', 'early', NULL, NULL, NULL)"#,
        )
        .await;
    outbox.insert_ordered("default", 51, 100, 1).await;
    let relay = outbox.relay();
    outbox.relayed("true").await;
    assert_eq!(assert_ordered(&all_jobs(&client).await), (1..=100).collect::<Vec<_>>());

    let listed = outbox.command("list -o json").await.json();
    let text = |value: &serde_json::Value| value.as_str().unwrap().to_owned();
    let rows = listed.as_array().unwrap().iter();
    let rows: BTreeMap<_, _> = rows.map(|row| (text(&row["kind"]), row)).collect();
    assert_eq!(rows.len(), 8);
    for (kind, reason, error) in [
        ("not a name", "NAME_INVALID", "kind"),
        ("typo", "OPTIONS_INVALID", "dealy"),
        ("type", "OPTIONS_INVALID", "options.backoff.fixed.delay"),
        ("array", "OPTIONS_INVALID", "options"),
        ("elsewhere", "OPTIONS_INVALID", "tenant"),
        ("batch", "BATCH_NOT_FOUND", "0190a5d2"),
        ("huge", "QUOTA_EXCEEDED", "tiny"),
        ("early", "TENANT_NOT_FOUND", "later"),
    ] {
        let row = rows[kind];
        assert!(row["reason"] == reason && text(&row["error"]).contains(error), "{row}");
    }
    relay
        .metric_reaches("muster_outbox_set_aside_rows", |rows| rows > 7.0)
        .await;

    outbox.cluster.muster("tenant create later").await.assert_success();
    let retried = outbox.command("retry --reason TENANT_NOT_FOUND").await.assert_success();
    assert_eq!((&*retried.stdout, &*retried.stderr), ("1 row retried\n", ""));
    outbox.relayed("true").await;
    let jobs = all_jobs(&client.with_tenant("later").unwrap()).await;
    assert_eq!(jobs[0].id, text(&rows["early"]["id"]));

    let retried = outbox.command("retry --reason BATCH_NOT_FOUND").await.assert_success();
    assert!(retried.stderr.contains("1 row(s) have an ordering key"), "{retried:?}");
    outbox.relayed("true").await;

    let discard = format!("discard {}", text(&rows["typo"]["id"]));
    outbox.command(&discard).await.assert_success();
    assert_eq!(outbox.command(&discard).await.code, Some(3));
    let discarded = outbox.command("discard --all --tenant tiny -o json").await.json();
    assert_eq!(discarded["discarded"], 1);
    // Pending rows are never discarded.
    drop(relay);
    outbox.insert_ordered("default", 101, 101, 1).await;
    assert_eq!(outbox.command("discard --all -o json").await.json()["discarded"], 5);
    assert_eq!(outbox.count("muster_outbox").await, 1);
}

#[tokio::test]
async fn temporary_errors_delay_one_tenant_and_preserve_its_order() {
    let outbox = Outbox::start().await;
    let client = outbox.cluster.client().await;
    for line in [
        "tenant create full --bytes-max 10KiB",
        "tenant create slow --enqueue-rate 5000/s --enqueue-burst 700",
        "tenant create unpaid",
        "tenant suspend unpaid",
    ] {
        outbox.cluster.muster(line).await.assert_success();
    }
    // The second row exceeds the quota, but the small rows behind it would fit, including those in the next batch.
    outbox.insert_ordered("full", 1, 2_000, 1).await;
    outbox
        .sql("UPDATE muster_outbox SET payload = to_json(repeat('x', 6000)) WHERE seq <= 2")
        .await;
    outbox.insert_ordered("unpaid", 1, 6_000, 3).await;
    outbox
        .sql("UPDATE muster_outbox SET created_at = now() - interval '2 days'")
        .await;
    outbox.insert_ordered("slow", 1, 4_000, 7).await;
    outbox.insert_ordered("default", 1, 10, 2).await;
    let relay = outbox.relay();
    outbox.relayed("tenant IN ('default', 'slow')").await;
    for reason in ["QUOTA_EXCEEDED", "TENANT_SUSPENDED"] {
        let retries = format!("muster_outbox_retries_total{{reason=\"{reason}\"}}");
        relay.metric_reaches(&retries, |count| count >= 2.0).await;
    }
    relay
        .metric_reaches("muster_outbox_lag_seconds", |lag| lag >= 2.0 * 86_400.0)
        .await;
    let numbers = async |tenant: &str| assert_ordered(&all_jobs(&client.with_tenant(tenant).unwrap()).await);
    assert_eq!(numbers("full").await, [1]);
    // A definite rejection does not start the 24-hour window within which a row with an unknown outcome can safely be
    // sent again.
    assert_eq!(outbox.count("muster_outbox WHERE sent_at IS NULL").await, 7_999);

    outbox
        .cluster
        .muster("tenant set full --bytes-max none")
        .await
        .assert_success();
    outbox.cluster.muster("tenant resume unpaid").await.assert_success();
    outbox.relayed("true").await;
    for (tenant, last) in [("default", 10), ("full", 2_000), ("slow", 4_000), ("unpaid", 6_000)] {
        assert_eq!(numbers(tenant).await, (1..=last).collect::<Vec<_>>(), "{tenant}");
    }
    relay
        .metric_reaches("muster_outbox_lag_seconds", |lag| lag <= 0.0)
        .await;
    assert_eq!(relay.metric("muster_outbox_relayed_total").await, Some(12_010.0));
}

#[tokio::test]
async fn errors_are_short_and_specific_and_each_reason_is_logged() {
    let outbox = Outbox::start().await;
    outbox
        .sql(
            r#"INSERT INTO muster_outbox (kind, options) VALUES
            ('key', jsonb_build_object(repeat('é', 1500000), 1)),
            ('duration', '{"backoff": {"fixed": {"delay": "5m"}}}'),
            ('not a name', NULL)"#,
        )
        .await;
    let relay = outbox.relay();
    outbox.relayed("true").await;
    assert_eq!(outbox.count("muster_outbox WHERE octet_length(error) < 1100").await, 3);
    assert_eq!(outbox.count(r#"muster_outbox WHERE error LIKE '%got "5m"%'"#).await, 1);
    relay.logged(r#"rows=2 reason="OPTIONS_INVALID""#).await;
    relay.logged(r#"rows=1 reason="NAME_INVALID""#).await;
}
