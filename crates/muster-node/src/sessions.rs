//! Supervises the session actors, detects silent workers, and renews this node's sessions with the leader.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use muster_core::{LeaseCommand, SessionId};
use muster_failpoint::failpoint;
use ractor::{Actor, ActorId, ActorProcessingErr, ActorRef, SupervisionEvent};
use tokio::time::Instant;

use crate::consensus::read;
use crate::context::Context;
use crate::metrics;
use crate::propose::propose_with_retries;
use crate::session::{Outages, SessionActor, SessionArgs, SessionEnd, SharedSession, close_without_actor, reconcile};
use crate::supervision::{Restarts, Verdict};
use crate::task::OwnedTask;

/// The maximum interval at which a node checks its worker sessions for silence and renews them with the leader.
const ROUND_MAX: Duration = Duration::from_secs(5);
/// The minimum interval at which a node checks and renews its worker sessions, and the delay after a renewal that did
/// not reach a leader.
const ROUND_MIN: Duration = Duration::from_millis(100);
/// The timeout for closing a session whose actor has crashed too often. After that, the leader expires the session.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Messages to the session supervisor.
#[derive(Debug)]
pub(crate) enum SessionsMsg {
    /// A worker session was opened on this node and needs an actor.
    Opened(SessionId),
    /// Restart a session's crashed actor.
    Restart(SessionId),
    /// It is time to close the sessions of silent workers and renew the other sessions.
    Round,
    /// A snapshot replaced the replicated state, so this node's worker sessions must be reconciled with it.
    Reconcile,
    /// The node has been drained, so its workers must move to other nodes.
    Drained,
    #[cfg(test)]
    Panic,
}

pub(crate) struct Sessions;

pub(crate) struct SessionsState {
    context: Arc<Context>,
    outages: Arc<Outages>,
    actors: HashMap<ActorId, SessionId>,
    restarts: HashMap<SessionId, Restarts>,
    /// The worker sessions that currently have a running actor.
    driven: HashSet<SessionId>,
    /// The time at which the worker sessions are next checked and renewed, and the timer task that triggers it.
    timer: Option<(Instant, OwnedTask)>,
    /// Background tasks, such as reconciling and closing sessions. Finished tasks are removed whenever the sessions are
    /// checked.
    tasks: Vec<OwnedTask>,
    renewal: Option<OwnedTask>,
    _drain: OwnedTask,
    _sampler: OwnedTask,
}

impl Actor for Sessions {
    type Msg = SessionsMsg;
    type State = SessionsState;
    type Arguments = Arc<Context>;

    async fn pre_start(
        &self,
        myself: ActorRef<SessionsMsg>,
        context: Arc<Context>,
    ) -> Result<SessionsState, ActorProcessingErr> {
        context.hub.sessions.set_actor(myself.clone());
        let orphans = OwnedTask::spawn(lose_orphans_of_last_run(Arc::clone(&context)));
        let drain = OwnedTask::spawn(follow_drain(context.hub.drained(), myself.clone()));
        let outages = Outages::new(Arc::clone(&context.consensus));
        Ok(SessionsState {
            context,
            _sampler: OwnedTask::spawn(Arc::clone(&outages).watch()),
            outages,
            actors: HashMap::new(),
            driven: HashSet::new(),
            restarts: HashMap::new(),
            timer: None,
            tasks: vec![orphans],
            renewal: None,
            _drain: drain,
        })
    }

    async fn post_start(
        &self,
        myself: ActorRef<SessionsMsg>,
        state: &mut SessionsState,
    ) -> Result<(), ActorProcessingErr> {
        // Sessions from before a restart of this actor are still in the hub.
        for link in state.context.hub.links() {
            if link.is_open() {
                state.start(&myself, link).await?;
            }
        }
        myself.cast(SessionsMsg::Round)?;
        Ok(())
    }

