//! Targets for the fuzzer: command-line values, schedule files and workflow files.

use crate::commands::{schedules, workflows};
use crate::input::options_file::Source;
use crate::input::parse;

/// A fuzz target: its name, and a function that must not panic on any input.
pub type Target = (&'static str, fn(&[u8]));

/// All fuzz targets of this crate.
pub const TARGETS: &[Target] = &[
    ("cli-values", values),
    ("cli-schedules", schedule_file),
    ("cli-workflow", workflow_file),
];

fn schedule_file(bytes: &[u8]) {
    if let Ok(text) = &muster_text::file::decode(bytes) {
        let error = schedules::file::read(Source { text, dir: None }).err();
        assert!(error.is_none_or(|error| !error.is_empty()));
    }
}

fn workflow_file(bytes: &[u8]) {
    if let Ok(text) = &muster_text::file::decode(bytes) {
        let error = workflows::read(Source { text, dir: None }).err();
        assert!(error.is_none_or(|error| !error.is_empty()));
    }
}

/// Fuzzes the parsers of command-line values, such as durations, rates and sizes. The first byte selects the parser.
fn values(bytes: &[u8]) {
    let Some((choice, rest)) = bytes.split_first() else {
        return;
    };
    let Ok(text) = std::str::from_utf8(rest) else { return };
    let error_message = match choice % 5 {
        0 => parse::duration(text).err(),
        1 => parse::instant(text).err(),
        2 => parse::rate(text).err(),
        3 => parse::limit_key(text).err(),
        _ => parse::size(text).err(),
    };
    // Every parse error must include an example of a valid value.
    assert!(error_message.is_none_or(|message| message.contains("like") || message.contains("such as")));
}

#[cfg(test)]
mod tests {
    use super::*;

    include!("../../../tests/fuzz/replay.rs");

    fn seeds() -> Vec<(&'static str, Vec<u8>)> {
        let texts = [
            "\x001m30s",
            "\x002d",
            "\x012026-01-31T08:00:00Z",
            "\x02100/s",
            "\x025/10s",
            "\x033*stripe:acct_7",
            "\x048MiB",
        ];
        let mut seeds = texts.map(|text| ("cli-values", text.as_bytes().to_vec())).to_vec();
        let options = [
            "payload = { a = [1, 2026-12-25] }\ntag = ['a']\nrequire = { gpu = 1 }\nbackoff = 'linear:2s:1m'"
                .to_owned(),
            "wait = false\ndelay = '--é <x>'".to_owned(),
            format!("payload = {}{}", "[".repeat(2_000), "]".repeat(2_000)),
            format!("payload = {}1{}", "{a=".repeat(1_000), "}".repeat(1_000)),
            format!("payload{} = 1", ".a".repeat(2_000)),
        ];
        for options in options {
            let schedule = "[calendar]\nc = [2026-12-25]\n[schedule.a]\ncron = '0 2 * * *'\nexcept = 'c'";
            let workflow = "name = 'w'\n[job.b]\nkind = 'k'\n[job.a]\nafter = ['b:ended']";
            seeds.push(("cli-schedules", format!("{schedule}\nkind = 'k'\n{options}").into()));
            seeds.push(("cli-workflow", format!("{workflow}\nkind = 'k'\n{options}").into()));
        }
        seeds
    }
}
