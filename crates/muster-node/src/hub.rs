//! Routes the events of each applied entry to the actors and watchers on this node.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, OnceLock};

use muster_core::{
    AuditedCall, Event, JobFilter, JobId, JobState, NodeId, OLDER_PAYLOAD_TAG, Refusal, SessionId, TenantId, Timestamp,
};
use muster_failpoint::failpoint;
use muster_raft::{AppliedEntry, ApplySink, SessionAttempts};
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::error::Error;
use crate::feed::{JobFeed, JobFeeds};
use crate::mailbox::Mailbox;
use crate::metrics::{self, EntryCounts};
use crate::scheduler::SchedulerMsg;
use crate::scheduler_signals::SchedulerSignals;
use crate::session::{Delivery, PayloadSource, SharedSession, Stop, StopReason};
use crate::sessions::SessionsMsg;
use crate::traces::TraceQueue;
use crate::warning_limit::WarningLimit;
use crate::watch::{JobChange, JobWatch, JobWatches};

/// The maximum number of abandoned attempts that a node returns for all of its worker sessions together.
const ABANDONED_MAX: usize = 2_000;

/// Receives every applied log entry and forwards its events to this node's worker sessions, job watchers and scheduler.
/// Each session gets at most one delivery per entry.
///
/// The hub is created before Raft starts, because log replay already sends it entries; see [`crate::Node::start`].
#[derive(Debug, Default)]
pub struct NodeHub {
    /// This node's id, once it is known.
    own: OnceLock<NodeId>,
    /// Whether this node is drained, and therefore accepts no new worker sessions.
    drained: watch::Sender<bool>,
    links: RwLock<HashMap<SessionId, Arc<SharedSession>, foldhash::fast::RandomState>>,
    watches: Arc<JobWatches>,
    feeds: Arc<JobFeeds>,
    /// Cancelled during the node's shutdown, when all job watches and change feeds are closed.
    pub(crate) stopping: CancellationToken,
    payloads: OnceLock<PayloadSource>,
    traces: OnceLock<TraceQueue>,
    warnings: WarningLimits,
    pub(crate) signals: SchedulerSignals,
    pub(crate) scheduler: Mailbox<SchedulerMsg>,
    pub(crate) sessions: Mailbox<SessionsMsg>,
}

/// A separate limit for each warning that the leader logs, so that a frequent warning does not suppress another.
#[derive(Debug, Default)]
struct WarningLimits {
    held_order: Mutex<WarningLimit<1>>,
    /// This limit is high, because the log is the only record of a job that has left the history.
    older_payload: Mutex<WarningLimit<1_000>>,
}

impl NodeHub {
    /// Creates a hub with no sessions, watches or actors.
    pub fn new() -> Arc<Self> {
        Arc::new(Self::default())
    }

    /// Sets the source of payloads that are too large for the log. Must be called before the node starts.
    pub fn fetch_payloads_from(&self, source: PayloadSource) {
        let _already = self.payloads.set(source);
    }

    pub(crate) fn export_traces_to(&self, queue: TraceQueue) {
        let _already = self.traces.set(queue);
    }

    pub(crate) fn payloads(&self) -> Option<PayloadSource> {
        self.payloads.get().cloned()
    }

    /// Sets this node's id, so that the hub notices from now on when the node is drained or undrained. The caller must
    /// read the initial drain status from the state.
    pub(crate) fn set_node_id(&self, node: NodeId) {
        let _already = self.own.set(node);
    }

    pub(crate) fn set_drained(&self, drained: bool) {
        self.drained
            .send_if_modified(|known| std::mem::replace(known, drained) != drained);
    }

    pub(crate) fn is_drained(&self) -> bool {
        *self.drained.borrow()
    }

    /// Returns a receiver that tracks whether this node is drained.
    pub(crate) fn drained(&self) -> watch::Receiver<bool> {
        self.drained.subscribe()
    }

    fn update_drained(&self, events: &[Event]) {
        let Some(own) = self.own.get() else { return };
        for event in events {
            match event {
                Event::NodeChanged { node, drained, .. } if node == own => self.set_drained(*drained),
                _ => {}
            }
        }
    }

    pub(crate) fn watch_job(&self, job: JobId) -> JobWatch {
        self.watches.watch(job)
    }

    pub(crate) fn follow_jobs(&self, tenant: TenantId, filter: JobFilter) -> JobFeed {
        self.feeds.follow(tenant, filter)
    }

    pub(crate) fn stop_watches(&self) {
        self.watches.close();
        self.feeds.close();
        self.stopping.cancel();
    }

