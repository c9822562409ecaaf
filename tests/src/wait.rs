//! Waits for a condition with a deadline.

use std::future::Future;
use std::time::{Duration, Instant};

use muster_client::Client;

/// Polls every 20 ms until the closure returns `Some`. Panics with the description `what` after `limit`.
pub async fn eventually<T, F, Fut>(what: &str, limit: Duration, mut poll: F) -> T
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Option<T>>,
{
    let started = Instant::now();
    loop {
        if let Some(value) = poll().await {
            return value;
        }
        assert!(started.elapsed() < limit, "not within {limit:?}: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Waits until `count` jobs of the client's tenant have finished.
pub async fn wait_for_finished_jobs(client: &Client, count: usize) {
    eventually("all jobs finish", Duration::from_secs(40), || async {
        let tenants = client.tenants().await.ok()?;
        let tenant = tenants.iter().find(|tenant| tenant.name == client.tenant())?;
        let totals = &tenant.totals;
        (totals.succeeded + totals.dead + totals.cancelled + totals.expired >= count as u64).then_some(())
    })
    .await;
}
