//! Queries the node that holds a worker session for the attempts that only this node knows.

use std::time::Duration;

use muster_core::{JobId, LeaseId, Name, NodeId, SessionId};
use muster_proto::peer as wire;

use super::server::{session_in, session_out};
use crate::peer::{Channels, Lane};

/// The timeout of the query. It is short, because a diagnosis must not wait for a node that is down.
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);

/// An attempt that has ended, but whose handler still occupies slots on its worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AbandonedAttempt {
    /// The job of the attempt.
    pub job: JobId,
    /// The lease under which the attempt ran.
    pub lease: LeaseId,
    /// The job's tenant, as reported by the worker.
    pub tenant: Name,
    /// The job's kind, as reported by the worker.
    pub kind: Name,
    /// The number of slots that the handler occupies.
    pub slots: u32,
}

/// The attempts that a node knows from its worker sessions. They are not replicated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionAttempts {
    /// The abandoned attempts, each with the session that reported it.
    pub abandoned: Vec<(SessionId, AbandonedAttempt)>,
    /// The most recently finished attempts, newest first. Empty unless a single session was queried.
    pub recent: Vec<(JobId, LeaseId)>,
}

pub(super) fn attempts_out(attempts: &SessionAttempts) -> wire::SessionAttemptsReply {
    let abandoned = |(session, attempt): &(SessionId, AbandonedAttempt)| wire::AbandonedAttempt {
        session: Some(session_out(*session)),
        job_id: attempt.job.to_string(),
        fence: attempt.lease.fence(),
        tenant: attempt.tenant.to_string(),
        kind: attempt.kind.to_string(),
        slots: attempt.slots,
    };
    let recent = |(job, lease): &(JobId, LeaseId)| wire::RecentAttempt {
        job_id: job.to_string(),
        fence: lease.fence(),
    };
    wire::SessionAttemptsReply {
        abandoned: attempts.abandoned.iter().map(abandoned).collect(),
        recent: attempts.recent.iter().map(recent).collect(),
    }
}

fn attempts_in(reply: &wire::SessionAttemptsReply) -> SessionAttempts {
    let abandoned = |given: &wire::AbandonedAttempt| {
        let attempt = AbandonedAttempt {
            job: given.job_id.parse().ok()?,
            lease: LeaseId::from_fence(given.fence),
            tenant: given.tenant.as_str().into(),
            kind: given.kind.as_str().into(),
            slots: given.slots,
        };
        Some((session_in(given.session?), attempt))
    };
    let recent =
        |given: &wire::RecentAttempt| Some((given.job_id.parse::<JobId>().ok()?, LeaseId::from_fence(given.fence)));
    SessionAttempts {
        abandoned: reply.abandoned.iter().filter_map(abandoned).collect(),
        recent: reply.recent.iter().filter_map(recent).collect(),
    }
}

/// Requests the attempts of one session of `node`, or of all its sessions. Returns `None` if the request fails.
pub(crate) async fn request_session_attempts(
    channels: &Channels,
    node: NodeId,
    session: Option<SessionId>,
) -> Option<SessionAttempts> {
    let mut client = channels.client(node, None, Lane::Control).ok()?;
    let request = wire::SessionAttemptsRequest {
        header: Some(channels.header(node)),
        session: session.map(session_out),
    };
    let reply = tokio::time::timeout(QUERY_TIMEOUT, client.session_attempts(request)).await;
    Some(attempts_in(reply.ok()?.ok()?.get_ref()))
}
