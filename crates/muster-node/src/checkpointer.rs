//! Writes changed rows to disk in small, frequent checkpoints, so that `apply` never waits long for the state lock.

use std::sync::Arc;
use std::time::Duration;

use muster_core::LogIndex;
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
    /// The last applied log index when this actor last started a checkpoint, or 0 before its first one.
    covered: LogIndex,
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
            covered: 0,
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
                let (context, covered) = (Arc::clone(&state.context), state.covered);
                state.covered = last_applied(&context);
                state.task = Some(OwnedTask::spawn(async move {
                    let result = checkpoint(&context, covered).await;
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
        let (context, pause, covered) = (Arc::clone(&self.context), self.pause, self.covered);
        self.task = Some(OwnedTask::spawn(async move {
            pause_until_due(&context, pause, covered).await;
            let _ = myself.cast(CheckpointerMsg::Due);
        }));
    }
}

/// Waits until the next checkpoint is due: until the node is not idle, and then until `pause` has elapsed or memory use
/// has grown too much.
async fn pause_until_due(context: &Context, pause: Duration, covered: LogIndex) {
    let memory_used = || read(context.consensus.as_ref(), |core| core.memory() + core.loaded_memory()).unwrap_or(0);
    let mut applied = context.consensus.applied();
    applied.mark_unchanged();
    let before = memory_used();
    if is_idle(context, covered) {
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

fn last_applied(context: &Context) -> LogIndex {
    *context.consensus.applied().borrow()
}

/// Returns whether a checkpoint would have nothing to write or evict. A checkpoint evicts jobs before it takes the
/// changed rows, so the jobs of entries after `covered` may have been written without being considered for eviction.
fn is_idle(context: &Context, covered: LogIndex) -> bool {
    last_applied(context) == covered && read(context.consensus.as_ref(), |core| core.changes_len() == 0).unwrap_or(true)
}

async fn checkpoint(context: &Context, covered: LogIndex) -> Result<Checkpointed, String> {
    if is_idle(context, covered) {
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
    use std::sync::atomic::Ordering;

    use super::*;
    use crate::consensus::Consensus;
    use crate::testing::{FakeConsensus, eventually, options, spec, start};
    use crate::{HandlerRegistry, Node, NodeHub};

    #[tokio::test(start_paused = true)]
    async fn restored_state_gets_a_checkpoint_without_a_new_entry() {
        let hub = NodeHub::new();
        let fake = FakeConsensus::new(Arc::clone(&hub));
        fake.enqueue(spec(1, "work"));
        fake.checkpoint().await.unwrap();

        let consensus = Arc::clone(&fake);
        let node = Node::start_with(options(), consensus, None, hub, HandlerRegistry::default());
        let node = node.await.unwrap();
        eventually("a checkpoint", || fake.checkpoints.load(Ordering::SeqCst) == 2).await;
        node.shutdown().await;
    }

    #[tokio::test(start_paused = true)]
    async fn entry_applied_during_a_checkpoint_causes_exactly_one_more() {
        let (node, fake) = start().await;
        let checkpoints = || fake.checkpoints.load(Ordering::SeqCst);
        *fake.enqueued_during_checkpoint.lock() = Some(spec(2, "work"));
        fake.enqueue(spec(1, "work"));
        eventually("the second checkpoint", || checkpoints() >= 2).await;

        // The clock is paused, so no real time passes.
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(checkpoints(), 2);
        node.shutdown().await;
    }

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
