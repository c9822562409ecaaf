//! Applies a JSON merge patch (RFC 7396) to a payload. Values are copied verbatim, so numbers keep their precision.

use std::collections::{HashMap, HashSet};

use serde_json::value::RawValue;

use crate::json_fields::{Fields, fields_up_to};

/// The maximum nesting depth of the objects in a JSON merge patch.
const DEPTH_MAX: usize = 32;

/// Applies the patch `changes` to `json`. Returns `None` if either is invalid JSON, or if the patch is nested too
/// deeply.
pub(crate) fn merged(json: &[u8], changes: &[u8]) -> Option<Vec<u8>> {
    let json: &RawValue = serde_json::from_slice(json).ok()?;
    let changes: &RawValue = serde_json::from_slice(changes).ok()?;
    let mut text = String::with_capacity(json.get().len() + changes.get().len());
    merge(Some(json), changes, DEPTH_MAX, &mut text)?;
    Some(text.into_bytes())
}

fn fields(json: &RawValue) -> Option<Fields<'_>> {
    fields_up_to(json, usize::MAX)
}

/// Applies the JSON merge patch `changes` to `json`, and appends the result to `text`. Returns `None` if the patch is
/// nested deeper than `depth`.
fn merge(json: Option<&RawValue>, changes: &RawValue, depth: usize, text: &mut String) -> Option<()> {
    let Some(changes) = fields(changes) else {
        text.push_str(changes.get());
        return Some(());
    };
    let depth = depth.checked_sub(1)?;
    let own = json.and_then(fields).unwrap_or_default();
    // Each key is written once, at its first position and with its last value. Both documents can have 100,000 keys.
    let values: HashMap<&str, &RawValue> = own.iter().map(|(name, value)| (&**name, *value)).collect();
    let changed: HashMap<&str, &RawValue> = changes.iter().map(|(name, value)| (&**name, *value)).collect();
    let mut written = HashSet::new();
    let names = own.iter().chain(&changes).map(|(name, _)| &**name);
    text.push('{');
    let mut comma = "";
    for name in names.filter(|name| written.insert(*name)) {
        let (value, change) = (values.get(name).copied(), changed.get(name));
        if change.is_some_and(|change| change.get() == "null") {
            continue;
        }
        text.push_str(comma);
        comma = ",";
        text.push_str(&serde_json::to_string(name).ok()?);
        text.push(':');
        match change {
            Some(change) => merge(value, change, depth, text)?,
            None => text.push_str(value?.get()),
        }
    }
    text.push('}');
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merge_patch_replaces_adds_and_removes_fields() {
        for (json, changes, expected) in [
            (r#"{"a":"b"}"#, r#"{"a":"c"}"#, r#"{"a":"c"}"#),
            (
                r#"{"a": "b", "n": 1.10}"#,
                r#"{"b":"c"}"#,
                r#"{"a":"b","n":1.10,"b":"c"}"#,
            ),
            (r#"{"a":"b","b":"c"}"#, r#"{"a":null}"#, r#"{"b":"c"}"#),
            (r#"{"a":["b"]}"#, r#"{"a":"c"}"#, r#"{"a":"c"}"#),
            (
                r#"{"a":{"b":"c","x":1}}"#,
                r#"{"a":{"b":"d","c":null}}"#,
                r#"{"a":{"b":"d","x":1}}"#,
            ),
            ("[1]", r#"{"a":{"bb":{"ccc":null}}}"#, r#"{"a":{"bb":{}}}"#),
            (r#"{"a":1}"#, "[2]", "[2]"),
        ] {
            let merged = merged(json.as_bytes(), changes.as_bytes()).unwrap();
            assert_eq!(String::from_utf8(merged).unwrap(), expected, "{json} {changes}");
        }
        let deep = format!("{}1{}", r#"{"a":"#.repeat(40), "}".repeat(40));
        for (json, changes) in [("{", "{}"), ("{}", "nothing"), ("{}", &deep)] {
            assert_eq!(merged(json.as_bytes(), changes.as_bytes()), None, "{json} {changes}");
        }
    }
}
