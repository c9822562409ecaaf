//! Tests outbox rows that are locked by an open transaction of the application.

use crate::harness::{Outbox, all_jobs, assert_ordered};

#[tokio::test]
async fn a_locked_row_blocks_no_other_row() {
    let outbox = Outbox::start().await;
    let client = outbox.cluster.client().await;
    outbox.cluster.muster("tenant create other").await.assert_success();
    outbox.insert_ordered("default", 1, 2, 1).await;
    outbox
        .sql("INSERT INTO muster_outbox (kind) VALUES ('not a name')")
        .await;
    let blocker = outbox.postgres.connect().await.unwrap();
    let lock = "BEGIN; SELECT FROM muster_outbox WHERE seq IN (1, 3) FOR UPDATE";
    blocker.client.batch_execute(lock).await.unwrap();

    // The second relay has to take over the claim of the locked row.
    let mut relay = None;
    for number in [3, 4] {
        drop(relay.take());
        let relay = relay.insert(outbox.relay());
        let retries = "muster_outbox_retries_total{reason=\"ROW_LOCKED\"}";
        relay.metric_reaches(retries, |count| count >= 3.0).await;
        outbox.insert_ordered("default", number, number, 1).await;
        outbox.insert_ordered("other", number, number, 1).await;
        outbox.relayed("seq NOT IN (1, 3)").await;
    }
    blocker.client.batch_execute("COMMIT").await.unwrap();
    outbox.relayed("true").await;
    outbox.emptied("muster_outbox_claims").await;
    assert_eq!(
        outbox.count("muster_outbox WHERE error_reason = 'NAME_INVALID'").await,
        1
    );
    assert_eq!(assert_ordered(&all_jobs(&client).await), [1, 2, 3, 4]);
    assert_eq!(
        assert_ordered(&all_jobs(&client.with_tenant("other").unwrap()).await),
        [3, 4]
    );
}

#[tokio::test]
async fn a_row_that_stays_locked_for_a_day_is_not_sent_again() {
    let outbox = Outbox::start().await;
    outbox.insert_ordered("default", 1, 2, 1).await;
    let claim = "INSERT INTO muster_outbox_claims (seqs, sent_at) VALUES ('{1}', now() - interval '25 hours')";
    outbox.sql(claim).await;
    let blocker = outbox.postgres.connect().await.unwrap();
    let lock = "BEGIN; SELECT FROM muster_outbox WHERE seq = 1 FOR UPDATE";
    blocker.client.batch_execute(lock).await.unwrap();
    let _relay = outbox.relay();
    outbox.relayed("seq = 2").await;
    blocker.client.batch_execute("COMMIT").await.unwrap();
    outbox.relayed("true").await;
    assert_eq!(
        outbox
            .count("muster_outbox WHERE error_reason = 'OUTCOME_UNKNOWN'")
            .await,
        1
    );
    assert_eq!(assert_ordered(&all_jobs(&outbox.cluster.client().await).await), [2]);
}
