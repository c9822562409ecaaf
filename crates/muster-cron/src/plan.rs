//! Builds the leader's proposal for a schedule that is due.

use muster_core::{Advance, CatchUp, DueSchedule, LATE, NEVER, Timestamp};

use crate::times::Times;

/// Instants of [`LATE`] at one a second, and one more by which it is known that there are earlier ones.
const IN_TIME: usize = (LATE / 1_000) as usize + 2;

/// Which instants of a schedule are to run at this time of day, and the next one.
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
        // It has a zone that only newer programs know: one of them may lead soon.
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
    let most = IN_TIME + catch_up + (row.spec.jitter / 1_000) as usize;
    let mut come: Vec<Timestamp> = times.latest(due.done, now, most).into();
    // What was worked out by the zone rules in force counts, also if this program has older ones.
    if come.len() < most && come.first().is_none_or(|earliest| *earliest > first) {
        come.insert(0, first);
    }
    // In their order: one that jitter puts off holds up those behind it.
    if let Some(first) = come.iter().position(|instant| row.due(*instant) > now) {
        come.truncate(first);
    }
    let last = come.last().copied().unwrap_or(first);
    // One that was held up is not late by that.
    let is_late = |instant: &&Timestamp| row.due(**instant).saturating_add(LATE) < now;
    let late = come.iter().take_while(is_late).count();
    let runs_late = match row.spec.catch_up {
        CatchUp::None => 0,
        CatchUp::Last { within } => {
            let recent = late > 0 && row.due(come[late - 1]).saturating_add(within) >= now;
            usize::from(late == come.len() && recent)
        }
        CatchUp::All { max } => late.min(max as usize),
    };
    let run = come.split_off(late - runs_late);
    found.missed = come.last().map(|last| (first, *last));
    found.run = run;
    found.next = times.after(last).unwrap_or(NEVER);
    found
}