    /// Registers a worker session, so that it receives its jobs from applied log entries. Fails if the node already
    /// has `limit` sessions, or a session with this id.
    pub(crate) fn register(&self, link: Arc<SharedSession>, limit: usize) -> Result<(), Error> {
        let mut links = self.links.write();
        // A worker's new session closes its earlier one, so that one must not keep it out.
        let is_own = |other: &&SessionId| other.with_sequence(0) == link.id.with_sequence(0);
        if links.len() >= limit && links.keys().filter(is_own).count() != 1 {
            return Err(Error::TooManySessions { limit });
        }
        if links.contains_key(&link.id) {
            return Err(Error::Refused(Refusal::SessionClosed));
        }
        links.insert(link.id, link);
        metrics::sessions(links.len());
        Ok(())
    }

    pub(crate) fn unregister(&self, session: SessionId) {
        let mut links = self.links.write();
        links.remove(&session);
        metrics::sessions(links.len());
    }

    pub(crate) fn link(&self, session: SessionId) -> Option<Arc<SharedSession>> {
        self.links.read().get(&session).cloned()
    }

    /// Returns all sessions of this node in id order, including those that are still being opened.
    pub(crate) fn links(&self) -> Vec<Arc<SharedSession>> {
        let mut links: Vec<_> = self.links.read().values().cloned().collect();
        links.sort_unstable_by_key(|link| link.id);
        links
    }

    fn deliver(&self, now: Timestamp, events: &[Event]) {
        let links = self.links.read();
        if links.is_empty() {
            return;
        }
        let mut deliveries: BTreeMap<SessionId, Delivery> = BTreeMap::new();
        let mut to = |session: &SessionId, add: &mut dyn FnMut(&mut Delivery)| {
            if links.contains_key(session) {
                add(deliveries.entry(*session).or_default());
            }
        };
        for event in events {
            match event {
                Event::Assigned(job) => {
                    to(&job.session, &mut |delivery| delivery.jobs.push((**job).clone()));
                }
                Event::CancelAsked { session, job, lease } => to(session, &mut |delivery| {
                    delivery.stops.push(Stop {
                        job: *job,
                        lease: *lease,
                        reason: StopReason::Cancel,
                    });
                }),
                Event::LeaseRevoked { session, job, lease } => to(session, &mut |delivery| {
                    delivery.stops.push(Stop {
                        job: *job,
                        lease: *lease,
                        reason: StopReason::LeaseLost,
                    });
                }),
                Event::SessionClosed { session, .. } => to(session, &mut |delivery| delivery.closed = true),
                Event::WorkerDrained { session } => to(session, &mut |delivery| delivery.drained = true),
                Event::JobChanged { .. }
                | Event::PriorityChanged { .. }
                | Event::ProgressMade { .. }
                | Event::JobReplaced { .. }
                | Event::CallMerged(_)
                | Event::RecordWritten(_)
                | Event::JobEnded(_)
                | Event::LimitClosed { .. }
                | Event::OrderHeld { .. }
                | Event::OlderPayload(_)
                | Event::AttemptDiscarded { .. }
                | Event::OrderReleased { .. }
                | Event::NodeChanged { .. }
                | Event::MembershipChange
                | Event::HistoryRemoved(_)
                | Event::JobMade { .. }
                | Event::Ticked(_)
                | Event::BatchChanged(_)
                | Event::Published(_)
                | Event::StepChanged(_)
                | Event::Audited(_)
                | Event::LeaseMoved { .. }
                | Event::SessionOpened { .. } => {}
            }
        }
        for (session, delivery) in deliveries {
            if let Some(link) = links.get(&session) {
                let waits = delivery.jobs.iter().map(|job| now.saturating_sub(job.available_at));
                metrics::waited(waits);
                failpoint!("lease.deliver.before");
                link.deliver(delivery);
                failpoint!("lease.deliver.after");
            }
        }
    }

    fn notify_watches(&self, events: &[Event]) {
        if self.watches.is_idle() {
            return;
        }
        for event in events {
            match event {
                Event::JobChanged {
                    job, state, attempts, ..
                }
                | Event::PriorityChanged {
                    job, state, attempts, ..
                }
                | Event::JobReplaced {
                    job, state, attempts, ..
                } => self.watches.notify(*job, || JobChange::State {
                    state: *state,
                    attempts: *attempts,
                }),
                Event::ProgressMade { job } => self.watches.notify(*job, || JobChange::Progress),
                Event::StepChanged(row) => self.watches.notify(row.job, || JobChange::Progress),
                Event::JobEnded(row) => self.watches.notify(row.spec.id, || JobChange::Ended(Arc::clone(row))),
                Event::RecordWritten(row) => {
                    let channel = muster_core::record_channel(row.tenant, &row.spec.kind);
                    self.watches.notify(channel, || JobChange::Progress);
                }
                _ => {}
            }
        }
    }
}

