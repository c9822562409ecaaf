//! TOML tables whose keys are the options of a command, as in schedule and workflow files.
//!
//! A table is parsed with the command's own definition, so a file can express everything that the command line can. Every key is
//! either applied or rejected with its line number.

use std::collections::BTreeMap;
use std::path::Path;

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, ArgAction, Args, Command};
use serde_json::json;
use toml::{Spanned, Value};

use crate::failure::first_paragraph;

/// The name of a table or key, with its position in the file.
pub(crate) type Key = Spanned<String>;
/// The keys and values of the TOML table that defines one schedule or workflow job.
pub(crate) type Options = BTreeMap<Key, Value>;

/// Option names that other job systems use, each with the equivalent key in a schedule or workflow file, for
/// suggestions in errors.
const SYNONYMS: [(&str, &str); 9] = [
    ("timezone", "zone"),
    ("time_zone", "zone"),
    ("tz", "zone"),
    ("interval", "every"),
    ("schedule", "cron"),
    ("args", "payload"),
    ("retries", "max_attempts"),
    ("timeout", "attempt_timeout"),
    ("task", "kind"),
];

/// The keys that reject `false`. It would suggest that the setting is off, although a built-in, kind or queue default
/// applies when the key is absent.
const KEYS_WITH_DEFAULTS: [&str; 13] = [
    "attempt_timeout",
    "backoff",
    "catch_up",
    "cost",
    "deadline",
    "expires_in",
    "heartbeat_timeout",
    "max_attempts",
    "max_crashes",
    "on_conflict",
    "ordering",
    "slots",
    "unique_until",
];

/// The text and directory of a schedule or workflow file that is being parsed.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub(crate) text: &'a str,
    /// The directory that `@FILE` payloads are relative to. `None` rejects such payloads.
    pub(crate) dir: Option<&'a Path>,
}

impl Source<'_> {
    /// Prefixes an error message with the number of the line on which `key` appears in the file.
    pub(crate) fn error(self, key: &Key, message: impl std::fmt::Display) -> String {
        let line = self
            .text
            .bytes()
            .take(key.span().start)
            .filter(|byte| *byte == b'\n')
            .count()
            + 1;
        format!("line {line}: {message}")
    }

    /// Parses the keys of the TOML table `name` as if they were the command-line options of `A`. `noun` is what the
    /// table defines, such as `schedule`, for error messages.
    pub(crate) fn parse<A: Args>(self, noun: &str, name: &Key, options: &Options) -> Result<A, String> {
        let error = |key: &Key, message: String| self.error(key, format!("{noun} {name}: {message}"));
        let command = Command::new("file").no_binary_name(true).disable_help_flag(true);
        let command = crate::reject_empty_values(A::augment_args(command));
        let (mut words, mut positional) = (Vec::new(), vec!["--".to_owned()]);
        for (key, value) in options {
            let wanted = key.get_ref().replace('-', "_");
            let arg = command.get_arguments().find(|arg| key_of(arg) == wanted);
            let arg = arg.ok_or_else(|| error(key, unknown(&wanted, &command)))?;
            let given = self
                .words(arg, value)
                .map_err(|why| error(key, format!("`{key}` {why}")))?;
            if arg.is_positional() {
                &mut positional
            } else {
                &mut words
            }
            .extend(given);
        }
        let matches = command.try_get_matches_from(words.into_iter().chain(positional));
        matches
            .and_then(|matches| A::from_arg_matches(&matches))
            .map_err(|rejected| {
                let arg = rejected
                    .get(ContextKind::InvalidArg)
                    .map(|arg| in_file_terms(&arg.to_string()));
                let key = options
                    .keys()
                    .find(|key| arg == Some(format!("`{}`", key.get_ref().replace('-', "_"))));
                let message = match (rejected.kind(), &arg) {
                    (ErrorKind::MissingRequiredArgument, Some(missing)) => format!("{missing} is missing"),
                    _ => in_file_terms(&first_paragraph(&rejected.to_string())),
                };
                error(key.unwrap_or(name), message)
            })
    }

    /// Converts the value of one TOML key to the equivalent command-line arguments. The error completes a sentence that
    /// starts with the key.
    fn words(self, arg: &Arg, value: &Value) -> Result<Vec<String>, String> {
        let option = arg.get_long().map(|long| format!("--{long}"));
        let takes = |name: &str| arg.get_value_names().is_some_and(|names| names[0] == name);
        let values = match (arg.get_action(), value) {
            (ArgAction::SetTrue, Value::Boolean(set)) => return Ok(option.filter(|_| *set).into_iter().collect()),
            (ArgAction::SetTrue, _) => return Err("must be true or false".to_owned()),
            _ if key_of(arg).ends_with("payload") => vec![self.payload(value)?],
            (_, Value::Boolean(set)) if takes("BOOL") => vec![set.to_string()],
            (_, Value::Boolean(false)) if false_means_absent(arg) => Vec::new(),
            (ArgAction::Append, Value::Array(items)) => items.iter().map(scalar).collect::<Result<_, _>>()?,
            (ArgAction::Append, Value::Table(pairs)) if takes("KEY=VALUE") => {
                let pair = |(key, value): (&String, &Value)| format!("{key}={}", text(value));
                pairs.iter().map(pair).collect()
            }
            _ => vec![scalar(value)?],
        };
        let prefix = option.map_or_default(|option| option + "=");
        Ok(values.iter().map(|value| format!("{prefix}{value}")).collect())
    }

    fn payload(self, value: &Value) -> Result<String, String> {
        let given = text(value);
        match (given.strip_prefix('@'), self.dir) {
            // Release 0.2 resolved the path against the working directory, which remains the fallback.
            (Some(file), Some(dir)) if !dir.join(file).exists() && Path::new(file).exists() => Ok(given),
            (Some(file), Some(dir)) => Ok(format!("@{}", dir.join(file).display())),
            (Some(_), None) => Err("cannot name a file here".to_owned()),
            (None, _) if given == "-" && self.dir.is_none() => {
                Err("cannot be read from standard input here".to_owned())
            }
            (None, _) => Ok(given),
        }
    }
}

