//! The operations of the test server's control endpoint: waiting until no work remains (draining), advancing the clock
//! and changing the leader.

use std::sync::Arc;
use std::time::Duration;

use muster_core::{Command, LeaseCommand, LogIndex, NodeId, Timestamp};
use muster_node::Node;
use muster_raft::{HandOver, ManualClock};
use muster_service::AlertTrigger;
use serde_json::{Value, json};
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::control::format_time;
use super::error::ControlError;
use super::faults::Faults;
use super::settle::{Settler, next_timer};

/// The longest pause between two checks while the test server waits for a condition that no log entry announces.
const POLL: Duration = Duration::from_millis(10);

/// The nodes of a test server, with the manual clock and the fault injector that they share.
pub(super) struct Cluster {
    nodes: Vec<Node>,
    clock: ManualClock,
    pub(super) faults: Arc<Faults>,
    alerts: AlertTrigger,
    operation: Mutex<()>,
}

impl Cluster {
    pub(super) fn new(nodes: Vec<Node>, clock: ManualClock, faults: Arc<Faults>, alerts: AlertTrigger) -> Self {
        Self {
            nodes,
            clock,
            faults,
            alerts,
            operation: Mutex::new(()),
        }
    }

    pub(super) fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Waits for earlier control requests to finish. Hold the guard while waiting for work to finish, advancing the
    /// clock or changing the leader.
    pub(super) async fn lock(&self, deadline: Instant) -> Result<MutexGuard<'_, ()>, ControlError> {
        let locked = tokio::time::timeout_at(deadline, self.operation.lock()).await;
        locked.map_err(|_| ControlError::Timeout("an earlier control request to finish".to_owned()))
    }

    /// Returns the test cluster's status, which is the body of every successful response of the control endpoint.
    pub(super) async fn status(&self, deadline: Instant) -> Result<Value, ControlError> {
        let (raft, now) = (self.leader(deadline).await?.raft(), self.now());
        let (next, workers, live) = raft.read(|core| (next_timer(core, now), core.workers().len(), core.live()));
        Ok(json!({
            "now": format_time(now),
            "next_timer": next.map(format_time),
            "leader": raft.node(),
            "workers": workers,
            "running": live.running,
            "available": live.available,
            "faults": self.faults.describe(),
        }))
    }

    /// Waits until the cluster and its workers have done all work that is possible without advancing the clock, and
    /// evaluates the alert rules. Returns the time of the next timer or of the next possible change of an alert.
    pub(super) async fn drain(
        &self,
        settler: &mut Settler,
        deadline: Instant,
    ) -> Result<Option<Timestamp>, ControlError> {
        let (mut is_evaluated, mut next_alert) = (false, None);
        loop {
            // The leader has applied every entry that any node has acknowledged.
            let (raft, now) = (self.leader(deadline).await?.raft(), self.now());
            let mut applied = raft.applied();
            applied.mark_unchanged();
            let (blocker, next) = raft.read(|core| (settler.blocker(core, now, &self.faults), next_timer(core, now)));
            let Some(blocker) = blocker else {
                if is_evaluated {
                    self.faults.forget_disconnections();
                    return Ok(next.into_iter().chain(next_alert).min());
                }
                // An alert can enqueue notifications, so the pending work is checked again.
                next_alert = self.evaluate_alerts(raft.node(), deadline).await?;
                is_evaluated = true;
                continue;
            };
            is_evaluated = false;
            if Instant::now() >= deadline {
                let time = format_time(now);
                return Err(ControlError::Timeout(format!(
                    "{blocker}; the cluster's time is {time}"
                )));
            }
            let _elapsed = tokio::time::timeout(POLL, applied.changed()).await;
        }
    }

    /// Evaluates the alert rules, and returns the next time at which the clock alone could change an alert.
    async fn evaluate_alerts(&self, leader: NodeId, deadline: Instant) -> Result<Option<Timestamp>, ControlError> {
        let delay = tokio::time::timeout_at(deadline, self.alerts.evaluate(leader))
            .await
            .map_err(|_| ControlError::Timeout("the alert rules to be evaluated".to_owned()))?
            .map_err(|error| ControlError::Unavailable(error.to_string()))?;
        Ok(delay.map(|delay| self.now() + delay.max(1)))
    }

    /// Moves the test clock from timer to timer until it reaches `target`, and waits for the resulting work at each
    /// stop.
    pub(super) async fn advance(
        &self,
        target: Timestamp,
        settler: &mut Settler,
        deadline: Instant,
    ) -> Result<(), ControlError> {
        while let Some(next) = self.drain(settler, deadline).await?.filter(|next| *next <= target) {
            self.clock.advance_to(next);
            self.nodes.iter().for_each(Node::wake_scheduler);
        }
        self.clock.advance_to(target);
        // The state machine's time moves only with a log entry, and retention depends on it.
        let raft = self.leader(deadline).await?.raft();
        raft.propose_directly(Command::Tick, deadline).await?;
        self.drain(settler, deadline).await.map(drop)
    }

    /// Transfers leadership to the next node. Unless `is_graceful`, every worker loses its session as if its node had
    /// failed: which node a worker is connected to is not under the test's control.
    pub(super) async fn change_leader(&self, is_graceful: bool, deadline: Instant) -> Result<(), ControlError> {
        let old = self.leader(deadline).await?.raft();
        let successor = old.node() % self.nodes.len() as u64 + 1;
        loop {
            match old.hand_over(successor, deadline).await {
                Ok(HandOver::Done | HandOver::LeadsAlready) => break,
                // A node that has just started or become leader may not have had contact with the successor yet.
                Ok(HandOver::Unreachable | HandOver::NotTaken { .. }) | Err(_) => {
                    pause(deadline, "another node to become leader").await?;
                }
                Ok(outcome) => {
                    let message = format!("node {successor} cannot become leader: {outcome:?}");
                    return Err(ControlError::Unavailable(message));
                }
            }
        }
        while self.leader(deadline).await?.raft().node() == old.node() {
            pause(deadline, "the old leader to step down").await?;
        }
        if is_graceful {
            return Ok(());
        }
        let raft = self.leader(deadline).await?.raft();
        let sessions: Vec<_> = raft.read(|core| core.attached_sessions().map(|row| row.spec.session).collect());
        for session in &sessions {
            self.faults.expect_reconnection(raft, *session);
        }
        let received = LogIndex::MAX;
        let losses = sessions
            .into_iter()
            .map(|session| LeaseCommand::LoseWithNode { session, received }.into());
        raft.propose_many(losses.collect(), deadline).await?;
        Ok(())
    }

    async fn leader(&self, deadline: Instant) -> Result<&Node, ControlError> {
        loop {
            let leaders = self.nodes.iter().filter(|node| node.raft().role().borrow().is_leader());
            if let Some(leader) = leaders.max_by_key(|node| *node.raft().applied().borrow()) {
                return Ok(leader);
            }
            pause(deadline, "a leader to be elected").await?;
        }
    }
}

async fn pause(deadline: Instant, awaited: &str) -> Result<(), ControlError> {
    if Instant::now() >= deadline {
        return Err(ControlError::Timeout(awaited.to_owned()));
    }
    tokio::time::sleep(POLL).await;
    Ok(())
}
