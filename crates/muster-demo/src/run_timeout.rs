//! Decides when the demo gives up: after a period without progress, or at its time limit.

use std::time::{Duration, Instant};

use crate::record::Record;

/// The demo gives up after this long without progress.
const STALL_TIMEOUT: Duration = Duration::from_mins(1);

/// Tracks how much time the demo has left.
#[derive(Clone)]
pub struct RunTimeout {
    record: Record,
    end: Option<Instant>,
}

impl RunTimeout {
    /// Creates the timeout. `end` is a deadline that applies even while jobs make progress.
    pub fn new(record: Record, end: Option<Instant>) -> Self {
        Self { record, end }
    }

    /// Returns the time until the demo gives up if no job makes further progress. The periodic probe jobs (pulses)
    /// never stop, so they count as progress only if `with_pulses` is set, by a caller that waits for one.
    pub fn time_left(&self, with_pulses: bool) -> Duration {
        let still = STALL_TIMEOUT.saturating_sub(self.record.time_since_progress(with_pulses));
        match self.end {
            Some(end) => still.min(end.saturating_duration_since(Instant::now())),
            None => still,
        }
    }

    /// Describes why the run timed out.
    pub fn expiry_reason(&self) -> String {
        if self.end.is_some_and(|end| end <= Instant::now()) {
            "the --max-time limit was reached".to_owned()
        } else {
            format!("no progress for {} s", STALL_TIMEOUT.as_secs())
        }
    }
}

#[cfg(test)]
mod tests {
    use muster_client::JobId;

    use super::*;
    use crate::tenants::{DOCS, PULSES};

    #[test]
    fn run_continues_while_jobs_make_progress() {
        let begun = Instant::now()
            .checked_sub(STALL_TIMEOUT + Duration::from_secs(5))
            .unwrap();
        let record = Record::new(begun);
        let run_timeout = RunTimeout::new(record.clone(), None);
        assert!(run_timeout.time_left(true).is_zero());
        record.acknowledged(JobId::new(), PULSES);
        assert!(run_timeout.time_left(false).is_zero() && !run_timeout.time_left(true).is_zero());
        record.acknowledged(JobId::new(), DOCS);
        assert!(run_timeout.time_left(false) > STALL_TIMEOUT / 2);
        assert!(RunTimeout::new(record, Some(begun)).time_left(true).is_zero());
    }

    #[test]
    fn no_time_limit_by_default() {
        let args: crate::args::Args = clap::Parser::parse_from(["muster-demo"]);
        assert_eq!(args.max_time, None);
    }
}