/// Formats a TOML string, number or date as it would be typed on the command line. Fails for other types.
pub(crate) fn scalar(value: &Value) -> Result<String, String> {
    match value {
        Value::Boolean(_) | Value::Array(_) | Value::Table(_) => Err(format!(
            "must be a string, number or date, but has the type {}",
            value.type_str()
        )),
        _ => Ok(text(value)),
    }
}

/// Rewrites the command-line options in an error message as the keys of a TOML file: `'--max-attempts <N>'` becomes
/// `max_attempts`.
pub(crate) fn in_file_terms(message: &str) -> String {
    let mut words: Vec<String> = Vec::new();
    let mut follows_option = false;
    for word in message.split(' ') {
        let bare = word.trim_start_matches('\'');
        let name = bare.strip_prefix("--").or_else(|| bare.strip_prefix('<'));
        let is_punctuation = |char: char| matches!(char, '\'' | '>' | ':' | ',' | ';');
        let stem = name.map(|name| name.trim_end_matches(is_punctuation));
        let end = word[word.trim_end_matches(is_punctuation).len()..].replace(['\'', '>'], "");
        match (stem, words.last_mut()) {
            (Some(_), Some(option)) if follows_option && bare.starts_with('<') => option.push_str(&end),
            (Some(stem), _) => words.push(format!("`{}`{end}", stem.to_ascii_lowercase().replace('-', "_"))),
            (None, _) => words.push(word.to_owned()),
        }
        follows_option = bare.starts_with("--");
    }
    words.join(" ")
}

fn false_means_absent(arg: &Arg) -> bool {
    !arg.is_positional() && !KEYS_WITH_DEFAULTS.contains(&key_of(arg).as_str())
}

fn key_of(arg: &Arg) -> String {
    arg.get_long().unwrap_or(arg.get_id().as_str()).replace('-', "_")
}