    async fn handle(
        &self,
        myself: ActorRef<SessionsMsg>,
        message: SessionsMsg,
        state: &mut SessionsState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            SessionsMsg::Opened(session) => {
                let Some(link) = state.context.hub.link(session) else {
                    return Ok(());
                };
                let first = link.renew_at();
                if !state.driven.contains(&session) {
                    state.start(&myself, link).await?;
                }
                if state.timer.as_ref().is_none_or(|(next, _)| first < *next) {
                    state.arm(&myself, first);
                }
            }
            SessionsMsg::Restart(session) => {
                if let Some(link) = state.context.hub.link(session) {
                    metrics::restarted("session");
                    state.start(&myself, link).await?;
                }
            }
            SessionsMsg::Round => state.round(&myself),
            SessionsMsg::Drained => state.drain(&myself),
            SessionsMsg::Reconcile => {
                state.context.refresh_drained();
                let context = Arc::clone(&state.context);
                state.tasks.push(OwnedTask::spawn(async move {
                    reconcile(&context).await;
                    lose_orphans(&context).await;
                }));
            }
            #[cfg(test)]
            SessionsMsg::Panic => panic!("asked to panic"),
        }
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<SessionsMsg>,
        event: SupervisionEvent,
        state: &mut SessionsState,
    ) -> Result<(), ActorProcessingErr> {
        match event {
            SupervisionEvent::ActorFailed(actor, error) => {
                if let Some(session) = state.actors.remove(&actor.get_id()) {
                    state.driven.remove(&session);
                    state.crashed(&myself, session, &error.to_string());
                }
            }
            SupervisionEvent::ActorTerminated(actor, _, _) => {
                if let Some(session) = state.actors.remove(&actor.get_id()) {
                    state.driven.remove(&session);
                    state.restarts.remove(&session);
                }
            }
            SupervisionEvent::ActorStarted(_) | SupervisionEvent::ProcessGroupChanged(_) => {}
        }
        Ok(())
    }
}

impl SessionsState {
    async fn start(
        &mut self,
        myself: &ActorRef<SessionsMsg>,
        link: Arc<SharedSession>,
    ) -> Result<(), ActorProcessingErr> {
        let session = link.id;
        let args = SessionArgs {
            context: Arc::clone(&self.context),
            outages: Arc::clone(&self.outages),
            link,
        };
        let (actor, _) = SessionActor::spawn_linked(None, SessionActor, args, myself.get_cell()).await?;
        self.actors.insert(actor.get_id(), session);
        self.driven.insert(session);
        Ok(())
    }

    fn crashed(&mut self, myself: &ActorRef<SessionsMsg>, session: SessionId, error: &str) {
        let Some(link) = self.context.hub.link(session) else {
            return;
        };
        let restarts = self.restarts.entry(session).or_default();
        let verdict = restarts.crashed(&self.context.options.restart, Instant::now());
        let id = uuid::Uuid::from_u128(session.0);
        match verdict {
            Verdict::Restart(wait) => {
                tracing::error!(session = %id, error, ?wait, "session actor crashed; restarting it");
                myself.send_after(wait, move || SessionsMsg::Restart(session));
            }
            Verdict::GiveUp => {
                tracing::error!(session = %id, error, "session actor crashed repeatedly; closing the session");
                self.restarts.remove(&session);
                let (context, outages) = (Arc::clone(&self.context), Arc::clone(&self.outages));
                self.tasks.push(OwnedTask::spawn(async move {
                    let until = Instant::now() + CLOSE_TIMEOUT;
                    close_without_actor(&context, &outages, &link, SessionEnd::Failed, until).await;
                }));
            }
        }
    }

    /// Asks remote workers to reconnect to another node. Local workers stop by themselves.
    fn drain(&mut self, myself: &ActorRef<SessionsMsg>) {
        let by = Instant::now() + self.context.options.session_drain;
        let remote = self.context.hub.links().into_iter().filter(|link| !link.local);
        let asked = remote.map(|link| link.ask_leave(by)).count();
        tracing::info!(
            sessions = asked,
            "the node is drained; asking its workers to reconnect to other nodes"
        );
        self.round(myself);
    }

