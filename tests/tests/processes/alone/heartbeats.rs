//! Tests that heartbeats renew the shortest lease in time.

use muster_tests::Cluster;
use serde_json::json;

use crate::outage::{heartbeat, running};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn heartbeats_keep_a_lease_of_one_second() {
    let cluster = Cluster::start().await;
    let address = cluster.address(cluster.leader().await);
    let other = running(&address, json!({ "kind": "b", "heartbeatTimeout": "60s" })).await;
    let lease = running(&address, json!({ "kind": "a", "heartbeatTimeout": "1s" })).await;
    // This starts a round of heartbeats, and the next regular round is a second later.
    heartbeat(&address, &other).await;
    for _ in 0..5 {
        let response = heartbeat(&address, &lease).await;
        assert!(response["timeLeft"].is_string(), "{response}");
    }
}
