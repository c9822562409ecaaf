//! Sends the leader's heartbeats.
//!
//! openraft's own timer is disabled, because its interval is also the timeout of a response, and because it would wake an
//! idle node separately from the other periodic tasks.

use std::time::Duration;

use openraft::ServerState;
use tokio_util::sync::CancellationToken;

use crate::status::metrics::ServerWatch;
use crate::time::housekeeping;
use crate::types::OpenRaft;

/// Sends heartbeats at this interval whenever this node is the leader, until `stop` is cancelled.
pub(crate) async fn send_heartbeats(raft: OpenRaft, mut server: ServerWatch, every: Duration, stop: CancellationToken) {
    let mut due = housekeeping::every(every);
    loop {
        let leads = server.borrow_and_update().state == ServerState::Leader;
        tokio::select! {
            changed = server.changed() => if changed.is_err() { return },
            _ = due.tick(), if leads => if raft.trigger().heartbeat().await.is_err() { return },
            () = stop.cancelled() => return,
        }
    }
}
