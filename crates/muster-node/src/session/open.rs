//! Opens a worker session, or resumes the leases of an earlier one.

use std::sync::Arc;
use std::time::Duration;

use muster_core::{Command, Feature, LeaseCommand, Reply, SessionId, SessionSpec};
use muster_failpoint::failpoint;
use tokio::time::Instant;

use super::handle::SessionHandle;
use super::reconnect::Reconnect;
use super::shared::SharedSession;
use super::types::SessionHello;
use crate::consensus::read;
use crate::context::Context;
use crate::error::Error;
use crate::sessions::SessionsMsg;

/// The timeout for committing a new worker session. If the caller gives up earlier, dropping its future unregisters the
/// session.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
const TTL_MIN: u64 = 1_000;
const TTL_MAX: u64 = 600_000;

/// Opens a session for a worker that runs inside this node.
pub(crate) async fn open_local_session(context: &Arc<Context>, hello: SessionHello) -> Result<SessionHandle, Error> {
    open_session(context, hello, true).await
}

pub(crate) async fn open_session(
    context: &Arc<Context>,
    hello: SessionHello,
    local: bool,
) -> Result<SessionHandle, Error> {
    if context.is_stopping() {
        return Err(Error::Stopping);
    }
    if context.hub.is_drained() {
        return Err(Error::Drained);
    }
    if !(TTL_MIN..=TTL_MAX).contains(&hello.ttl) {
        return Err(Error::Option {
            field: "session ttl",
            value: format!("{} ms", hello.ttl),
            reason: format!("must be {TTL_MIN} to {TTL_MAX} ms"),
        });
    }
    let reconnect = hello.reconnect.as_ref();
    let session = reconnect.map_or_else(|| SessionId(rand::random()), Reconnect::session);
    let ttl = Duration::from_millis(hello.ttl);
    let reports_max = context.options.session_reports_max;
    let mut link = SharedSession::new(session, ttl, hello.message_bytes_max, reports_max, local);
    link.reconnect_grace = reconnect.map(|reconnect| reconnect.grace.min(ttl));
    let link = Arc::new(link.fetching_from(context.hub.payloads(), Arc::downgrade(&context.consensus)));
    // Register before proposing, because the entry may be applied before the reply arrives.
    context.hub.register(Arc::clone(&link), context.options.sessions_max)?;
    let registration = Registration {
        context,
        session,
        keep: false,
    };
    let proposed_after = read(context.consensus.as_ref(), |core| core.meta().applied).unwrap_or(0);
    let spec = SessionSpec {
        session,
        node: context.options.node,
        worker: hello.name,
        class: hello.class,
        ttl: hello.ttl,
        proposed_after,
        confirms_starts: hello.confirms_starts && context.has(Feature::Suspects),
    };
    let reconnect = reconnect.filter(|_| context.has(Feature::ResumableSessions));
    let command = match reconnect {
        Some(reconnect) => {
            link.adopt(&reconnect.leases);
            let leases = reconnect.leases.keys().copied().collect();
            LeaseCommand::Resume { session: spec, leases }.into()
        }
        None => Command::OpenSession(Box::new(spec)),
    };
    // If the outcome remains unknown, the session is never renewed and the leader ends it after its TTL.
    failpoint!("session.open.before");
    let reply = context
        .consensus
        .propose(command, Instant::now() + OPEN_TIMEOUT)
        .await?;
    failpoint!("session.open.after");
    match (reply, reconnect) {
        (Reply::Refused(refusal), _) => return Err(Error::Refused(refusal)),
        (Reply::Resumed(missed), Some(reconnect)) => link.deliver(reconnect.notifications(&missed)),
        _ => {}
    }
    registration.keep();
    link.opened();
    context.hub.sessions.cast(SessionsMsg::Opened(session));
    let resumed = reconnect.is_some_and(|reconnect| reconnect.sequence > 0);
    Ok(SessionHandle::new(link, Arc::clone(context), resumed))
}

/// A guard that removes a worker session from this node unless opening it succeeded, even if the caller is cancelled.
struct Registration<'a> {
    context: &'a Context,
    session: SessionId,
    keep: bool,
}

impl Registration<'_> {
    fn keep(mut self) {
        self.keep = true;
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        if !self.keep {
            self.context.hub.unregister(self.session);
        }
    }
}
