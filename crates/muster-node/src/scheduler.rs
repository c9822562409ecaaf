//! The leader's actor that fires due timers and schedules, and declares silent sessions lost.
//!
//! Jobs are assigned in `apply`, so this actor holds no state that could become stale. It wakes for messages and for a
//! single timer, which is set to the earliest deadline. It discards its state when the node steps down.
//!
//! Workers cannot reach the cluster during an outage, so their silence during that time does not count. The scheduler
//! does nothing while the leader lacks a majority. Afterwards it starts over as it does after an election, and extends
//! the leases before any timer fires.

use std::sync::Arc;
use std::time::Duration;

use muster_core::{Command, Feature, LeaseCommand, SessionId, Timestamp};
use muster_failpoint::failpoint;
use muster_raft::Role;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::time::Instant;

use crate::consensus::{leading, read};
use crate::context::Context;
use crate::metrics;
use crate::roster::{ReplicatedSession, Roster};
use crate::schedules::{self, next_wake};
use crate::session::silence_max;
use crate::task::OwnedTask;

/// The longest that the leader's scheduler sleeps, so that it notices a forward jump of the wall clock.
const SLEEP_MAX: Duration = Duration::from_secs(30);
/// The delay before the leader reloads its list of worker sessions after a change, so that sessions that open at the
/// same time are added together. This is safe because no TTL is below one second.
const ROSTER_PAUSE: Duration = Duration::from_millis(200);
/// The interval at which the leader updates its metrics for queue depth and unroutable jobs.
const GAUGES_EVERY: Duration = Duration::from_secs(5);
/// Maximum number of lanes (groups of jobs with the same routing and limits) scanned per acquisition of the state lock
/// when counting unroutable jobs.
const LANES_PER_LOCK: usize = 2_000;
/// How long the scheduler waits after a failed proposal, and between its checks during an outage or while a proposal is
/// in flight.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long the leader's decision to fire timers or to declare a worker session lost remains valid. It is shorter than
/// any lease, so a command that was decided before an outage does not get a timestamp after it.
pub(crate) const DECISION_TIMEOUT: Duration = Duration::from_millis(800);

/// Messages to the scheduler.
#[derive(Debug)]
pub(crate) enum SchedulerMsg {
    /// The scheduler must check for due work, because its timer has fired, a timer is due earlier than before, or the
    /// worker sessions have changed or been renewed.
    Wake,
    /// This node's Raft role may have changed.
    Role,
    /// A proposal to fire due timers and schedules, or to extend leases, has completed. `period` is the leadership
    /// period in which it was made, and `done` is true if it succeeded.
    Ticked { period: Period, done: bool },
    #[cfg(test)]
    Panic,
}

/// An interval during which this node is the leader without an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Period {
    term: u64,
    since: Instant,
}

pub(crate) struct Scheduler;

pub(crate) struct SchedulerState {
    context: Arc<Context>,
    leader: Option<LeaderState>,
    _role: OwnedTask,
}

/// The part of the scheduler's state that exists only while this node is the leader.
struct LeaderState {
    period: Period,
    /// True while this node is still the leader but cannot commit entries, for example because it cannot reach a
    /// majority.
    is_cut_off: bool,
    /// True until the leases of running jobs have been extended, which must happen after an election or outage before
    /// any timer fires.
    extend_leases: bool,
    roster: Roster,
    /// When to reload the list of worker sessions from the replicated state, or `None` if the list has not changed.
    refresh_at: Option<Instant>,
    /// Whether a proposal to fire due timers and schedules is in flight or waiting to be retried.
    tick: Tick,
    gauges_at: Instant,
    timer: Option<OwnedTask>,
    proposals: Vec<OwnedTask>,
}

enum Tick {
    Idle,
    InFlight,
    Pause(Instant),
}

impl Actor for Scheduler {
    type Msg = SchedulerMsg;
    type State = SchedulerState;
    type Arguments = Arc<Context>;

