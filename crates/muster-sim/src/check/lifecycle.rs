//! The legal job state transitions, written from the documentation independently of the core.

use crate::history::JobState;
use crate::history::JobState::{Available, Blocked, Cancelled, Dead, Expired, Retrying, Running, Scheduled, Succeeded};

/// Returns whether a job may go directly from one state to another.
pub(super) fn legal(from: JobState, to: JobState) -> bool {
    match from {
        Scheduled => matches!(to, Blocked | Available | Cancelled),
        Blocked => matches!(to, Scheduled | Available | Expired | Cancelled),
        // A replaced job waits for the start time of the new call instead of its backoff.
        Retrying => matches!(to, Available | Scheduled | Cancelled),
        Available => matches!(to, Running | Expired | Cancelled),
        // A suspended job is blocked. I54 checks that no other running job becomes blocked.
        Running => matches!(
            to,
            Succeeded | Retrying | Dead | Available | Scheduled | Blocked | Cancelled
        ),
        Succeeded | Dead | Cancelled | Expired => false,
    }
}

/// Returns whether a job can reach `to` from `from` in one or more transitions.
pub(super) fn reachable(from: JobState, to: JobState) -> bool {
    const ALL: [JobState; 9] = [
        Scheduled, Blocked, Available, Running, Retrying, Succeeded, Dead, Cancelled, Expired,
    ];
    let mut seen = [false; ALL.len()];
    let mut open = vec![from];
    while let Some(state) = open.pop() {
        for (number, next) in ALL.iter().enumerate() {
            if legal(state, *next) && !std::mem::replace(&mut seen[number], true) {
                if *next == to {
                    return true;
                }
                open.push(*next);
            }
        }
    }
    false
}

/// Returns whether `state` is a legal initial state for a newly enqueued job.
pub(super) fn first(state: JobState) -> bool {
    matches!(state, Scheduled | Blocked | Available)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn final_states_are_reachable_and_never_left() {
        assert!(reachable(Scheduled, Dead) && reachable(Running, Running) && reachable(Retrying, Expired));
        assert!(reachable(Available, Blocked), "put off, and then behind another");
        assert!(!reachable(Dead, Running) && !reachable(Succeeded, Succeeded) && !reachable(Cancelled, Blocked));
    }
}