    /// Closes the sessions of silent workers and of workers that did not leave a drained node in time, renews the other
    /// sessions that are due, and schedules the next check.
    fn round(&mut self, myself: &ActorRef<SessionsMsg>) {
        let now = Instant::now();
        self.outages.sample();
        self.tasks.retain(|task| !task.is_finished());
        let mut next = now + ROUND_MAX;
        let mut due = Vec::new();
        for link in self.context.hub.links() {
            if !link.is_open() || link.end().is_some() {
                continue;
            }
            if let Some(by) = link.leave_by() {
                next = next.min(by);
                if by <= now {
                    link.ask_close(SessionEnd::Drained);
                    continue;
                }
            }
            // The TTL restarts after an outage, during which this node may not have read the worker's heartbeats.
            let restarted = self.outages.last_end(link.ttl).map(|end| end + link.silence_max());
            let restarted = restarted.max(self.outages.extension_of(&link));
            let silent_at = link.silent_at().max(restarted.unwrap_or(now));
            if silent_at <= now {
                if !link.is_closing() {
                    let session = uuid::Uuid::from_u128(link.id.0);
                    tracing::warn!(%session, ttl = ?link.ttl, "worker stopped responding; closing its session");
                    link.ask_close(SessionEnd::Lost);
                }
                // Do not renew the session, so that the leader expires it if the close proposal fails.
                continue;
            }
            let renew_at = link.renew_at();
            next = next.min(silent_at).min(renew_at);
            if renew_at <= now {
                due.push(link);
            }
        }
        if !due.is_empty() && self.renewal.as_ref().is_none_or(OwnedTask::is_finished) {
            self.renewal = Some(OwnedTask::spawn(renew_sessions(Arc::clone(&self.context), due)));
        }
        self.arm(myself, next.max(now + ROUND_MIN));
    }

    fn arm(&mut self, myself: &ActorRef<SessionsMsg>, next: Instant) {
        let sessions = myself.clone();
        let timer = OwnedTask::spawn(async move {
            tokio::time::sleep_until(next).await;
            let _ = sessions.cast(SessionsMsg::Round);
        });
        self.timer = Some((next, timer));
    }
}

async fn follow_drain(mut drained: tokio::sync::watch::Receiver<bool>, sessions: ActorRef<SessionsMsg>) {
    loop {
        if *drained.borrow_and_update() && sessions.cast(SessionsMsg::Drained).is_err() {
            return;
        }
        if drained.changed().await.is_err() {
            return;
        }
    }
}

async fn renew_sessions(context: Arc<Context>, links: Vec<Arc<SharedSession>>) {
    let now = Instant::now();
    let sessions = links.iter().map(|link| link.id).collect();
    failpoint!("lease.vouch.before");
    match context.consensus.vouch(sessions).await {
        Ok(()) => {
            for link in links {
                link.vouched(now);
            }
        }
        // The sessions remain due and are retried in the next round.
        Err(error) => tracing::debug!(%error, "could not renew worker sessions"),
    }
}

/// Ends the worker sessions that this node held before it restarted. Does so immediately, and again after the log has
/// been replayed, because its last entries may open more sessions.
async fn lose_orphans_of_last_run(context: Arc<Context>) {
    lose_orphans(&context).await;
    let (mut applied, logged) = (context.consensus.applied(), context.consensus.received_before_start());
    if applied.wait_for(|applied| *applied >= logged).await.is_ok() {
        lose_orphans(&context).await;
    }
}

/// Ends the worker sessions that the replicated state assigns to this node but that the node does not hold. Their
/// streams broke when the node last stopped. A worker that can resume has until the leader expires its session.
async fn lose_orphans(context: &Context) {
    let node = context.options.node;
    let orphans = read(context.consensus.as_ref(), |core| {
        let own = core.attached_sessions().filter(|row| row.spec.node == node);
        own.map(|row| (row.spec.session, row.resumable))
            .collect::<BTreeMap<_, _>>()
    });
    for (session, resumable) in orphans.unwrap_or_default() {
        // A session is registered before it is proposed, so a session that is being opened is not an orphan.
        if context.hub.link(session).is_none() {
            failpoint!("session.orphan.before");
            let received = context.consensus.received_before_start();
            let command = if resumable {
                LeaseCommand::Release { session, received }.into()
            } else {
                context.lose_with_node(session, received)
            };
            propose_with_retries(context, command, None).await;
        }
    }
}