    async fn pre_start(
        &self,
        myself: ActorRef<SchedulerMsg>,
        context: Arc<Context>,
    ) -> Result<SchedulerState, ActorProcessingErr> {
        context.hub.signals.end();
        context.hub.scheduler.set_actor(myself.clone());
        myself.cast(SchedulerMsg::Role)?;
        let role = OwnedTask::spawn(follow_role(context.consensus.role(), myself));
        Ok(SchedulerState {
            context,
            leader: None,
            _role: role,
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<SchedulerMsg>,
        message: SchedulerMsg,
        state: &mut SchedulerState,
    ) -> Result<(), ActorProcessingErr> {
        let now = Instant::now();
        let renewed = state.context.hub.signals.take_renewed();
        state.sync_with_role(now);
        let Some(leader) = &mut state.leader else {
            return Ok(());
        };
        leader.roster.mark_renewed(renewed, now);
        match message {
            SchedulerMsg::Wake | SchedulerMsg::Role => {}
            SchedulerMsg::Ticked { period, done } => {
                if period == leader.period {
                    leader.extend_leases &= !done;
                    leader.tick = if done {
                        Tick::Idle
                    } else {
                        Tick::Pause(now + RETRY_DELAY)
                    };
                }
            }
            #[cfg(test)]
            SchedulerMsg::Panic => panic!("asked to panic"),
        }
        leader.act(&state.context, &myself, now);
        Ok(())
    }

    async fn post_stop(
        &self,
        _myself: ActorRef<SchedulerMsg>,
        state: &mut SchedulerState,
    ) -> Result<(), ActorProcessingErr> {
        state.step_down();
        Ok(())
    }
}

async fn follow_role(mut role: tokio::sync::watch::Receiver<Role>, scheduler: ActorRef<SchedulerMsg>) {
    while role.changed().await.is_ok() {
        if scheduler.cast(SchedulerMsg::Role).is_err() {
            return;
        }
    }
}

impl SchedulerState {
    /// Creates, updates or drops the scheduler's leader-only state to match the node's current Raft role.
    fn sync_with_role(&mut self, now: Instant) {
        let term = leading(&self.context.consensus.role().borrow());
        let since = self.context.consensus.available_since();
        if let Some(leader) = &mut self.leader
            && term == Some(leader.period.term)
            && since.is_none_or(|since| since == leader.period.since)
        {
            leader.is_cut_off = since.is_none();
            return;
        }
        self.step_down();
        let Some(term) = term else { return };
        let context = &self.context;
        // Clear the flag before reading the sessions, so that any later change sets it again.
        context.hub.signals.take_roster_changed();
        let view = read(context.consensus.as_ref(), |core| {
            (core.meta().now, next_wake(core), known_sessions(core))
        });
        let Some((replicated, next_due, known)) = view else {
            return;
        };
        failpoint!("scheduler.reign.before");
        context.hub.signals.begin(replicated, next_due);
        tracing::debug!(term, sessions = known.len(), "scheduler started on this node");
        let has_leases = read(context.consensus.as_ref(), |core| core.live().running > 0) == Some(true);
        self.leader = Some(LeaderState {
            period: Period {
                term,
                since: since.unwrap_or(now),
            },
            is_cut_off: since.is_none(),
            extend_leases: has_leases && context.has(Feature::LeaseCommands),
            roster: Roster::begin(&known, now),
            refresh_at: None,
            tick: Tick::Idle,
            gauges_at: now,
            timer: None,
            proposals: Vec::new(),
        });
    }

    fn step_down(&mut self) {
        self.context.hub.signals.end();
        if let Some(leader) = self.leader.take() {
            tracing::debug!(term = leader.period.term, "scheduler stopped on this node");
            metrics::depths(muster_core::LiveCounts::default(), 0);
        }
    }
}

impl LeaderState {
    /// Performs the leader's due work: fires timers and schedules, expires silent worker sessions and updates gauges.
    /// Then sets the timer for the next deadline.
    fn act(&mut self, context: &Arc<Context>, myself: &ActorRef<SchedulerMsg>, now: Instant) {
        if self.is_cut_off {
            // A proposal that waits for the majority would otherwise be stamped with a time after the outage.
            self.proposals.clear();
            return self.wake_at(myself, now + RETRY_DELAY);
        }
        self.proposals.retain(|proposal| !proposal.is_finished());
        self.follow_roster(context, now);
        let mut wakes = vec![now + SLEEP_MAX];
        wakes.extend(self.refresh_at);
        wakes.extend(self.tick(context, myself, now));
        self.record_and_expire_sessions(context, now);
        wakes.extend(self.roster.next_wake());
        if self.gauges_at <= now {
            publish_gauges(context);
            self.gauges_at = now + GAUGES_EVERY;
        }
        wakes.push(self.gauges_at);
        self.wake_at(myself, wakes.into_iter().min().unwrap_or(now + SLEEP_MAX));
    }

    fn wake_at(&mut self, myself: &ActorRef<SchedulerMsg>, wake: Instant) {
        let scheduler = myself.clone();
        self.timer = Some(OwnedTask::spawn(async move {
            tokio::time::sleep_until(wake).await;
            let _ = scheduler.cast(SchedulerMsg::Wake);
        }));
    }

    fn follow_roster(&mut self, context: &Context, now: Instant) {
        if self.refresh_at.is_none() && context.hub.signals.roster_changed() {
            self.refresh_at = Some(now + ROSTER_PAUSE);
        }
        if self.refresh_at.is_some_and(|at| at <= now) {
            self.refresh_at = None;
            context.hub.signals.take_roster_changed();
            if let Some(known) = read(context.consensus.as_ref(), known_sessions) {
                self.roster.refresh(&known, now);
            }
        }
    }

    /// Proposes to fire the due timers and schedules, unless such a proposal is in flight. After an election or outage,
    /// extends the leases first. Returns the time at which to check again.
    fn tick(&mut self, context: &Arc<Context>, myself: &ActorRef<SchedulerMsg>, now: Instant) -> Option<Instant> {
        match self.tick {
            // The proposal's completion wakes the scheduler, but an outage does not, so poll.
            Tick::InFlight => return Some(now + RETRY_DELAY),
            Tick::Pause(until) if until > now => return Some(until),
            Tick::Pause(_) | Tick::Idle => self.tick = Tick::Idle,
        }
        let extend_leases = self.extend_leases;
        let due = if extend_leases { 0 } else { context.hub.signals.arm()? };
        let wait = until_due(due, context.hub.signals.now(), context.consensus.clock());
        if wait > 0 {
            return Some(now + Duration::from_millis(wait).min(SLEEP_MAX));
        }
        failpoint!("scheduler.tick.before");
        self.tick = Tick::InFlight;
        let (context, scheduler, period) = (Arc::clone(context), myself.clone(), self.period);
        self.proposals.push(OwnedTask::spawn(async move {
            let done = if extend_leases {
                propose(&context, period.term, LeaseCommand::ExtendAfterOutage.into(), now).await
            } else {
                schedules::tick(&context, period.term, now).await
            };
            failpoint!("scheduler.tick.after");
            let _ = scheduler.cast(SchedulerMsg::Ticked { period, done });
        }));
        Some(now + RETRY_DELAY)
    }

    fn record_and_expire_sessions(&mut self, context: &Arc<Context>, now: Instant) {
        let record = self.roster.record(now);
        let lost = self.roster.lost(now);
        let mut commands = Vec::new();
        if !record.is_empty() {
            failpoint!("scheduler.vouch.before");
            commands.push(Command::Vouch { sessions: record });
        }
        for session in lost {
            failpoint!("scheduler.lost.before");
            tracing::warn!(
                session = %uuid::Uuid::from_u128(session.0),
                "worker session lost: no heartbeat within its TTL"
            );
            commands.push(lose(context, session));
        }
        if commands.is_empty() {
            return;
        }
        let (context, term) = (Arc::clone(context), self.period.term);
        self.proposals.push(OwnedTask::spawn(async move {
            // Propose concurrently, so that the commands share a log entry. A command that fails becomes due again
            // later.
            let proposals = commands
                .into_iter()
                .map(|command| propose(&context, term, command, now));
            futures::future::join_all(proposals).await;
        }));
    }
}

/// Returns the command that declares a worker session lost. A node reports its own silent workers, so if the leader has
/// to do it, the session's node has failed, has released the session or cannot reach the leader.
fn lose(context: &Context, session: SessionId) -> Command {
    let view = read(context.consensus.as_ref(), |core| core.session(session)).flatten();
    let received = view.and_then(|view| {
        let other = Some(view.row.spec.node).filter(|node| *node != context.options.node);
        view.row
            .released
            .or(other.map(|node| context.consensus.received_by(node)))
    });
    match received {
        Some(received) => context.lose_with_node(session, received),
        None => Command::LoseSession { session },
    }
}

/// Returns the milliseconds until a timer that is due at `due` can fire. The state machine's time (`replicated`) may be
/// slightly ahead of the node's `clock`.
fn until_due(due: Timestamp, replicated: Timestamp, clock: Timestamp) -> u64 {
    due.saturating_sub(replicated.max(clock))
}

/// Returns whether a command can end running attempts because of elapsed time, by firing timers or by declaring a
/// worker session lost.
fn ends_attempts(command: &Command) -> bool {
    match command {
        Command::Tick | Command::LoseSession { .. } => true,
        Command::Lease(command) => matches!(**command, LeaseCommand::LoseWithNode { .. }),
        _ => false,
    }
}

/// Proposes a command if this node is still the leader of `term`, and returns whether it was applied. `decided` is a
/// time at which the scheduler saw no outage; a command that can end attempts is valid only briefly after it.
pub(crate) async fn propose(context: &Context, term: u64, command: Command, decided: Instant) -> bool {
    if leading(&context.consensus.role().borrow()) != Some(term) {
        return false;
    }
    let deadline = if ends_attempts(&command) {
        decided + DECISION_TIMEOUT
    } else {
        Instant::now() + context.options.propose_timeout
    };
    match context.consensus.propose(command, deadline).await {
        Ok(_) => true,
        Err(error) => {
            tracing::debug!(%error, "scheduler proposal failed");
            false
        }
    }
}

fn known_sessions(core: &muster_core::Core) -> Vec<ReplicatedSession> {
    core.attached_sessions()
        .map(|row| ReplicatedSession {
            session: row.spec.session,
            ttl: silence_max(Duration::from_millis(row.spec.ttl), row.resumable).as_millis() as u64,
            vouched_at: row.vouched_at.max(row.opened_at),
            is_resumable: row.resumable,
        })
        .collect()
}

fn publish_gauges(context: &Context) {
    let (mut unroutable, mut from) = (0, Some(0));
    while let Some(number) = from {
        let Some((jobs, next)) = read(context.consensus.as_ref(), |core| {
            core.unroutable(number, LANES_PER_LOCK)
        }) else {
            return;
        };
        unroutable += jobs;
        from = next;
    }
    if let Some(live) = read(context.consensus.as_ref(), muster_core::Core::live) {
        metrics::depths(live, unroutable);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicated_time_ahead_of_the_clock_counts() {
        assert_eq!(until_due(100, 0, 40), 60);
        assert_eq!(until_due(100, 70, 40), 30);
        assert_eq!(until_due(100, 0, 100), 0);
        assert_eq!(until_due(100, 200, 40), 0);
    }
}
