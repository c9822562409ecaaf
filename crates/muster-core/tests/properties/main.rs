//! Property tests that compare the core with a naive model on random histories.
//!
//! After each entry, replies and state are checked against the [`model`], the core's own invariant checks, a replica,
//! and a core restored from a checkpoint. `muster-sim` defines the queue's invariants.
//!
//! `MUSTER_CASES` sets the number of histories. A failure prints a minimised script and saves its seed next to this
//! file, and later runs try that seed first.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

mod audit;
mod checked;
mod cluster_limit;
mod effort;
mod fairness;
mod ideal;
mod isolation;
mod mixed;
mod model;
mod overlapping_limits;
mod overtaking;
mod plain;
mod priority;
mod resolve;
mod run;
mod samples;
mod schedules;
mod script;
mod shared_limits;
mod unique;

use muster_core::{LEVEL_MAX, LEVEL_MIN};
use proptest::prelude::*;
use proptest::test_runner::{Config, FileFailurePersistence};

use crate::run::Run;

/// The default number of random command histories that the main property test runs.
const CASES: u32 = 1_000;

/// Returns the number of cases for a test whose default is `usual`. `MUSTER_CASES` sets the number for the main test,
/// and the other tests scale in proportion.
#[allow(
    clippy::disallowed_methods,
    reason = "the number of cases, not the core, depends on the process"
)]
fn cases(usual: u32) -> u32 {
    let wanted = std::env::var("MUSTER_CASES").ok().and_then(|text| text.parse().ok());
    let wanted = wanted.unwrap_or(CASES);
    (u64::from(usual) * u64::from(wanted)).div_ceil(u64::from(CASES)) as u32
}

fn config() -> Config {
    // Respect proptest's environment variables, which can disable shrinking and saved seeds in unattended runs.
    let defaults = Config::default();
    let seeds = Box::new(FileFailurePersistence::WithSource("seeds"));
    Config {
        cases: cases(CASES),
        failure_persistence: defaults.failure_persistence.is_some().then_some(seeds as _),
        max_shrink_iters: defaults.max_shrink_iters.min(20_000),
        ..defaults
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn core_matches_model_on_random_histories(
        script in script::script(),
        cut in 0..70usize,
        level in prop_oneof![1 => Just(LEVEL_MIN), 3 => Just(LEVEL_MAX)],
    ) {
        let run = Run::new(level).expect("an empty core");
        if let Err(fault) = run.follow(&script, cut) {
            prop_assert!(false, "{}", fault);
        }
    }
}
