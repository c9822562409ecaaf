//! Implements `FetchJobs` at feature levels below `THIRD_RELEASE`, with the commands that release 0.2 understands. The
//! call opens an ordinary worker session, waits for its first jobs and then detaches it, so that the leases outlive the
//! call. This takes three log entries.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use muster_core::{Assignment, Command, Detachment, Millis, Refusal, Reply, SessionId};
use muster_failpoint::failpoint;
use muster_raft::ProposeError;
use tokio::time::Instant;

use crate::consensus::read;
use crate::context::Context;
use crate::error::Error;

use crate::session::open_session;

use crate::propose::{RetryOutcome, propose_with_retries};
use crate::session::{SessionEnd, SessionHandle, SessionHello, SessionInput};

/// The timeout for committing the `Detach` command, which lets the leases of fetched jobs outlive the `FetchJobs` call.
/// If the call's session ends without it, the jobs are released.
const DETACH_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a `FetchJobs` call waits for the worker's free slots to be committed, even if the caller asked for a
/// shorter wait, and the interval at which it checks.
const DISPATCH_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A guard that releases the jobs assigned to a `FetchJobs` call, without counting their attempts, if the caller
/// disconnects before receiving them.
struct Fetch(SessionHandle);

impl Drop for Fetch {
    fn drop(&mut self) {
        self.0.leave();
    }
}

pub(super) async fn fetch(
    context: &Arc<Context>,
    worker: SessionHello,
    lease_for: Millis,
    until: Instant,
) -> Result<Vec<Assignment>, Error> {
    let (slots, heartbeat_interval) = (worker.class.slots, Duration::from_millis(worker.ttl) / 3);
    let mut fetch = Fetch(open_session(context, worker, false).await?);
    // Only the session's first output reaches the caller, so a job that others could overtake while its payload
    // downloads would be released on every fetch.
    fetch.0.keep_order(true);
    let session = fetch.0.id;
    let credits = SessionInput {
        credits: slots,
        ..SessionInput::default()
    };
    if fetch.0.send(credits).await.is_err() {
        return Err(end_error(fetch.0.end()));
    }
    // However short the wait is, an empty result is valid only after dispatch has seen the free slots.
    let stays_empty = || read(&*context.consensus, |core| core.free_slots(session)).flatten() == Some(slots.into());
    let latest = until.max(Instant::now() + DISPATCH_TIMEOUT);
    let jobs = loop {
        let now = Instant::now();
        if now >= until && stays_empty() {
            return Ok(Vec::new());
        }
        if now >= latest {
            // Stop letting a payload that has not arrived in time block the other jobs.
            fetch.0.keep_order(false);
            match fetch.0.next().now_or_never().flatten() {
                Some(output) if !output.jobs.is_empty() => break output.jobs,
                _ => return Ok(Vec::new()),
            }
        }
        let wake_at = if now < until {
            until.min(now + heartbeat_interval)
        } else {
            now + POLL_INTERVAL
        };
        match tokio::time::timeout_at(wake_at, fetch.0.next()).await {
            Ok(Some(output)) if !output.jobs.is_empty() => break output.jobs,
            Ok(Some(output)) if output.leave => return Err(Error::Drained),
            Ok(Some(_)) => {}
            Ok(None) => return Err(end_error(fetch.0.end())),
            // The caller is still waiting, so send a heartbeat on its behalf.
            Err(_) => {
                let _over = fetch.0.send(SessionInput::default()).await;
            }
        }
    };
    detach(context, session, &jobs, lease_for).await?;
    Ok(jobs)
}

async fn detach(context: &Context, session: SessionId, jobs: &[Assignment], lease_for: Millis) -> Result<(), Error> {
    let command = Command::Detach(Box::new(Detachment {
        session,
        leases: jobs.iter().map(|job| job.lease).collect(),
        lease_for,
    }));
    failpoint!("fetch.detach.before");
    match propose_with_retries(context, command, Some(Instant::now() + DETACH_TIMEOUT)).await {
        RetryOutcome::Reply(Reply::Refused(refusal)) => Err(Error::Refused(refusal)),
        RetryOutcome::Reply(_) => Ok(()),
        RetryOutcome::None => Err(Error::Propose(ProposeError::NotDone {
            reason: "the job assignment was not committed in time; the jobs are returned to the queue".to_owned(),
        })),
    }
}

fn end_error(end: Option<SessionEnd>) -> Error {
    match end {
        Some(SessionEnd::Shutdown) => Error::Stopping,
        Some(SessionEnd::Drained) => Error::Drained,
        _ => Error::Refused(Refusal::SessionClosed),
    }
}
