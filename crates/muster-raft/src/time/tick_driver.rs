//! Drives openraft's timers to avoid idle wake-ups.
//!
//! By default, openraft ticks 50 times per second on every node, only to send heartbeats or start an election. This
//! module triggers the leader's heartbeats when they are due, and suspends a follower's ticks until an election could
//! be needed.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, ServerState};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::options::RaftOptions;
use crate::time::housekeeping;
use crate::types::OpenRaft;

/// Replaces openraft's periodic ticks wherever that is safe, until `stop` is cancelled. `handover` is notified of each
/// leadership transfer request and re-enables the ticks: if the transfer fails, any node may have to stand for election
/// immediately, however recent its last contact with the leader.
pub(crate) async fn drive_ticks(raft: OpenRaft, options: RaftOptions, handover: Arc<Notify>, stop: CancellationToken) {
    let mut server = raft.server_metrics();
    loop {
        let (leads, has_leader) = {
            let server = server.borrow_and_update();
            (server.state == ServerState::Leader, server.current_leader.is_some())
        };
        let turn = async {
            if leads {
                send_heartbeats(&raft, options.heartbeat).await;
            } else if has_leader {
                suspend_follower_ticks(&raft, options.quiet()).await;
            } else {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            changed = server.changed() => if changed.is_err() { return },
            // This future completes only when Raft has stopped.
            () = turn => return,
            () = handover.notified() => {}
            () = stop.cancelled() => return,
        }
        // Whatever this node's role is now, start with openraft's own ticks enabled.
        raft.runtime_config().tick(true);
    }
}

/// On the leader, disables openraft's periodic timer and sends heartbeats at this interval instead, the first one
/// immediately.
async fn send_heartbeats(raft: &OpenRaft, every: Duration) {
    raft.runtime_config().tick(false);
    let mut due = housekeeping::every(every);
    loop {
        due.tick().await;
        if raft.trigger().heartbeat().await.is_err() {
            return;
        }
    }
}

/// On a follower, suspends openraft's periodic timer as long as the last contact with the leader is more recent than
/// `quiet`, to avoid idle wake-ups.
async fn suspend_follower_ticks(raft: &OpenRaft, quiet: Duration) {
    // Wait for a full period first, so that only contact from now on counts. A vote that was loaded from disk must not
    // postpone an election.
    let mut wait = quiet;
    loop {
        tokio::time::sleep(wait).await;
        let silence = raft.with_raft_state(|state| state.vote_last_modified().map(|modified_at| modified_at.elapsed()));
        let Ok(silence) = silence.await else { return };
        let left = silence.map_or(Duration::ZERO, |silence| quiet.saturating_sub(silence));
        raft.runtime_config().tick(left.is_zero());
        wait = if left.is_zero() { quiet } else { left };
    }
}
