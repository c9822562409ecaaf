//! Fuzz target for cron patterns.

#![allow(clippy::expect_used, reason = "the fuzzer detects panics")]

use jiff::civil::date;

use crate::pattern::{describe, parse};

/// A fuzz target: its name, and a function that must not panic on any input.
pub type Target = (&'static str, fn(&[u8]));

/// The fuzz targets of this crate.
pub const TARGETS: &[Target] = &[("cron-pattern", pattern)];

/// Fuzz target that checks that a valid cron pattern has a description in words, and that its next match is later than
/// the time searched from.
fn pattern(bytes: &[u8]) {
    let Ok(cron) = parse(&String::from_utf8_lossy(bytes)) else {
        return;
    };
    describe(&String::from_utf8_lossy(bytes)).expect("a valid pattern has a description");
    let from = date(2027, 2, 27).at(23, 59, 59, 0);
    if let Ok(next) = cron.find_next_occurrence(&from, false) {
        assert!(next > from);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    include!("../../../tests/fuzz/replay.rs");

    fn seeds() -> Vec<(&'static str, Vec<u8>)> {
        let long = format!("{}0 * * * *", "59-0/1,".repeat(200));
        let nested = format!("H{} * * * *", "(".repeat(1_000));
        let patterns = [
            "0 2 * * MON-FRI",
            "5/15 22-2 L,15W NOV-FEB +FRI#2",
            "0 0/5 * ? * 5L *",
            "@hourly",
            "@every 5m",
            "0 0 31 2 *",
            "CRON_TZ=UTC * * * * *",
            "1/18446744073709551615 ß * é SUNDAY-7",
            &long,
            &nested,
        ];
        patterns.map(|text| ("cron-pattern", text.as_bytes().to_vec())).to_vec()
    }
}
