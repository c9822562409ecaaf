//! Tests the outbox relay with row-level security on its tables.

use muster_tests::muster;

use crate::harness::{Outbox, all_jobs, assert_ordered};

/// Starts an outbox whose table has row-level security and no policy. The user `relay` has all table privileges
/// through the role `relays`.
async fn start() -> Outbox {
    let outbox = Outbox::start().await;
    outbox
        .sql(
            "CREATE ROLE relays; CREATE USER relay IN ROLE relays;
            GRANT ALL ON ALL TABLES IN SCHEMA public TO relays;
            ALTER TABLE muster_outbox ENABLE ROW LEVEL SECURITY",
        )
        .await;
    outbox
}

#[tokio::test]
async fn a_missing_policy_is_rejected_at_startup() {
    let outbox = start().await;
    outbox.insert_ordered("default", 1, 1, 1).await;
    for (change, error) in [
        (
            "CREATE POLICY other ON muster_outbox TO postgres USING (true)",
            "SELECT, UPDATE, DELETE on muster_outbox;",
        ),
        (
            "CREATE POLICY reads ON muster_outbox FOR SELECT USING (true)",
            "run UPDATE, DELETE on muster_outbox;",
        ),
        (
            "CREATE POLICY writes ON muster_outbox TO relays USING (true);
            ALTER TABLE muster_outbox_claims ENABLE ROW LEVEL SECURITY",
            "SELECT, INSERT, DELETE on muster_outbox_claims;",
        ),
    ] {
        outbox.sql(change).await;
        let mut relay = outbox.relay_to(&outbox.postgres.url("relay"), &[]);
        assert_eq!(relay.exit_code().await, Some(1), "{change}");
        assert!(relay.log().contains(error), "{change}");
    }
    assert!(all_jobs(&outbox.cluster.client().await).await.is_empty());
}

#[tokio::test]
async fn a_sufficient_policy_causes_a_warning_and_its_removal_is_reported() {
    let outbox = start().await;
    outbox
        .sql("CREATE POLICY relay ON muster_outbox TO relays USING (tenant = 'default')")
        .await;
    outbox.insert_ordered("default", 1, 1, 1).await;
    let url = outbox.postgres.url("relay");
    let relay = outbox.relay_to(&url, &[]);
    outbox.relayed("true").await;
    relay.logged("row-level security applies").await;
    let listed = muster(&["outbox", "list", "--database", &url], &[]).await;
    assert!(listed.assert_success().stderr.contains("row-level security applies"));

    outbox.sql("DROP POLICY relay ON muster_outbox").await;
    relay.logged("no row-level security policy").await;
    relay.metric_reaches("muster_outbox_lag_seconds", f64::is_nan).await;
}

#[tokio::test]
async fn rows_that_a_policy_protects_from_deletion_are_reported_and_retained_once() {
    let outbox = start().await;
    outbox
        .sql(
            "CREATE POLICY relay ON muster_outbox USING (true);
            CREATE POLICY protect ON muster_outbox AS RESTRICTIVE FOR DELETE USING (seq <> 1)",
        )
        .await;
    outbox.insert_ordered("default", 1, 2, 1).await;
    let relay = outbox.relay_to(&outbox.postgres.url("relay"), &["--retain", "1h"]);
    let retries = "muster_outbox_retries_total{reason=\"ROW_PROTECTED\"}";
    relay.metric_reaches(retries, |count| count >= 3.0).await;
    assert_eq!(relay.metric("muster_outbox_relayed_total").await, Some(1.0));
    // The time of the first attempt prevents a second job after the cluster has forgotten the id.
    assert_eq!(outbox.count("muster_outbox WHERE sent_at IS NOT NULL").await, 1);

    outbox.sql("DROP POLICY protect ON muster_outbox").await;
    outbox.relayed("true").await;
    assert_eq!(outbox.count("muster_outbox_relayed").await, 2);
    assert_eq!(assert_ordered(&all_jobs(&outbox.cluster.client().await).await), [1, 2]);
}

#[tokio::test]
async fn a_gauge_shows_whether_row_security_applies() {
    let outbox = start().await;
    outbox.sql("CREATE POLICY relay ON muster_outbox USING (false)").await;
    let relay = outbox.relay_to(&outbox.postgres.url("relay"), &[]);
    let gauge = "muster_outbox_row_security";
    relay.metric_reaches(gauge, |applies| applies > 0.0).await;
    outbox.sql("ALTER TABLE muster_outbox DISABLE ROW LEVEL SECURITY").await;
    relay.metric_reaches(gauge, |applies| applies < 1.0).await;
}
