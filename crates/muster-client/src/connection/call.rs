//! The retry loop for unary calls, which tries nodes in turn until it receives a response or reaches the deadline.

use std::future::Future;
use std::time::Duration;

use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use crate::connection::members::{LEADER_CHECK_INTERVAL, Members, jittered};
use crate::connection::metadata::Caller;
use crate::duration::after;
use crate::error::{Attempt, Error, Reason, final_error, local, no_response};

/// Metadata key for the ID of a mutating request, which lets the cluster deduplicate retries.
const REQUEST_ID: &str = "muster-request-id";
/// Initial and maximum backoff after the cluster rejects an attempt with a retryable error. The backoff doubles with
/// each rejection.
const BACKOFF_BASE: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// Identifies a mutating call. All attempts of the call use the same ID.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestId(uuid::Uuid);

impl RequestId {
    pub(crate) fn new() -> Self {
        Self(uuid::Uuid::from_u128(rand::random()))
    }
}

/// Selects the node that a call tries first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Prefer {
    /// The leader, if it is known.
    Leader,
    /// Any node, in round-robin order.
    Any,
}

/// Determines what a call does if the tenant's quota, its backlog or the cluster's memory is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WhenFull {
    /// Retry after the delay that the cluster requests.
    Retry,
    /// Return the rejection immediately.
    #[cfg_attr(not(feature = "worker"), allow(dead_code, reason = "only workers open steps"))]
    Fail,
}

/// Returns true if the tenant's quota, its backlog or the cluster's memory is full.
pub(crate) fn is_full(reason: &Reason) -> bool {
    matches!(
        reason.reason.as_str(),
        "QUOTA_EXCEEDED" | "MEMORY_FULL" | "BACKLOG_FULL"
    )
}

/// The caller's identity and the timeout that are attached to each request.
#[derive(Clone, Debug)]
pub(crate) struct Envelope {
    pub caller: Caller,
    pub timeout: Duration,
}

impl Envelope {
    /// Builds a request with the caller's identity and the attempt's timeout.
    pub(crate) fn wrap<T>(&self, message: T) -> Request<T> {
        let mut request = self.caller.request(message);
        request.set_timeout(self.timeout);
        request
    }

    /// Builds a mutating request, which also carries the request ID.
    pub(crate) fn wrap_with_id<T>(&self, id: RequestId, message: T) -> Request<T> {
        let mut request = self.wrap(message);
        // A UUID is always a valid metadata value.
        if let Ok(id) = id.0.to_string().parse() {
            request.metadata_mut().insert(REQUEST_ID, id);
        }
        request
    }
}

/// Retries a call until it succeeds, is permanently rejected, or reaches `deadline`. Each attempt is limited to
/// `attempt_time`.
///
/// Returns the response, and whether an earlier attempt received no response and may therefore have taken effect.
pub(crate) async fn call<T, F, Fut>(
    members: &Members,
    caller: &Caller,
    prefer: Prefer,
    when_full: WhenFull,
    deadline: Instant,
    attempt_time: Duration,
    send: F,
) -> Result<(T, bool), Error>
where
    F: Fn(Channel, Envelope) -> Fut,
    Fut: Future<Output = Result<Response<T>, Status>>,
{
    let mut maybe_done = false;
    let mut rejections = 0;
    let mut last: Option<Reason> = None;
    let call_started = Instant::now();
    loop {
        let pick = members.pick_as(prefer);
        let now = Instant::now();
        if now + pick.wait >= deadline {
            let reason =
                last.unwrap_or_else(|| local(Code::Unavailable, "NO_NODE_REACHABLE", "timed out before trying a node"));
            return Err(final_error(reason, maybe_done));
        }
        tokio::time::sleep(pick.wait).await;
        // A call with a longer timeout than usual may be a long poll, so a slow response does not suggest a failed
        // leader.
        let watch_leader = prefer == Prefer::Leader && attempt_time <= members.timing().attempt;
        let leader_changed = || async {
            tokio::time::sleep(LEADER_CHECK_INTERVAL).await;
            members.wait_for_other_leader(&pick.address).await;
        };
        let started = Instant::now();
        let channel = tokio::select! {
            biased;
            channel = tokio::time::timeout_at(deadline, members.channel(&pick.address)) => {
                channel.unwrap_or_else(|_| Err(no_response(started.elapsed(), &pick.address)))
            }
            () = leader_changed(), if watch_leader => Err(no_response(started.elapsed(), &pick.address)),
        };
        let channel = match channel {
            Ok(channel) => channel,
            Err(reason) => {
                members.failed(&pick.address, true, Duration::ZERO, &reason);
                if members.are_all_foreign() {
                    return Err(final_error(reason, maybe_done));
                }
                // If the deadline interrupts an attempt that had less than half of the call's time, the earlier failure
                // is the better explanation.
                let cut_short = Instant::now() >= deadline && started.elapsed() < started - call_started;
                last = last.filter(|_| cut_short).or(Some(reason));
                continue;
            }
        };
        let timeout = attempt_time.min(deadline.saturating_duration_since(Instant::now()));
        let envelope = Envelope {
            caller: caller.clone(),
            timeout,
        };
        // The server aborts the call at `timeout`. The grace period lets its response arrive, and limits the wait for
        // an unresponsive node.
        let grace = Duration::from_millis(200).min(timeout);
        let result = tokio::time::timeout(timeout + grace, send(channel, envelope));
        let started = Instant::now();
        let attempt = tokio::select! {
            biased;
            result = result => match result {
                Ok(Ok(response)) => {
                    members.mark_responsive(&pick.address);
                    return Ok((response.into_inner(), maybe_done));
                }
                Ok(Err(status)) => Attempt::from_status(&status),
                Err(_) => Attempt::Unanswered(no_response(timeout, &pick.address)),
            },
            () = leader_changed(), if watch_leader => Attempt::Unanswered(no_response(started.elapsed(), &pick.address)),
        };
        match attempt {
            Attempt::Rejected(reason) => {
                members.mark_responsive(&pick.address);
                return Err(final_error(reason, maybe_done));
            }
            Attempt::Foreign(reason) => return Err(Error::Unknown(Box::new(reason))),
            Attempt::Retry(reason) if when_full == WhenFull::Fail && is_full(&reason) => {
                return Err(final_error(reason, maybe_done));
            }
            Attempt::Retry(reason) => {
                let pause = if let Some(after) = reason.retry_after {
                    after
                } else {
                    members.failed(&pick.address, false, Duration::ZERO, &reason);
                    rejections += 1;
                    jittered(BACKOFF_BASE.saturating_mul(1 << rejections.min(10)).min(BACKOFF_MAX))
                };
                if after(Instant::now(), pause) >= deadline {
                    return Err(final_error(reason, maybe_done));
                }
                last = Some(reason);
                tokio::time::sleep(pause).await;
            }
            Attempt::Unanswered(reason) => {
                maybe_done = true;
                // A node that times out may be a leader that has lost its quorum, so avoid it for another attempt
                // timeout.
                let timed_out = reason.code == Code::DeadlineExceeded;
                let avoid_for = if timed_out {
                    members.timing().attempt
                } else {
                    Duration::ZERO
                };
                members.failed(&pick.address, !timed_out, avoid_for, &reason);
                last = Some(reason);
            }
        }
    }
}
