//! Runs a task repeatedly while this node is the leader.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt;
use tokio::time::{Instant, Sleep};

use crate::api::Api;
use crate::errors::Error;

/// The additional pause after a leader's periodic task panics, so that a task which always panics does not flood the
/// log.
const RESTART_DELAY: Duration = Duration::from_secs(5);

/// Periodic work of the leader. The value is the state between runs; it is reset on a follower and after a panic.
///
/// Tests replace the node `N`.
pub(super) trait LeaderTask<N = Api>: Default {
    /// The log message for a run that fails or panics.
    const FAILURE: &'static str;
    /// Whether a pause precedes the first run.
    const STARTS_WITH_PAUSE: bool = false;

    /// Performs one run of the periodic task on the leader.
    async fn run_once(&mut self, node: &N) -> Result<(), Error>;

    /// Returns the timer for the next run, given the duration of the previous one. It also paces a follower's leadership checks.
    fn pause(&self, elapsed: Duration) -> Sleep;
}

/// Runs the task `T` periodically while this node is the leader, until `node` returns `None`. The node is not retained
/// during pauses, so that it can shut down.
pub(super) async fn run<T: LeaderTask<N>, N>(node: impl Fn() -> Option<N>, is_leader: impl Fn(&N) -> bool) {
    let mut task = T::default();
    if T::STARTS_WITH_PAUSE {
        task.pause(Duration::ZERO).await;
    }
    while let Some(node) = node() {
        let started = Instant::now();
        let outcome = if is_leader(&node) {
            AssertUnwindSafe(task.run_once(&node)).catch_unwind().await
        } else {
            task = T::default();
            Ok(Ok(()))
        };
        let elapsed = started.elapsed();
        drop(node);
        match outcome {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "{}", T::FAILURE),
            // The panic hook has already printed the message and its location.
            Err(_) => {
                tracing::error!(error = "the task panicked", "{}", T::FAILURE);
                task = T::default();
                tokio::time::sleep(RESTART_DELAY).await;
            }
        }
        task.pause(elapsed).await;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// The scripted event at one wake-up of the task runner in a test: the run succeeds, fails or panics, or the node
    /// is a follower.
    #[derive(Clone, Copy, PartialEq)]
    enum Step {
        Succeed,
        Fail,
        Panic,
        Follow,
    }

    struct FakeNode<'a> {
        step: Step,
        runs: &'a RefCell<Vec<(Instant, u32)>>,
    }

    /// A test task that counts its runs, and pauses for one second between them.
    #[derive(Default)]
    struct Counter<const STARTS_WITH_PAUSE: bool>(u32);

    impl<const STARTS_WITH_PAUSE: bool> LeaderTask<FakeNode<'_>> for Counter<STARTS_WITH_PAUSE> {
        const FAILURE: &'static str = "could not count";
        const STARTS_WITH_PAUSE: bool = STARTS_WITH_PAUSE;

        async fn run_once(&mut self, node: &FakeNode<'_>) -> Result<(), Error> {
            self.0 += 1;
            node.runs.borrow_mut().push((Instant::now(), self.0));
            tokio::task::yield_now().await;
            match node.step {
                Step::Fail => Err(Error::Stopping),
                Step::Panic => panic!("a defect in the task"),
                Step::Succeed | Step::Follow => Ok(()),
            }
        }

        fn pause(&self, _: Duration) -> Sleep {
            tokio::time::sleep(Duration::from_secs(1))
        }
    }

    /// Returns the second at which each run started, and the task's count at that time.
    async fn runs<const STARTS_WITH_PAUSE: bool>(steps: &[Step]) -> Vec<(u64, u32)> {
        let (start, steps, runs) = (Instant::now(), RefCell::new(steps.iter()), RefCell::default());
        let node = || steps.borrow_mut().next().map(|&step| FakeNode { step, runs: &runs });
        run::<Counter<STARTS_WITH_PAUSE>, _>(node, |node| node.step != Step::Follow).await;
        let in_seconds = |(at, count): (Instant, u32)| ((at - start).as_secs(), count);
        runs.take().into_iter().map(in_seconds).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_restarts_with_new_state_after_a_panic() {
        let steps = [Step::Succeed, Step::Panic, Step::Succeed, Step::Succeed];
        assert_eq!(runs::<false>(&steps).await, [(0, 1), (1, 2), (7, 1), (8, 2)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_keeps_its_state_and_pace_after_an_error() {
        assert_eq!(runs::<false>(&[Step::Fail, Step::Succeed]).await, [(0, 1), (1, 2)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_skips_the_task_and_discards_its_state() {
        let steps = [Step::Succeed, Step::Follow, Step::Succeed];
        assert_eq!(runs::<false>(&steps).await, [(0, 1), (2, 1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_can_start_with_a_pause() {
        assert_eq!(runs::<true>(&[Step::Succeed]).await, [(1, 1)]);
    }
}
