//! The actor that proposes one worker session's reports, free slots and close to Raft.

use std::sync::Arc;
use std::time::Duration;

use muster_core::{Command, Feature, LeaseCommand, Refusal, Reply, ReportReply};
use muster_failpoint::failpoint;
use muster_raft::PIPELINE_INTERVAL;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::time::Instant;

use super::inbox::{NextProposal, ReportBatch};
use super::outages::Outages;
use super::reconnect::wait_for_worker;
use super::shared::{Departure, SharedSession};
use super::types::SessionEnd;
use crate::context::Context;
use crate::notes::flush_notes_of;
use crate::propose::{RetryOutcome, propose_with_retries};
use crate::task::OwnedTask;

/// How long a node tries to renew a session before it releases the session.
const LAST_RENEWAL_TIMEOUT: Duration = Duration::from_millis(250);

/// Messages to the actor that proposes a worker session's commands.
#[derive(Debug)]
pub(crate) enum SessionMsg {
    /// The session may have new reports, free slots or a close to propose.
    Drive,
    /// A batch of the worker's outcome reports was applied. `replies` holds the state machine's reply to each report.
    Replied { batch: u64, replies: Vec<ReportReply> },
    /// A batch of reports has been in flight for [`PIPELINE_INTERVAL`].
    Slow { batch: u64 },
    /// The `QuietSession` command, which stops the assignment of new jobs to the session, has been committed.
    Quieted,
    /// The session has ended.
    Over,
    #[cfg(test)]
    Panic,
}

pub(crate) struct SessionActor;

pub(crate) struct SessionArgs {
    pub context: Arc<Context>,
    pub outages: Arc<Outages>,
    pub link: Arc<SharedSession>,
}

pub(crate) struct SessionState {
    context: Arc<Context>,
    outages: Arc<Outages>,
    link: Arc<SharedSession>,
    /// The proposals in flight. They are aborted with the actor, so that they cannot interfere with a restarted actor.
    tasks: Vec<OwnedTask>,
}

impl Actor for SessionActor {
    type Msg = SessionMsg;
    type State = SessionState;
    type Arguments = SessionArgs;

