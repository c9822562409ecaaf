//! `muster queue release --all`: releases every ordering key of a queue that a dead job holds.

use futures::{StreamExt, TryStreamExt};
use muster_client::{Client, HeldOrder};
use serde_json::json;

use crate::commands::{Run, across};
use crate::failure::Failure;
use crate::output::human;

/// The number of keys of one tenant that are released concurrently.
const CONCURRENCY: usize = 16;

/// Releases the keys that are held now, and returns their number. A key that a job holds again afterwards stays held.
async fn release_held(client: &Client, queue: &str, dry_run: bool) -> muster_client::Result<u64> {
    let held = client.held_orders(queue).await?;
    if dry_run {
        return Ok(held.len() as u64);
    }
    let release = async |order: HeldOrder| match client.release_order(queue, &order.ordering_key).await {
        // A redrive has taken over the key in the meantime.
        Err(error) if error.reason().is_some_and(|reason| reason.reason == "ORDER_NOT_HELD") => Ok(0),
        released => released.map(|()| 1),
    };
    let released = futures::stream::iter(held).map(release).buffer_unordered(CONCURRENCY);
    released.try_fold(0, async |sum, one| Ok(sum + one)).await
}

pub(super) async fn release_all(run: &Run, queue: &str, tenants: Option<&str>, dry_run: bool) -> Result<(), Failure> {
    let action = format!("release the ordering keys of queue {queue:?}");
    let release = async |client: Client| release_held(&client, queue, dry_run).await;
    let outcome = if dry_run { "would be released" } else { "released" };
    let Some(pattern) = tenants else {
        let keys = release(run.client.clone())
            .await
            .map_err(|error| Failure::idempotent(action, error))?;
        let value = json!({ "queue": queue, "ordering_keys": keys, "released": !dry_run });
        run.output
            .text(value, &format!("{} ordering key(s) {outcome}", human::count(keys)));
        return Ok(());
    };
    let mut results = across::each(run, &action, pattern, release).await?;
    let (keys, affected) = (results.sum(|keys| *keys), results.affected(|keys| *keys));
    let value = json!({
        "queue": queue,
        "ordering_keys": keys,
        "released": !dry_run,
        "tenant_count": affected,
        "remaining_tenants": results.remaining,
    });
    let text = format!(
        "{} ordering key(s){} {outcome}",
        human::count(keys),
        across::in_tenants(affected)
    );
    run.output.text(value, &text);
    results.check(&action)
}
