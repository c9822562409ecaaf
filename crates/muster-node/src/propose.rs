//! Retries proposals until they receive a reply. This is safe because all commands are idempotent.

use std::time::Duration;

use muster_core::{Command, Reply};
use muster_raft::ProposeError;
use tokio::time::Instant;

use crate::context::Context;

const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The outcome of a proposal with retries.
#[derive(Debug)]
pub(crate) enum RetryOutcome {
    Reply(Reply),
    /// No reply was received, because Raft has stopped, the cluster is read-only or the deadline has passed.
    None,
}

/// Proposes `command` to Raft, and retries until it gets a reply, Raft stops or `until` passes.
pub(crate) async fn propose_with_retries(context: &Context, command: Command, until: Option<Instant>) -> RetryOutcome {
    let mut pause = PAUSE_MIN;
    loop {
        let mut deadline = Instant::now() + context.options.propose_timeout;
        if let Some(until) = until {
            if Instant::now() >= until {
                return RetryOutcome::None;
            }
            deadline = deadline.min(until);
        }
        let wait = match context.consensus.propose(command.clone(), deadline).await {
            Ok(reply) => return RetryOutcome::Reply(reply),
            Err(ProposeError::Stopped | ProposeError::ReadOnly) => return RetryOutcome::None,
            Err(
                ProposeError::Overloaded { retry_after, .. }
                | ProposeError::DiskFull { retry_after }
                | ProposeError::MemoryFull { retry_after, .. }
                | ProposeError::Late { retry_after, .. },
            ) => retry_after.clamp(pause, PAUSE_MAX),
            Err(_) => pause,
        };
        // All sessions of a node fail together when the leader is lost, so spread out their retries.
        let jitter = rand::random_range(0.5..1.0);
        tokio::time::sleep(wait.mul_f64(jitter)).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}
