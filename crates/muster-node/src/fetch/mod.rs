//! Leases jobs to workers that poll with `FetchJobs` instead of holding a stream.
//!
//! A call waits on this node until the state has jobs for it, and then proposes one [`LeaseCommand::Fetch`]. The jobs
//! come from the same dispatch as those of streams, so shares and limits apply.

mod by_session;
mod polls;

use std::sync::Arc;
use std::time::Duration;

use muster_core::{
    Assignment, AttemptReport, Command, Feature, LeaseCommand, Millis, Refusal, Reply, ReportReply, SessionId,
    SessionSpec, poller_id,
};
use muster_raft::ProposeError;
use tokio::time::Instant;

use self::polls::Poll;
pub(crate) use self::polls::Polls;
use crate::consensus::read;
use crate::context::Context;
use crate::error::Error;
use crate::metrics;
use crate::notes::flush_notes_of;
use crate::propose::{RetryOutcome, propose_with_retries};
use crate::session::{ReportAck, SessionHello, with_omitted_results, with_payload};

/// The timeout for the command that leases jobs to a polling worker to commit and be applied on this node.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a waiting `FetchJobs` call checks whether the state's record of its polling worker needs renewal.
const RECHECK: Duration = Duration::from_secs(10);
/// How long a waiting `FetchJobs` call pauses after a proposal that leased no jobs, because other workers were faster
/// or a limit was reached.
const PAUSE: Duration = Duration::from_millis(10);

/// Leases jobs to a polling worker, waiting up to `until` for the first ones. See [`crate::Node::fetch`].
pub(crate) async fn fetch(
    context: &Arc<Context>,
    worker: SessionHello,
    lease_for: Millis,
    repeatable: Option<SessionId>,
    until: Instant,
) -> Result<Vec<Assignment>, Error> {
    if context.options.is_read_only {
        return Err(ProposeError::ReadOnly.into());
    }
    if !context.has(Feature::LeaseCommands) {
        return by_session::fetch(context, worker, lease_for, until).await;
    }
    let has_jobs = |id| read(context.consensus.as_ref(), |core| !core.assignments(id).is_empty()) == Some(true);
    let deadline = || Instant::now() + FETCH_TIMEOUT;
    if repeatable.is_some_and(has_jobs) {
        return lease(context, &worker, lease_for, repeatable, deadline()).await;
    }
    let poll = Poll::new(context, poller_id(&worker.name, &worker.class), &worker.class);
    let (mut stopping, mut drained) = (context.stopping.subscribe(), context.hub.drained());
    loop {
        let is_last_try = Instant::now() >= until;
        let claim = tokio::select! {
            biased;
            _ = stopping.wait_for(|stopping| *stopping) => return Err(Error::Stopping),
            // An SQS consumer cannot choose another node.
            _ = drained.wait_for(|drained| *drained), if !worker.class.sqs_only => return Err(Error::Drained),
            Some(claim) = async { poll.try_claim(!is_last_try) } => Some(claim),
            () = tokio::time::sleep_until(until.min(Instant::now() + RECHECK)) => None,
            claim = poll.claim() => Some(claim.ok_or(Error::Stopping)?),
        };
        if claim.is_some() {
            let jobs = lease(context, &worker, lease_for, repeatable, deadline()).await?;
            if !jobs.is_empty() {
                return Ok(jobs);
            }
            drop(claim);
            tokio::time::sleep_until(until.min(Instant::now() + PAUSE)).await;
        }
        if is_last_try {
            return Ok(Vec::new());
        }
    }
}

/// When a fetch that does not wait proposes its command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchIf {
    /// Only if this node's state has jobs that no other call is fetching.
    JobsAreKnown,
    /// In any case, because commands in flight may make jobs available.
    Always,
}

/// Leases jobs to a polling worker without waiting for any. See [`crate::Node::try_fetch`].
pub(crate) async fn try_fetch(
    context: &Arc<Context>,
    worker: &SessionHello,
    lease_for: Millis,
    repeatable: Option<SessionId>,
    condition: FetchIf,
    deadline: Instant,
) -> Result<Vec<Assignment>, Error> {
    let is_leaving = *context.stopping.borrow() || (context.hub.is_drained() && !worker.class.sqs_only);
    if is_leaving || context.options.is_read_only || !context.has(Feature::LeaseCommands) {
        return Ok(Vec::new());
    }
    let poll = Poll::new(context, poller_id(&worker.name, &worker.class), &worker.class);
    let claim = poll.try_claim(true);
    if claim.is_none() && condition == FetchIf::JobsAreKnown {
        return Ok(Vec::new());
    }
    lease(
        context,
        worker,
        lease_for,
        repeatable,
        deadline.min(Instant::now() + FETCH_TIMEOUT),
    )
    .await
}

