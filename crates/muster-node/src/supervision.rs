//! The restart policy for crashed actors: a maximum number of restarts per window, with increasing delays.
//!
//! ractor only notifies a supervisor of a crash and has no restart policy of its own.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use crate::options::RestartOptions;

/// The recent crashes of one actor.
#[derive(Debug, Default)]
pub(crate) struct Restarts {
    crashes: VecDeque<Instant>,
}

/// The supervisor's response to a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Restart the actor after this delay.
    Restart(Duration),
    /// The actor crashes too often for a restart to help.
    GiveUp,
}

impl Restarts {
    /// Records a crash at `now` and decides whether to restart the actor.
    pub(crate) fn crashed(&mut self, options: &RestartOptions, now: Instant) -> Verdict {
        while self
            .crashes
            .front()
            .is_some_and(|first| now.saturating_duration_since(*first) >= options.window)
        {
            self.crashes.pop_front();
        }
        if self.crashes.len() >= options.max as usize {
            return Verdict::GiveUp;
        }
        let doublings = self.crashes.len().min(16) as u32;
        self.crashes.push_back(now);
        let wait = options.backoff_min.saturating_mul(1 << doublings);
        Verdict::Restart(wait.min(options.backoff_max))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restart_delay_grows_and_old_crashes_expire() {
        let options = RestartOptions {
            max: 3,
            window: Duration::from_secs(10),
            backoff_min: Duration::from_millis(10),
            backoff_max: Duration::from_millis(30),
        };
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let restart = |millis| Verdict::Restart(Duration::from_millis(millis));
        let mut restarts = Restarts::default();
        assert_eq!(restarts.crashed(&options, at(0)), restart(10));
        assert_eq!(restarts.crashed(&options, at(1)), restart(20));
        assert_eq!(restarts.crashed(&options, at(2)), restart(30));
        assert_eq!(restarts.crashed(&options, at(3)), Verdict::GiveUp);
        assert_eq!(restarts.crashed(&options, at(11)), restart(20));
    }
}
