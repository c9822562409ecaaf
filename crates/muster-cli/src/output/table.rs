//! Formatting helpers for the CLI's tables and for its detail pages, which show one object with one field per line.

use std::collections::BTreeMap;

use muster_client::{JobDefaults, Stale};

use crate::input::defaults;
use crate::output::human;

/// The maximum length of an error message in a list, in characters.
pub(crate) const ERROR_CHARS: usize = 60;
/// Formats key-value pairs, such as `gpu=a100, zone=1`.
pub(crate) fn pairs(pairs: &BTreeMap<String, String>) -> String {
    let pairs = pairs.iter().map(|(key, value)| format!("{key}={value}"));
    pairs.collect::<Vec<_>>().join(", ")
}

/// Formats one field of a detail page as a name and a value. Continuation lines are indented, so that they cannot be
/// mistaken for other fields.
pub(crate) fn fact(name: &str, value: impl std::fmt::Display) -> String {
    format!("{name:<14}{value}").replace('\n', "\n              ")
}

/// Joins the non-empty remarks for a table's `NOTE` column with semicolons.
pub(crate) fn notes(notes: impl IntoIterator<Item = String>) -> String {
    let notes = notes.into_iter().filter(|note| !note.is_empty());
    notes.collect::<Vec<_>>().join("; ")
}

/// Formats the job defaults of a queue or kind, shortened for a list.
pub(crate) fn defaults(defaults: &JobDefaults) -> String {
    human::shorten(&defaults::text(defaults), ERROR_CHARS)
}

/// Formats the detail page of a queue or kind, with one field per line: the columns of its list row except the notes,
/// followed by `more`.
pub(crate) fn settings(
    head: &[&str],
    row: Vec<String>,
    more: impl IntoIterator<Item = (&'static str, String)>,
) -> String {
    let columns = head[..head.len() - 1].iter().map(|name| name.to_lowercase());
    let more = more.into_iter().map(|(name, value)| (name.to_owned(), value));
    let lines = columns.zip(row).chain(more).filter(|(_, value)| !value.is_empty());
    let lines = lines.map(|(name, value)| fact(&name, value));
    lines.collect::<Vec<_>>().join("\n")
}

/// Describes how out of date the result of a stale read may be: the node that served it, its maximum age and its log
/// index.
pub(crate) fn stale<T>(stale: &Stale<T>) -> String {
    let age = stale.age.map_or_else(
        || "of unknown age".to_owned(),
        |age| format!("at most {} old", human::duration(age)),
    );
    let index = human::count(stale.applied_index);
    format!("stale read from node {}, {age}, at log index {index}", stale.node_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_page_replaces_notes_and_omits_empty_fields() {
        let row = ["mail", "open", "in short"].map(str::to_owned).to_vec();
        let more = [("note", String::new()), ("defaults", "slots 2".to_owned())];
        let page = settings(&["QUEUE", "STATE", "NOTE"], row, more);
        assert_eq!(page, "queue         mail\nstate         open\ndefaults      slots 2");
    }
}