/// A guard that returns the jobs leased to a `FetchJobs` call to their queues if the call fails or its caller
/// disconnects.
struct Undelivered<'a>(&'a Arc<Context>, Option<SessionId>);

impl Drop for Undelivered<'_> {
    fn drop(&mut self) {
        if let Some(session) = self.1 {
            let context = Arc::clone(self.0);
            tokio::spawn(async move {
                propose_with_retries(&context, LeaseCommand::AbandonFetch { session }.into(), None).await
            });
        }
    }
}

async fn lease(
    context: &Arc<Context>,
    worker: &SessionHello,
    lease_for: Millis,
    repeatable: Option<SessionId>,
    deadline: Instant,
) -> Result<Vec<Assignment>, Error> {
    let id = repeatable.unwrap_or_else(|| SessionId(rand::random()));
    let mut applied = context.consensus.applied();
    // The borrow must end before the state is locked, or it would block the Raft thread.
    let proposed_after = *applied.borrow();
    let session = SessionSpec {
        session: id,
        node: context.options.node,
        worker: worker.name.clone(),
        class: worker.class.clone(),
        ttl: worker.ttl,
        proposed_after,
        confirms_starts: worker.confirms_starts && context.has(Feature::Suspects),
    };
    let too_late = || {
        let reason = "the fetch was not confirmed in time; its jobs become available again".to_owned();
        Error::Propose(ProposeError::NotDone { reason })
    };
    let mut undelivered = Undelivered(context, repeatable.is_none().then_some(id));
    let command = match repeatable {
        Some(_) => LeaseCommand::RepeatableFetch { session, lease_for },
        None => LeaseCommand::Fetch { session, lease_for },
    };
    let leased = match propose_with_retries(context, command.into(), Some(deadline)).await {
        RetryOutcome::Reply(Reply::Fetched { index }) => {
            let caught_up = tokio::time::timeout_at(deadline, applied.wait_for(|applied| *applied >= index));
            caught_up.await.map_err(|_| too_late())?.map_err(|_| Error::Stopping)?;
            read(context.consensus.as_ref(), |core| core.assignments(id)).unwrap_or_default()
        }
        RetryOutcome::Reply(Reply::Refused(refusal)) if refusal != Refusal::SessionClosed => {
            return Err(Error::Refused(refusal));
        }
        // The command duplicated an earlier fetch that found no jobs.
        RetryOutcome::Reply(_) => Vec::new(),
        RetryOutcome::None => return Err(too_late()),
    };
    let now = context.consensus.clock();
    metrics::waited(leased.iter().map(|job| now.saturating_sub(job.available_at)));
    let source = context.hub.payloads();
    let source = source.as_ref();
    let loading = leased.into_iter().map(|job| async move {
        let job = with_payload(source, job, worker.message_bytes_max).await?;
        // Below this level, the size of the response does not allow for omitted results.
        if !context.has(Feature::Pacing) {
            return Ok(job);
        }
        with_omitted_results(&*context.consensus, job, worker.message_bytes_max).await
    });
    let mut jobs = Vec::new();
    for loaded in futures::future::join_all(loading).await {
        match loaded {
            Ok(job) => jobs.push(job),
            Err(failure) => {
                report(context, failure, Instant::now() + FETCH_TIMEOUT).await?;
            }
        }
    }
    undelivered.1 = None;
    Ok(jobs)
}

/// Proposes the outcome of an attempt without using a worker session. See [`crate::Node::report`].
pub(crate) async fn report(
    context: &Context,
    report: AttemptReport,
    deadline: Instant,
) -> Result<ReportReply, ProposeError> {
    let (job, lease) = (report.job, report.lease);
    let results = vec![report];
    // An attempt's last progress reports and log lines count only while its lease is active, so commit them before its
    // outcome.
    let settled = tokio::time::timeout_at(deadline, flush_notes_of(context, &results)).await;
    if settled.is_err() {
        let reason = "the job's latest progress and logs were not committed in time".to_owned();
        return Err(ProposeError::NotDone { reason });
    }
    let command = Command::Report {
        // No session is needed, because each result is validated by its lease.
        session: SessionId(0),
        results,
        credit_total: 0,
    };
    let reply = match context.consensus.propose(command, deadline).await? {
        Reply::Reported(replies) => replies.first().copied(),
        other => {
            tracing::error!(?other, "unexpected reply to a report");
            None
        }
    };
    let reply = reply.unwrap_or(ReportReply::LeaseLost);
    metrics::acknowledged(&[ReportAck { job, lease, reply }]);
    Ok(reply)
}
