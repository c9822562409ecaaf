//! Checks periodically whether the cluster has a leader. Without one, it neither resumes nor revokes leases.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{BoxStream, unfold};
use tokio::time::Instant;

use crate::connection::members::Members;

const INTERVAL_MAX: Duration = Duration::from_secs(1);
/// Most sessions resume within this time, and need no survey.
const FIRST_DELAY: Duration = Duration::from_millis(100);

/// The times at which the cluster was found to have no leader.
pub(super) type Survey = BoxStream<'static, Instant>;

pub(super) fn start(members: Arc<Members>, ttl: Duration) -> Survey {
    let interval = (ttl / 6).min(INTERVAL_MAX);
    let first = (members, Instant::now() + FIRST_DELAY);
    Box::pin(unfold(first, move |(members, mut due_at)| async move {
        loop {
            tokio::time::sleep_until(due_at).await;
            let requested_at = Instant::now();
            due_at = requested_at + interval;
            if members.is_leaderless(interval).await {
                return Some((requested_at, (members, due_at)));
            }
        }
    }))
}

/// Waits until the survey finds no leader. Returns `None` without a survey. Cancel-safe.
pub(super) async fn leaderless_at(survey: Option<&mut Survey>) -> Option<Instant> {
    survey?.next().await
}
