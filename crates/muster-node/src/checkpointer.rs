//! Writes changed rows to disk in small, frequent checkpoints, so that `apply` never waits long for the state lock.

use std::sync::Arc;
use std::time::Duration;

use muster_failpoint::{Injected, failpoint};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::time::Instant;

use crate::consensus::{Checkpointed, read};
use crate::context::Context;
use crate::options::CheckpointOptions;
use crate::task::OwnedTask;

/// If the state's memory use grows by more than this many bytes, the next checkpoint starts early. A checkpoint needs
/// several times as much memory as it writes, and would otherwise cover an entire burst of large jobs.
const MEMORY_GROWTH_MAX: u64 = 16 << 20;
/// Minimum interval at which the checkpointer checks the growth of the state's memory use while it waits for the next
/// checkpoint.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// Messages to the actor that writes checkpoints of the state to disk.
#[derive(Debug)]
pub(crate) enum CheckpointerMsg {
    /// The pause between two checkpoints is over, so the next one must be written.
    Due,
    /// A checkpoint has completed or failed.
    Written(Result<Checkpointed, String>),
    #[cfg(test)]
    Panic,
}

pub(crate) struct Checkpointer;

pub(crate) struct CheckpointerState {
    context: Arc<Context>,
    pause: Duration,
    /// The task that is waiting for the next checkpoint or writing it. Only one runs at a time.
    task: Option<OwnedTask>,
}

impl Actor for Checkpointer {
    type Msg = CheckpointerMsg;
    type State = CheckpointerState;
    type Arguments = Arc<Context>;

    async fn pre_start(
        &self,
        myself: ActorRef<CheckpointerMsg>,
        context: Arc<Context>,
    ) -> Result<CheckpointerState, ActorProcessingErr> {
        let pause = context.options.checkpoint.pause_max;
        let mut state = CheckpointerState {
            context,
            pause,
            task: None,
        };
        state.pause_until_due(myself);
        Ok(state)
    }

    async fn handle(
        &self,
        myself: ActorRef<CheckpointerMsg>,
        message: CheckpointerMsg,
        state: &mut CheckpointerState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            CheckpointerMsg::Due => {
                let context = Arc::clone(&state.context);
                state.task = Some(OwnedTask::spawn(async move {
                    let result = checkpoint(&context).await;
                    let _ = myself.cast(CheckpointerMsg::Written(result));
                }));
            }
            CheckpointerMsg::Written(Ok(checkpointed)) => {
                state.pause = next_pause(&state.context.options.checkpoint, state.pause, checkpointed);
                state.pause_until_due(myself);
            }
            // The state on disk is now unknown, so restarting the actor would not help.
            CheckpointerMsg::Written(Err(reason)) => state.context.fail(format!("writing a checkpoint: {reason}")),
            #[cfg(test)]
            CheckpointerMsg::Panic => panic!("asked to panic"),
        }
        Ok(())
    }
}

impl CheckpointerState {
    fn pause_until_due(&mut self, myself: ActorRef<CheckpointerMsg>) {
        let (context, pause) = (Arc::clone(&self.context), self.pause);
        self.task = Some(OwnedTask::spawn(async move {
            pause_until_due(&context, pause).await;
            let _ = myself.cast(CheckpointerMsg::Due);
        }));
    }
}

/// Waits until the next checkpoint is due: until the state has changes to write, and then until `pause` has elapsed or
/// memory use has grown too much.
async fn pause_until_due(context: &Context, pause: Duration) {
    let memory_used = || read(context.consensus.as_ref(), |core| core.memory() + core.loaded_memory()).unwrap_or(0);
    let mut applied = context.consensus.applied();
    applied.mark_unchanged();
    let before = memory_used();
    if is_idle(context) {
        let _ended = applied.changed().await;
    }
    let end = Instant::now() + pause;
    loop {
        let left = end.saturating_duration_since(Instant::now());
        tokio::time::sleep(left.min(context.options.checkpoint.pause_min.max(POLL_INTERVAL_MIN))).await;
        if Instant::now() >= end || memory_used().saturating_sub(before) > MEMORY_GROWTH_MAX {
            return;
        }
    }
}

/// Returns whether the state has no changes for a checkpoint to write.
fn is_idle(context: &Context) -> bool {
    read(context.consensus.as_ref(), |core| core.changes_len() == 0).unwrap_or(true)
}

async fn checkpoint(context: &Context) -> Result<Checkpointed, String> {
    if is_idle(context) {
        return Ok(Checkpointed::default());
    }
    failpoint!("checkpoint.due.before", Injected::into_text);
    context.consensus.checkpoint().await
}

/// Returns the pause before the next checkpoint, adapted to how long the last one held the state lock. That time grows
/// with the number of rows that changed during the pause.
fn next_pause(options: &CheckpointOptions, pause: Duration, last: Checkpointed) -> Duration {
    let next = if last.lock > options.lock_target {
        pause.mul_f64(options.lock_target.as_secs_f64() / last.lock.as_secs_f64())
    } else if last.lock < options.lock_target / 4 {
        pause * 3 / 2
    } else {
        pause
    };
    next.clamp(options.pause_min, options.pause_max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_adapts_to_lock_time() {
        let options = CheckpointOptions::default();
        let next = |pause, lock_micros| {
            let last = Checkpointed {
                lock: Duration::from_micros(lock_micros),
            };
            next_pause(&options, Duration::from_millis(pause), last).as_millis()
        };
        assert_eq!(next(400, 6_000), 200);
        assert_eq!(next(60, 10_000), 50);
        assert_eq!(next(400, 2_000), 400);
        assert_eq!(next(400, 100), 600);
        assert_eq!(next(900, 0), 1_000);
    }
}