fn unknown(key: &str, command: &Command) -> String {
    let known: Vec<String> = command.get_arguments().map(key_of).collect();
    let synonym = SYNONYMS.iter().find(|(other, _)| *other == key).map(|(_, own)| *own);
    let by_distance = known.iter().map(|own| (strsim::damerau_levenshtein(own, key), own));
    let closest = by_distance
        .filter(|(distance, _)| *distance <= 2)
        .min()
        .map(|(_, own)| own);
    match known.iter().find(|own| Some(own.as_str()) == synonym).or(closest) {
        Some(own) => format!("unknown key `{key}`; did you mean `{own}`?"),
        None if matches!(key, "enabled" | "disabled" | "paused") && known.iter().any(|own| own == "cron") => {
            format!("unknown key `{key}`; to stop a schedule temporarily, use `muster schedule pause`")
        }
        None => format!("unknown key `{key}`; the keys are {}", known.join(", ")),
    }
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Datetime(date) => date.to_string(),
        other => as_json(other),
    }
}

/// Converts a TOML value to JSON text. Serde would turn a date into an object, and `nan` and `inf` into null. This
/// function leaves those two unchanged, so that they are later rejected as invalid JSON. The TOML parser limits the
/// recursion depth.
fn as_json(value: &Value) -> String {
    match value {
        Value::String(_) | Value::Datetime(_) => json!(text(value)).to_string(),
        Value::Array(values) => format!("[{}]", values.iter().map(as_json).collect::<Vec<_>>().join(",")),
        Value::Table(table) => {
            let fields = table
                .iter()
                .map(|(key, value)| format!("{}:{}", json!(key), as_json(value)));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
        }
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::jobs::enqueue::EnqueueArgs;

    fn parse(text: &str, dir: Option<&Path>) -> Result<EnqueueArgs, String> {
        let name = Spanned::new(0..0, "a".to_owned());
        Source { text, dir }.parse("job", &name, &toml::from_str(text).unwrap())
    }

    #[test]
    fn payload_keeps_values_and_file_path_is_relative_to_source() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("p.json"), "[1]").unwrap();
        for (given, expected) in [
            (
                "{ day = 2026-12-25, of = [1, 0.5, true, 'a\"b'] }",
                r#"{"day":"2026-12-25","of":[1,0.5,true,"a\"b"]}"#,
            ),
            ("false", "false"),
            ("'@p.json'", &format!("@{}/p.json", dir.path().display())),
        ] {
            let args = parse(&format!("kind = 'k'\npayload = {given}"), Some(dir.path())).unwrap();
            assert!(
                format!("{args:?}").contains(&format!(" payload: Some({expected:?})")),
                "{args:?}"
            );
        }
    }

    #[test]
    fn every_key_is_applied_or_rejected_with_its_line() {
        let args = parse(
            "kind = '--k'\nwait = false\nrequire = { gpu = 'a100' }\ntag = 'eu'",
            None,
        )
        .unwrap();
        assert!(
            format!("{args:?}").contains(r#"require: [("gpu", "a100")]"#),
            "{args:?}"
        );
        for (line, expected) in [
            ("enabled = false", "unknown key `enabled`"),
            ("tags = []", "did you mean `tag`?"),
            ("timeout = '1s'", "did you mean `attempt_timeout`?"),
            ("help = true", "unknown key `help`"),
            ("backoff = false", "`backoff` must be a string, number or date"),
            ("expires_in = false", "`expires_in` must be a string, number or date"),
            ("delay = true", "`delay` must be a string, number or date"),
            ("queue = []", "`queue` must be a string, number or date"),
            ("wait = 'no'", "`wait` must be true or false"),
            ("expires-in = 5", "invalid value '5' for `expires_in`: "),
        ] {
            let error = parse(&format!("kind = 'k'\n{line}"), None).unwrap_err();
            assert!(
                error.starts_with("line 2: job a: ") && error.contains(expected),
                "{line}: {error}"
            );
        }
        assert_eq!(
            parse("queue = 'q'", None).unwrap_err(),
            "line 1: job a: `kind` is missing"
        );
    }
}
