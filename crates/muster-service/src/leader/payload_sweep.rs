//! Triggers the deletion of large payloads whose jobs no longer exist.

use std::time::Duration;

use muster_object_storage::{Backups, Payloads};
use tokio::time::Sleep;

use super::runner::LeaderTask;
use crate::api::Api;
use crate::errors::Error;

/// The interval between scans of the object store for large payloads whose jobs no longer exist.
const PERIOD: Duration = Duration::from_hours(1);

/// The task that deletes large payloads whose jobs no longer exist. It runs only on the leader, so that only one node
/// lists the object store.
#[derive(Default)]
pub(super) struct PayloadSweep;

impl LeaderTask for PayloadSweep {
    const FAILURE: &'static str = "could not remove the payloads of deleted jobs; retrying in an hour";
    const STARTS_WITH_PAUSE: bool = true;

    async fn run_once(&mut self, api: &Api) -> Result<(), Error> {
        let Some(payloads) = api.payloads() else { return Ok(()) };
        let backups = api.backups().map(Backups::repository);
        let removed = payloads.sweep(api.raft(), Payloads::AGE_MIN, backups).await?;
        if removed > 0 {
            tracing::info!(removed, "removed the payloads of deleted jobs");
        }
        Ok(())
    }

    fn pause(&self, _: Duration) -> Sleep {
        tokio::time::sleep(PERIOD)
    }
}
