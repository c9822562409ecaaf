//! The main loop of the relay that turns outbox rows into jobs.

use std::collections::HashSet;
use std::time::Duration;

use futures::future::join_all;
use muster_client::direct::Cluster;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::batch::{Batch, Entry, Outcome};
use crate::batch_limit::BatchLimit;
use crate::cluster::Node;
use crate::pauses::Pauses;
use crate::send::send;
use crate::session::Session;
use crate::{Database, Error, Table, metrics};

/// The interval between the outbox relay's attempts to connect or to become the active relay.
const RETRY: Duration = Duration::from_millis(500);
/// The interval at which the relay polls the outbox table, to find rows that arrived without a PostgreSQL notification.
const POLL: Duration = Duration::from_secs(1);
/// How long the active relay keeps its lock while it cannot connect to the cluster. It is longer than a leader election.
const HANDOVER: Duration = Duration::from_secs(5);
/// How long a relay that lacks a permission leaves its lock to a standby, whose key may have that permission.
const OFFER: Duration = Duration::from_secs(2);
/// The minimum interval between those offers, which delay all tenants if there is no standby.
const OFFER_INTERVAL: Duration = Duration::from_mins(1);
/// The time that the relay gets at shutdown to finish sending its current batch of outbox rows.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(10);
/// A batch with at least this many outbox rows suggests a backlog, so the relay claims the next batch while it sends
/// this one.
const PREFETCH_ROWS: usize = 500;
/// The interval at which a persistent error is logged again.
const REMINDER: Duration = Duration::from_mins(1);

/// Turns the rows of the outbox table into jobs until `shutdown` completes. It survives outages, and fails only if the
/// database settings are wrong at startup or a pooler shares its session. With a `retention`, confirmed rows are stored
/// in a second table for that long.
pub async fn run_relay(
    database: Database,
    table: Table,
    retention: Option<Duration>,
    cluster: Cluster,
    shutdown: impl Future<Output = ()>,
) -> Result<(), Error> {
    let stop = CancellationToken::new();
    let mut relay = Relay {
        cluster,
        pauses: Pauses::default(),
        limit: BatchLimit::default(),
        stop: stop.clone(),
        has_started: false,
        last_warning: None,
        next_offer: Instant::now(),
    };
    let grace = async {
        shutdown.await;
        stop.cancel();
        sleep(SHUTDOWN_GRACE).await;
    };
    tokio::select! {
        result = relay.run(&database, &table, retention) => result,
        () = grace => Ok(()),
    }
}

struct Relay {
    cluster: Cluster,
    pauses: Pauses,
    limit: BatchLimit,
    stop: CancellationToken,
    /// True once the database settings are known to work.
    has_started: bool,
    last_warning: Option<(String, Instant)>,
    /// The earliest time at which the relay offers its lock to a standby.
    next_offer: Instant,
}

impl Relay {
    async fn run(&mut self, database: &Database, table: &Table, retention: Option<Duration>) -> Result<(), Error> {
        while !self.stop.is_cancelled() {
            metrics::set_disconnected();
            let result = async {
                let session = Session::open(database, table, retention).await?;
                // If the session fails, the lock is lost and the calls in flight are cancelled.
                let served = tokio::select! {
                    result = self.serve(&session) => result,
                    Err(error) = session.keep_alive() => Err(error),
                    error = database.failed_over(session.server()) => Err(error),
                };
                served.inspect_err(|_| self.limit.record_failure())
            };
            match Box::pin(result).await {
                Ok(()) => {}
                Err(error @ Error::SharedSession(_)) => return Err(error),
                Err(error) if !self.has_started && error.is_misconfiguration() => return Err(error),
                Err(error) => {
                    metrics::set_disconnected();
                    let message = if error.is_misconfiguration() {
                        "the database settings no longer work; retrying"
                    } else {
                        "the database is unavailable; retrying"
                    };
                    self.warn(message, error.to_string());
                    sleep(RETRY).await;
                }
            }
        }
        Ok(())
    }

    /// Sends outbox rows to the cluster until shutdown, whenever this is the active relay. A relay that cannot connect
    /// to the cluster, for example because of a wrong key, leaves the advisory lock to other relays.
    async fn serve(&mut self, session: &Session) -> Result<(), Error> {
        let mut is_active = false;
        let mut outage_start: Option<Instant> = None;
        while !self.stop.is_cancelled() {
            // Rows are not claimed during an outage of the cluster, so their outcome remains known however long it lasts.
            match self.cluster.connect().await {
                Ok(connection) if is_active => {
                    outage_start = None;
                    let node = Node::new(connection);
                    self.relay_to(session, &node).await?;
                    if self.should_offer_lock(&node) {
                        deactivate(session, "its role or a read-only cluster does not permit enqueueing").await?;
                        is_active = false;
                        self.next_offer = Instant::now() + OFFER_INTERVAL;
                        self.stop.run_until_cancelled(sleep(OFFER)).await;
                    }
                }
                // The wait for the lock can outlast this connection, so the next iteration opens a new one.
                Ok(connection) => {
                    drop(connection);
                    is_active = self.activate(session).await?;
                    outage_start = None;
                }
                Err(error) => {
                    self.warn("the cluster is unavailable; retrying", error);
                    if is_active && outage_start.get_or_insert_with(Instant::now).elapsed() >= HANDOVER {
                        deactivate(session, "it cannot connect to the cluster").await?;
                        is_active = false;
                    }
                    sleep(RETRY).await;
                }
            }
        }
        Ok(())
    }