    async fn pre_start(
        &self,
        myself: ActorRef<SessionMsg>,
        args: SessionArgs,
    ) -> Result<SessionState, ActorProcessingErr> {
        args.link.recover();
        args.link.actor.set_actor(myself.clone());
        myself.cast(SessionMsg::Drive)?;
        Ok(SessionState {
            context: args.context,
            outages: args.outages,
            link: args.link,
            tasks: Vec::new(),
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<SessionMsg>,
        message: SessionMsg,
        state: &mut SessionState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            SessionMsg::Drive => state.link.unpoke(),
            SessionMsg::Replied { batch, replies } => state.link.complete_batch(batch, &replies),
            SessionMsg::Slow { batch } => state.link.mark_slow(batch),
            SessionMsg::Quieted => state.link.quieted(),
            SessionMsg::Over => {
                state.context.hub.unregister(state.link.id);
                myself.stop(None);
                return Ok(());
            }
            #[cfg(test)]
            SessionMsg::Panic => panic!("asked to panic"),
        }
        if state.link.end().is_some() {
            // The session has ended, possibly while no actor was running.
            myself.cast(SessionMsg::Over)?;
            return Ok(());
        }
        state.tasks.retain(|task| !task.is_finished());
        while let Some(step) = state.link.next_step(state.context.options.report_batch_max) {
            let proposal = propose(
                Arc::clone(&state.context),
                Arc::clone(&state.outages),
                Arc::clone(&state.link),
                step,
                myself.clone(),
            );
            state.tasks.push(OwnedTask::spawn(proposal));
        }
        Ok(())
    }
}

/// Proposes one command of a worker session, retries it until it gets a reply, and then notifies the session's actor.
async fn propose(
    context: Arc<Context>,
    outages: Arc<Outages>,
    link: Arc<SharedSession>,
    step: NextProposal,
    actor: ActorRef<SessionMsg>,
) {
    let session = link.id;
    if let NextProposal::Report(batch) = &step {
        // An attempt's last progress reports and log lines count only while its lease is active, so commit them before
        // the outcomes.
        flush_notes_of(&context, &batch.reports).await;
    }
    if let NextProposal::Close(end) = step
        && let Some(grace) = reconnect_grace(&context, &link)
    {
        match end {
            // If the worker resumes, the session's actor stops and aborts this task.
            SessionEnd::Disconnected => wait_for_worker(&context, &outages, &link, grace).await,
            SessionEnd::Bye | SessionEnd::Lost => {}
            // Give the worker a whole TTL to find another node.
            _ => drop(tokio::time::timeout(LAST_RENEWAL_TIMEOUT, context.consensus.vouch(vec![session])).await),
        }
    }
    let command = match &step {
        NextProposal::Report(batch) => Command::Report {
            session,
            results: batch.reports.as_ref().clone(),
            credit_total: batch.credit_total,
        },
        NextProposal::Quiet => Command::QuietSession { session },
        NextProposal::Close(end) => close_command(&context, &outages, &link, *end),
    };
    match &step {
        NextProposal::Report(_) => failpoint!("report.propose.before"),
        NextProposal::Quiet => failpoint!("session.quiet.before"),
        NextProposal::Close(_) => failpoint!("session.close.before"),
    }
    let mut proposal = std::pin::pin!(propose_with_retries(&context, command, None));
    let outcome = if let Ok(outcome) = tokio::time::timeout(PIPELINE_INTERVAL, &mut proposal).await {
        outcome
    } else {
        let permit = context.slow_batches.try_acquire();
        if let (NextProposal::Report(batch), Ok(_)) = (&step, &permit) {
            let _ = actor.cast(SessionMsg::Slow { batch: batch.number });
        }
        proposal.await
    };
    let RetryOutcome::Reply(reply) = outcome else {
        // Raft has stopped, so the node and its sessions are shutting down.
        link.finish(SessionEnd::Shutdown);
        let _ = actor.cast(SessionMsg::Over);
        return;
    };
    // Sending fails only if the actor is gone, in which case the restarted actor repeats the proposal.
    let _ = match step {
        NextProposal::Report(batch) => {
            failpoint!("report.propose.after");
            actor.cast(replied_message(&batch, reply, &link))
        }
        NextProposal::Quiet => actor.cast(SessionMsg::Quieted),
        NextProposal::Close(end) => {
            failpoint!("session.close.after");
            link.finish(end);
            actor.cast(SessionMsg::Over)
        }
    };
}

/// Returns the command that ends a worker session. Its running attempts count as crashes only if the worker received
/// them and then disappeared while the cluster had no outage. If this node ends the stream, a worker that can resume
/// keeps its leases.
fn close_command(context: &Context, outages: &Outages, link: &SharedSession, end: SessionEnd) -> Command {
    let (session, Departure { at, delivered }) = (link.id, link.departure());
    let is_lost = matches!(end, SessionEnd::Lost | SessionEnd::Disconnected);
    if !is_lost && end != SessionEnd::Bye && reconnect_grace(context, link).is_some() {
        LeaseCommand::Release { session, received: 0 }.into()
    } else if !is_lost || outages.explain(at, link.ttl) {
        Command::CloseSession { session }
    } else if context.has(Feature::LeaseCommands) {
        LeaseCommand::LoseWorker { session, delivered }.into()
    } else {
        Command::LoseSession { session }
    }
}

/// Returns the worker's grace period, if both the worker and the cluster support resumption.
fn reconnect_grace(context: &Context, link: &SharedSession) -> Option<Duration> {
    link.reconnect_grace.filter(|_| context.has(Feature::ResumableSessions))
}

fn replied_message(batch: &ReportBatch, reply: Reply, link: &SharedSession) -> SessionMsg {
    let replies = match reply {
        Reply::Reported(replies) => replies,
        Reply::Refused(Refusal::SessionClosed) => {
            link.closed_by_state();
            Vec::new()
        }
        other => {
            tracing::error!(session = %uuid::Uuid::from_u128(link.id.0), ?other, "unexpected reply to a report");
            Vec::new()
        }
    };
    SessionMsg::Replied {
        batch: batch.number,
        replies,
    }
}

/// Proposes the end of a session whose actor has crashed too often, retrying until `until`.
pub(crate) async fn close_without_actor(
    context: &Context,
    outages: &Outages,
    link: &SharedSession,
    end: SessionEnd,
    until: Instant,
) {
    let session = link.id;
    // The close is applied before the reply arrives, so record the reason first.
    let end = link.close_as(end);
    let command = close_command(context, outages, link, end);
    propose_with_retries(context, command, Some(until)).await;
    link.finish(end);
    context.hub.unregister(session);
}