/// Adds the events of one log entry to the metrics that only the leader counts, such as finished and retried jobs.
fn count(events: &[Event], now: Timestamp, warnings: &WarningLimits) {
    let mut counts = EntryCounts::default();
    let mut lost: HashSet<JobId> = HashSet::new();
    for event in events {
        match event {
            Event::JobEnded(row) => counts.ended(row.state),
            Event::LimitClosed { level, throttled, .. } => counts.limit_closed(*level, *throttled),
            Event::OrderHeld { queue, key, job, .. } => {
                if let Some(suppressed) = warnings.held_order.lock().admit(now) {
                    tracing::warn!(
                        %job, %queue, %key, suppressed,
                        "a dead job is blocking its ordering key; redrive the job or release the key \
                         (`muster queue held` lists all such keys)"
                    );
                }
                counts.orders_held += 1;
            }
            Event::OlderPayload(spec) => {
                if let Some(suppressed) = warnings.older_payload.lock().admit(now) {
                    let key = spec.unique().map(|unique| &*unique.key);
                    tracing::warn!(
                        job = %spec.id, tenant = %spec.tenant, kind = %spec.kind, key, suppressed,
                        "a job with a unique key received its payload from a descendant of a redrive, and may replace \
                         or follow a newer payload (`muster job list --tag {OLDER_PAYLOAD_TAG}` lists such jobs)"
                    );
                }
                counts.older_payloads += 1;
            }
            Event::Audited(record) if &*record.call.action == AuditedCall::AUTOMATIC_ROLLBACK => {
                let call = &record.call;
                tracing::warn!(
                    tenant = %call.tenant, rollout = ?call.object, results = %call.detail,
                    "a worker build was rolled back because too many of its attempts failed"
                );
            }
            Event::Ticked(ticked) => counts.ticked(&ticked.tick),
            Event::LeaseRevoked { job, .. } => {
                counts.leases_lost += 1;
                lost.insert(*job);
            }
            Event::JobChanged {
                job,
                state: JobState::Retrying,
                ..
            } => {
                if lost.contains(job) {
                    counts.retried_lost += 1;
                } else {
                    counts.retried_failed += 1;
                }
            }
            _ => {}
        }
    }
    counts.publish();
}

impl ApplySink for NodeHub {
    fn applied(&self, applied: &AppliedEntry) {
        self.update_drained(&applied.events);
        self.deliver(applied.now, &applied.events);
        self.notify_watches(&applied.events);
        self.feeds.on_applied(applied);
        let roster_changed = applied
            .events
            .iter()
            .any(|event| matches!(event, Event::SessionOpened { .. } | Event::SessionClosed { .. }));
        if self.signals.applied(applied.now, applied.next_due, roster_changed) {
            self.scheduler.cast(SchedulerMsg::Wake);
        }
        if self.signals.leads() {
            count(&applied.events, applied.now, &self.warnings);
            if let Some(traces) = self.traces.get() {
                traces.offer(&applied.events);
            }
        }
    }

    fn restored(&self) {
        self.watches.notify_restored();
        self.feeds.notify_restored();
        self.sessions.cast(SessionsMsg::Reconcile);
        self.signals.restored();
        self.scheduler.cast(SchedulerMsg::Wake);
    }

    fn follows_jobs(&self) -> bool {
        !self.feeds.is_idle()
    }

    fn has_listeners(&self) -> bool {
        !self.links.read().is_empty() || !self.watches.is_idle() || !self.feeds.is_idle()
    }

    fn session_attempts(&self, session: Option<SessionId>) -> SessionAttempts {
        let links: Vec<_> = match session {
            Some(session) => self.link(session).into_iter().collect(),
            None => self.links(),
        };
        let abandoned = links.iter().map(|link| link.abandoned());
        let queried = links.first().filter(|_| session.is_some());
        SessionAttempts {
            abandoned: take_round_robin(abandoned, ABANDONED_MAX),
            recent: queried.map_or_else(Vec::new, |link| link.recent()),
        }
    }

    fn vouched(&self, _from: NodeId, sessions: &[SessionId]) {
        self.signals.renew(sessions);
        self.scheduler.cast(SchedulerMsg::Wake);
    }
}

/// Returns up to `limit` items: the first item of every list, then the second item of every list, and so on. Long lists
/// therefore cannot displace short ones.
fn take_round_robin<T>(lists: impl Iterator<Item = Vec<T>>, limit: usize) -> Vec<T> {
    let mut items: Vec<(usize, T)> = lists.flat_map(|list| list.into_iter().enumerate()).collect();
    items.sort_by_key(|(position, _)| *position);
    items.into_iter().take(limit).map(|(_, item)| item).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_of_abandoned_attempts_do_not_hide_short_ones() {
        let take = |limit| {
            take_round_robin(
                [vec![10, 11, 12], vec![20, 21, 22], vec![], vec![30]].into_iter(),
                limit,
            )
        };
        assert_eq!(take(4), [10, 20, 30, 11]);
        assert_eq!(take(100), [10, 20, 30, 11, 21, 12, 22]);
    }
}
