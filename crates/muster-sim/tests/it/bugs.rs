//! Tests that each bug in the simulated log is detected by a checker or stops the run. `scripts/mutants --bugs` covers
//! bugs in the core.

use muster_sim::sim::{self, LogBug, Mode, Options, shrink};

const SEEDS: u64 = 100;

fn options(seed: u64) -> Options {
    Options {
        seed,
        calls: 1_000,
        mode: if seed.is_multiple_of(3) {
            Mode::Liveness
        } else {
            Mode::Safety
        },
        judged: true,
        recounts: false,
    }
}

/// Returns the first simulator seed whose run fails when the deliberate bug is enabled.
fn first_detecting_seed(bug: LogBug) -> Option<u64> {
    (0..SEEDS).find(|seed| !sim::run(options(*seed), Some(bug)).good())
}

#[test]
fn every_log_bug_is_detected() {
    let missed: Vec<LogBug> = LogBug::ALL
        .into_iter()
        .filter(|bug| first_detecting_seed(*bug).is_none())
        .collect();
    assert_eq!(missed, []);
}

#[test]
fn failing_script_shrinks() {
    let bug = LogBug::RepliesSwapped;
    let seed = first_detecting_seed(bug).expect("it is found");
    let shrunk = shrink(options(seed), Some(bug)).expect("it fails");
    let [before, after] = shrunk.sizes;
    assert!(after.0 * 4 < before.0 && after.1 < before.1, "{before:?} to {after:?}");
    assert!(!shrunk.outcome.good());
}
