//! Backoff for tenants whose outbox rows failed with a temporary error.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::batch::Outcome;
use crate::metrics;
use crate::session::Blocked;

const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// How long a tenant's backoff is remembered after it ends, so that another failure with the same reason doubles it.
const MEMORY: Duration = Duration::from_mins(1);

struct Pause {
    until: Instant,
    length: Duration,
    reason: String,
}

/// The backoff state of the tenants whose outbox rows are waiting for a retry after a temporary error.
#[derive(Default)]
pub(crate) struct Pauses(HashMap<String, Pause>);

impl Pauses {
    /// Starts or extends a tenant's backoff if any of its outbox rows failed with a temporary error. The backoff
    /// doubles while no row is confirmed or permanently rejected.
    pub(crate) fn record(&mut self, tenant: &str, outcomes: &[Outcome]) {
        let failure = outcomes.iter().find_map(|outcome| match outcome {
            Outcome::Deferred(failure) | Outcome::Unknown(failure) => Some(failure),
            _ => None,
        });
        let Some(failure) = failure else { return };
        metrics::count_retry(&failure.reason);
        let previous = self.0.remove(tenant).filter(|pause| pause.reason == failure.reason);
        if previous.is_none() {
            let (reason, error) = (&failure.reason, &failure.message);
            tracing::warn!(tenant, reason, error, "could not enqueue the tenant's rows; retrying");
        }
        let length = previous
            .filter(|_| !outcomes.iter().any(Outcome::is_final))
            .map_or(PAUSE_MIN, |pause| (pause.length * 2).min(PAUSE_MAX));
        let pause = Pause {
            until: Instant::now() + length,
            length,
            reason: failure.reason.clone(),
        };
        self.0.insert(tenant.to_owned(), pause);
    }

    /// Starts a backoff for tenants whose outbox rows could not be deleted or updated, so that the rows are not sent in
    /// a tight loop.
    pub(crate) fn record_blocked(&mut self, tenants: Blocked) {
        for (tenant, failure) in tenants {
            self.record(&tenant, &[Outcome::Deferred(failure)]);
        }
    }

    /// Returns the tenants whose outbox rows must not be sent at `now`, because they are in a backoff.
    pub(crate) fn tenants(&mut self, now: Instant) -> Vec<String> {
        self.0.retain(|_, pause| pause.until + MEMORY > now);
        let paused = self.0.iter().filter(|(_, pause)| pause.until > now);
        paused.map(|(tenant, _)| tenant.clone()).collect()
    }

    /// Returns the earliest time after `now` at which a tenant's backoff ends.
    pub(crate) fn next_end(&self, now: Instant) -> Option<Instant> {
        let ends = self.0.values().map(|pause| pause.until);
        ends.filter(|until| *until > now).min()
    }
}
