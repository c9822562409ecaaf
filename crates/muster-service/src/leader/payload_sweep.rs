//! Triggers the deletion of large payloads whose jobs no longer exist.

use std::time::Duration;

use muster_object_storage::{Backups, Payloads};
use muster_raft::Role;

use crate::api::WeakApi;

/// Between two looks at all payloads.
const PERIOD: Duration = Duration::from_hours(1);

/// Looks again and again until the node is gone. The leader does it, so that one node alone lists what there is.
pub(crate) async fn sweep(api: WeakApi) {
    loop {
        tokio::time::sleep(PERIOD).await;
        let Some(api) = api.upgrade() else { return };
        let Some(payloads) = api.payloads() else { return };
        if !matches!(*api.raft().role().borrow(), Role::Leader { .. }) {
            continue;
        }
        let backups = api.backups().map(Backups::repository);
        match payloads.sweep(api.raft(), Payloads::AGE_MIN, backups).await {
            Ok(0) => {}
            Ok(removed) => tracing::info!(removed, "removed the payloads of deleted jobs"),
            Err(error) => {
                tracing::warn!(%error, "could not remove the payloads of deleted jobs; retrying in an hour");
            }
        }
    }
}
