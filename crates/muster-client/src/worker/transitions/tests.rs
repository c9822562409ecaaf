use std::collections::BTreeSet;
use std::fmt::Debug;

use serde_json::Value;

const TABLE: &str = include_str!("../../../../../sdks/conformance/worker-transitions.json");

/// Removes the differences between the spellings of JSON and `Debug`.
fn normalise(row: &str) -> String {
    row.replace(['_', '"', ' '], "").to_lowercase()
}

fn check<S: Copy + Debug, E: Copy + Debug, F: Debug>(
    keys: &[&str],
    states: &[S],
    events: &[E],
    handle: fn(S, E) -> (S, F),
) {
    let table: Value = serde_json::from_str(TABLE).unwrap();
    let mut expected: BTreeSet<_> = keys
        .iter()
        .flat_map(|key| table[*key].as_array().unwrap())
        .map(|row| {
            normalise(&format!(
                "{},{},{},{}",
                row["state"], row["event"], row["next"], row["effects"]
            ))
        })
        .collect();
    for &state in states {
        for &event in events {
            let (next, effects) = handle(state, event);
            let row = format!("{state:?},{event:?},{next:?},{effects:?}");
            assert!(expected.remove(&normalise(&row)), "not in the table: {row}");
        }
    }
    assert!(expected.is_empty(), "not implemented: {expected:?}");
}

#[test]
fn attempts_follow_the_shared_table() {
    use super::attempt::Event::{Acknowledge, Confirm, Finish, GiveUp, Lose, Start, Stop};
    use super::attempt::State::{self, Abandoned, Abandoning, Confirming, Done, Reporting, Running, Waiting};

    let states = [Waiting, Confirming, Running, Reporting, Abandoning, Abandoned, Done];
    let events = [Confirm, Start, Stop, Finish, GiveUp, Lose, Acknowledge];
    check(&["attempt"], &states, &events, State::handle);
}

#[test]
fn sessions_follow_the_shared_table() {
    use super::session::Event::{Bye, Disconnect, Expire, Interrupt, Retire, Supersede, Welcome};
    use super::session::State::{self, Active, Closed, Closing, Disconnected, Opening, Retiring};

    let states = [Opening, Active, Retiring, Closing, Disconnected, Closed];
    let events = [Welcome, Retire, Bye, Disconnect, Expire, Interrupt, Supersede];
    check(&["session", "session_resumption"], &states, &events, State::handle);
}
