//! I36: a worker session is never assigned more slots than it has offered, and receives no job after it has stopped
//! accepting work or closed. Checked at every job start in the log.

use std::collections::HashMap;

use crate::check::Findings;
use crate::facts::{Facts, Fast};
use crate::history::{Effect, Id};

#[derive(Default)]
struct Session {
    granted: u64,
    total: u64,
    quiet: bool,
}

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let mut sessions: HashMap<Id, Session, Fast> = HashMap::default();
    // The slot counts of jobs that use more than one slot.
    let mut multi_slot: HashMap<Id, u32, Fast> = HashMap::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            match effect {
                Effect::Accepted(accepted) if accepted.slots > 1 => {
                    multi_slot.insert(accepted.job, accepted.slots);
                }
                Effect::SessionOpened { session, .. } => {
                    sessions.entry(*session).or_default();
                }
                Effect::Credits { session, total } => {
                    if let Some(session) = sessions.get_mut(session) {
                        session.total = session.total.max(*total);
                    }
                }
                Effect::SessionQuiet { session } => {
                    if let Some(session) = sessions.get_mut(session) {
                        session.quiet = true;
                    }
                }
                Effect::SessionClosed { session } => {
                    sessions.remove(session);
                }
                // Older nodes do not record the session.
                Effect::Granted { job, session, .. } if *session != Id::default() => {
                    findings.count_checked(1);
                    let Some(known) = sessions.get_mut(session) else {
                        findings.add_violation([entry.line], || {
                            format!("job {job} is granted at index {index} to session {session}, which is not open")
                        });
                        continue;
                    };
                    known.granted += u64::from(multi_slot.get(job).copied().unwrap_or(1));
                    if known.quiet {
                        findings.add_violation([entry.line], || {
                            format!("job {job} is granted at index {index} to session {session}, which wants no more")
                        });
                    }
                    if known.granted > known.total {
                        let (granted, total) = (known.granted, known.total);
                        findings.add_violation([entry.line], || {
                            format!("with job {job} at index {index} session {session} got {granted} slots, and made room for {total}")
                        });
                    }
                }
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                // The session in the valid history has four credits, and three are already used.
                &|history| {
                    let grants = vec![granted(id(9), 20 << 24, 1), granted(id(10), 20 << 24 | 1, 1)];
                    history.push(applied(20, grants));
                },
                &|history| {
                    // A single job needs more slots than remain.
                    let Effect::Accepted(mut multi_slot) = accepted(id(9), 0) else {
                        return;
                    };
                    multi_slot.slots = 3;
                    history.push(applied(
                        20,
                        vec![Effect::Accepted(multi_slot), granted(id(9), 20 << 24, 1)],
                    ));
                },
                &|history| {
                    let session = SESSION;
                    history.push(applied(
                        20,
                        vec![Effect::SessionQuiet { session }, granted(id(9), 20 << 24, 1)],
                    ));
                },
                &|history| {
                    let session = SESSION;
                    history.push(applied(
                        20,
                        vec![Effect::SessionClosed { session }, granted(id(9), 20 << 24, 1)],
                    ));
                },
                &|history| {
                    // The session repeats its credit total without increasing it.
                    let (session, total) = (SESSION, 4);
                    let grants = vec![
                        Effect::Credits { session, total },
                        granted(id(9), 20 << 24, 1),
                        granted(id(10), 20 << 24 | 1, 1),
                    ];
                    history.push(applied(20, grants));
                },
            ],
        );
    }
}
