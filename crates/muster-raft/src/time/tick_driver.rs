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

/// Takes over from the ticks wherever nothing else could come of them, until `stop`. `handover`: a leader asked somebody to take
/// the lead. If nobody does, all may stand at once, whatever they heard before.
pub(crate) async fn keep_time(raft: OpenRaft, options: RaftOptions, handover: Arc<Notify>, stop: CancellationToken) {
    let mut server = raft.server_metrics();
    loop {
        let (leads, has_leader) = {
            let server = server.borrow_and_update();
            (server.state == ServerState::Leader, server.current_leader.is_some())
        };
        let turn = async {
            if leads {
                beat(&raft, options.heartbeat).await;
            } else if has_leader {
                listen(&raft, options.quiet()).await;
            } else {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            changed = server.changed() => if changed.is_err() { return },
            // Only when raft has stopped.
            () = turn => return,
            () = handover.notified() => {}
            () = stop.cancelled() => return,
        }
        // Whatever became of this node, it begins with openraft's own time.
        raft.runtime_config().tick(true);
    }
}

/// On the leader: sends heartbeats, the first at once.
async fn beat(raft: &OpenRaft, every: Duration) {
    raft.runtime_config().tick(false);
    let mut due = housekeeping::every(every);
    loop {
        due.tick().await;
        if raft.trigger().heartbeat().await.is_err() {
            return;
        }
    }
}

/// Where another node leads: has the ticks rest while that was heard within `quiet`.
async fn listen(raft: &OpenRaft, quiet: Duration) {
    // First for so long that only what is heard from here on counts: a vote that was read from the disk holds nobody back.
    let mut wait = quiet;
    loop {
        tokio::time::sleep(wait).await;
        let silence = raft.with_raft_state(|state| state.vote_last_modified().map(|heard| heard.elapsed()));
        let Ok(silence) = silence.await else { return };
        let left = silence.map_or(Duration::ZERO, |silence| quiet.saturating_sub(silence));
        raft.runtime_config().tick(left.is_zero());
        wait = if left.is_zero() { quiet } else { left };
    }
}
