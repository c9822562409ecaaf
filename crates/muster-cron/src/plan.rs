//! Computes which scheduled times (ticks) of a due schedule run and which were missed, for the leader to propose.

use muster_core::{Advance, CatchUp, DueSchedule, LATE, NEVER, Timestamp};

use crate::times::Times;

/// The maximum number of a schedule's ticks (scheduled times) that can be due but not yet late, that is, within
/// [`LATE`] at one tick per second. One more is added to detect whether earlier ticks exist.
const ON_TIME_TICKS_MAX: usize = (LATE / 1_000) as usize + 2;

/// Determines which of a schedule's ticks (scheduled times) must run at the wall-clock time `now`, which were missed,
/// and when the next one is due.
pub fn advance(due: &DueSchedule, now: Timestamp) -> Advance {
    let row = &due.row;
    let mut found = Advance {
        schedule: row.id,
        revision: row.revision,
        done: due.done,
        missed: None,
        run: Vec::new(),
        next: due.next,
    };
    if row.paused.is_some() {
        return found;
    }
    let Ok(times) = Times::of(&row.spec, due.except.clone()) else {
        // The schedule uses a time zone that only newer versions know. A node with such a version may soon become the
        // leader.
        found.next = 0;
        return found;
    };
    let first = match due.next {
        0 => times.after(due.done).unwrap_or(NEVER),
        known => known,
    };
    found.next = first;
    if first == NEVER || row.due(first) > now {
        return found;
    }
    let catch_up = match row.spec.catch_up {
        CatchUp::None => 0,
        CatchUp::Last { .. } => 1,
        CatchUp::All { max } => max as usize,
    };
    let most = ON_TIME_TICKS_MAX + catch_up + (row.spec.jitter / 1_000) as usize;
    let mut due_ticks: Vec<Timestamp> = times.latest(due.done, now, most).into();
    // The stored next tick was computed with the cluster's active zone rules, so it applies even if this version has
    // older rules.
    if due_ticks.len() < most && due_ticks.first().is_none_or(|earliest| *earliest > first) {
        due_ticks.insert(0, first);
    }
    // Ticks run in order, so a tick that jitter delays also delays the later ticks.
    if let Some(first) = due_ticks.iter().position(|instant| row.due(*instant) > now) {
        due_ticks.truncate(first);
    }
    let last = due_ticks.last().copied().unwrap_or(first);
    // Only the leading ticks can be late, so a tick does not become late by waiting behind a delayed one.
    let is_late = |instant: &&Timestamp| row.due(**instant).saturating_add(LATE) < now;
    let late = due_ticks.iter().take_while(is_late).count();
    let runs_late = match row.spec.catch_up {
        CatchUp::None => 0,
        CatchUp::Last { within } => {
            let recent = late > 0 && row.due(due_ticks[late - 1]).saturating_add(within) >= now;
            usize::from(late == due_ticks.len() && recent)
        }
        CatchUp::All { max } => late.min(max as usize),
    };
    let run = due_ticks.split_off(late - runs_late);
    found.missed = due_ticks.last().map(|last| (first, *last));
    found.run = run;
    found.next = times.after(last).unwrap_or(NEVER);
    found
}
