//! Divides the lifetime of a finished job into waits, attempts and backoffs.

use muster_core::{AttemptEnd, JobRow, JobState, Name, Timestamp};

/// A part of a job's lifetime, such as a wait or an attempt, that becomes one trace span. The times are on the state
/// machine's clock.
#[derive(Debug)]
pub(super) struct Period {
    pub from: Timestamp,
    pub until: Timestamp,
    pub activity: Activity,
}

#[derive(Debug)]
pub(super) enum Activity {
    /// The job was waiting to start, for a reason such as `scheduled`, `dependencies` or `queued`.
    Wait(&'static str),
    /// The job was delayed after an attempt with this outcome.
    Backoff(AttemptEnd),
    Attempt {
        number: u32,
        worker: Name,
        build: Option<Name>,
        end: AttemptEnd,
        error_class: Name,
    },
    /// This many attempts ran, but the job's history does not retain them.
    Omitted(u32),
}

/// Divides a finished job's lifetime, from its acceptance to its end, into waits, attempts and backoffs in
/// chronological order.
pub(super) fn periods(row: &JobRow) -> Vec<Period> {
    let attempts = attempts(row);
    let count = attempts.len();
    let mut timeline = Timeline {
        row,
        now: row.enqueued_at,
        previous: None,
        periods: Vec::with_capacity(2 * count + 2),
    };
    for (position, attempt) in attempts.into_iter().enumerate() {
        if position > 0 && may_follow_omitted(row, position) {
            timeline.extend_to(attempt.from, Activity::Omitted(row.past.left_out));
        } else {
            // The row records only the last time at which the job became available.
            let is_known = position + 1 == count && row.available_at <= attempt.from;
            timeline.wait_until(attempt.from, is_known.then_some(row.available_at));
        }
        if let Activity::Attempt { end, .. } = attempt.activity {
            timeline.previous = Some(end);
        }
        timeline.now = attempt.until;
        timeline.periods.push(attempt);
    }
    if timeline.now < row.ended_at {
        timeline.wait_until(row.ended_at, Some(row.available_at));
    }
    timeline.periods
}

/// Returns whether attempts that the history does not retain may have run directly before the one at `position`.
fn may_follow_omitted(row: &JobRow, position: usize) -> bool {
    match row.past.left_out {
        0 => false,
        _ if row.suspensions == 0 => position == 1,
        // Suspensions are dropped from anywhere. After a retained one they extend its wait, and after a failure they
        // restart the numbering.
        _ => {
            let (before, attempt) = (&row.past.kept[position - 1], &row.past.kept[position]);
            before.end != AttemptEnd::Suspended && attempt.number != before.number + u32::from(before.end.is_failure())
        }
    }
}

fn attempts(row: &JobRow) -> Vec<Period> {
    if row.past.is_empty() && row.state == JobState::Succeeded {
        let activity = Activity::Attempt {
            number: row.attempts,
            worker: row.sole_worker.clone().unwrap_or_default().0,
            build: row.sole_build.clone(),
            end: AttemptEnd::Succeeded,
            error_class: Name::default(),
        };
        return vec![Period {
            from: row.started_at,
            until: row.ended_at,
            activity,
        }];
    }
    let recorded = row.past.iter().map(|(attempt, error)| Period {
        from: attempt.started_at,
        until: attempt.ended_at,
        activity: Activity::Attempt {
            number: attempt.number,
            worker: attempt.worker.clone(),
            build: attempt.build.clone(),
            end: attempt.end,
            error_class: error.class.clone(),
        },
    });
    recorded.collect()
}

/// Returns the reason why a job could not start when it was enqueued (an event, its dependencies or a delay), and until
/// when. An event or the last dependency sets `available_at` when it releases the job.
fn initial_hold(row: &JobRow) -> (&'static str, Timestamp) {
    let spec = &row.spec;
    match spec.wait() {
        Some(wait) if wait.event.is_none() && row.started_at == 0 => ("event", row.ended_at),
        Some(_) => ("event", spec.available_at),
        None if spec.member().is_some() => ("dependencies", spec.available_at),
        None => ("scheduled", spec.available_at),
    }
}

struct Timeline<'a> {
    row: &'a JobRow,
    now: Timestamp,
    previous: Option<AttemptEnd>,
    periods: Vec<Period>,
}

impl Timeline<'_> {
    /// Adds the backoff and waiting periods from the end of the timeline to `until`. `available` is the time at which
    /// the job became available, if it is known.
    fn wait_until(&mut self, until: Timestamp, available: Option<Timestamp>) {
        if let Some(end) = self.previous {
            let activity = match end {
                AttemptEnd::Suspended => Activity::Wait("steps"),
                _ => Activity::Backoff(end),
            };
            self.extend_to(available.unwrap_or(until).min(until), activity);
        } else {
            let (reason, released) = initial_hold(self.row);
            self.extend_to(released.min(until), Activity::Wait(reason));
            // The time at which a job becomes the first of its ordering key is not recorded.
            if self.row.spec.ordering.is_some() {
                self.extend_to(until, Activity::Wait("ordered"));
            }
        }
        self.extend_to(until, Activity::Wait("queued"));
    }

    /// Appends a period of `activity` from the end of the job's timeline to `until`, unless it would be empty.
    fn extend_to(&mut self, until: Timestamp, activity: Activity) {
        if until > self.now {
            let from = std::mem::replace(&mut self.now, until);
            self.periods.push(Period { from, until, activity });
        }
    }
}