    /// Waits for the advisory lock that makes this the only active relay. Returns false if the relay shuts down first.
    async fn activate(&mut self, session: &Session) -> Result<bool, Error> {
        if !session.try_activate().await? {
            tracing::info!("another relay is active; standing by");
            self.has_started = true;
            while !session.try_activate().await? {
                if self.stop.run_until_cancelled(sleep(RETRY)).await.is_none() {
                    return Ok(false);
                }
            }
        }
        tracing::info!("this relay is active");
        metrics::set_active(true);
        Ok(true)
    }

    fn should_offer_lock(&self, node: &Node) -> bool {
        node.was_denied() && self.next_offer <= Instant::now()
    }

    fn may_send_to(&self, node: &Node) -> bool {
        !self.stop.is_cancelled() && !node.has_failed() && !self.should_offer_lock(node)
    }

    /// Sends outbox rows to one node until the connection to it fails, or the relay shuts down or must offer its lock.
    async fn relay_to(&mut self, session: &Session, node: &Node) -> Result<(), Error> {
        while self.may_send_to(node) {
            let now = Instant::now();
            let batch = session.claim(&self.pauses.tenants(now), None, self.limit).await?;
            self.has_started = true;
            if let Some(batch) = batch {
                self.drain(session, node, batch).await?;
                continue;
            }
            let poll = now + POLL;
            tokio::select! {
                () = session.notified() => {}
                () = sleep_until(self.pauses.next_end(now).map_or(poll, |end| end.min(poll))) => {}
                () = self.stop.cancelled() => {}
            }
        }
        if node.has_failed() {
            self.limit.record_failure();
        }
        Ok(())
    }

    /// Sends a batch of outbox rows and any backlog behind it. While one batch is being sent, the outcomes of the
    /// previous one are written to the table and the next is claimed.
    async fn drain(&mut self, session: &Session, node: &Node, mut batch: Batch) -> Result<(), Error> {
        let mut previous: Option<(Batch, Vec<Outcome>)> = None;
        // The tenants with rows left over from the previous batch. Their rows in this batch and the next would overtake
        // the leftover rows.
        let mut held = HashSet::new();
        loop {
            let mut skipped = self.pauses.tenants(Instant::now());
            skipped.extend(held.iter().cloned());
            let database = async {
                if let Some((batch, outcomes)) = previous.take() {
                    self.settle(session, &batch, &outcomes).await?;
                }
                if batch.entries.len() < PREFETCH_ROWS {
                    return Ok(None);
                }
                session.claim(&skipped, Some(&batch), self.limit).await
            };
            let sends = batch
                .by_tenant()
                .map(|entries| send_unless_held(node, &batch, entries, &held));
            let (next, results) = tokio::try_join!(database, async { Ok(join_all(sends).await) })?;
            held.clear();
            for (entries, outcomes) in batch.by_tenant().zip(&results) {
                self.pauses.record(&entries[0].tenant, outcomes);
                if !outcomes.iter().all(Outcome::is_final) {
                    held.insert(entries[0].tenant.clone());
                }
            }
            let outcomes: Vec<_> = results.into_iter().flatten().collect();
            match next {
                Some(next) if self.may_send_to(node) => {
                    previous = Some((std::mem::replace(&mut batch, next), outcomes));
                }
                unsent => {
                    self.settle(session, &batch, &outcomes).await?;
                    if let Some(unsent) = unsent {
                        session.settle(&unsent, &[]).await?;
                    }
                    return Ok(());
                }
            }
        }
    }

    /// Records a batch's outcomes in the table, and adapts the batch size.
    async fn settle(&mut self, session: &Session, batch: &Batch, outcomes: &[Outcome]) -> Result<(), Error> {
        self.pauses.record_blocked(session.settle(batch, outcomes).await?);
        self.limit.record_settled(batch.claimed_at.elapsed());
        Ok(())
    }

    /// Logs a warning unless it repeats a recent one.
    fn warn(&mut self, message: &str, error: String) {
        if !matches!(&self.last_warning, Some((last, at)) if *last == error && at.elapsed() < REMINDER) {
            tracing::warn!(error, "{message}");
            self.last_warning = Some((error, Instant::now()));
        }
    }
}

async fn deactivate(session: &Session, cause: &str) -> Result<(), Error> {
    session.deactivate().await?;
    metrics::set_active(false);
    tracing::warn!("this relay is no longer active, because {cause}");
    Ok(())
}

async fn send_unless_held(node: &Node, batch: &Batch, entries: &[Entry], held: &HashSet<String>) -> Vec<Outcome> {
    if held.contains(&entries[0].tenant) {
        return vec![Outcome::Skipped; entries.len()];
    }
    send(node, batch.claimed_at, entries).await
}
