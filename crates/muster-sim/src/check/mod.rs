//! One checker per invariant. Checkers read the indexed records of a test run and report violations, independently of
//! the core and the simulator.
//!
//! Each runs in O(n log n) time or better. External checks need only the clients' calls, the workers' attempts and the
//! final scan of all jobs. Checks against the log are reported as skipped if the nodes recorded no entries.

mod clock;
mod deadlines;
mod departures;
mod findings;
mod i01_nothing_lost;
mod i02_nothing_from_nowhere;
mod i03_no_duplicate;
mod i04_one_state;
mod i05_conservation;
mod i06_one_lease;
mod i07_holder_only;
mod i08_overlap;
mod i09_honest_attempts;
mod i10_terminal;
mod i11_unique;
mod i12_order;
mod i13_priority;
mod i14_concurrency;
mod i15_rate;
mod i16_delay;
mod i17_ticks;
mod i18_backoff;
mod i19_dependants;
mod i20_callbacks;
mod i21_cancel;
mod i22_retention;
mod i23_pause;
mod i24_counts;
mod i24_reads;
mod i25_session_order;
mod i26_watch;
mod i27_log;
mod i28_replicas;
mod i31_quota;
mod i32_liveness;
mod i33_progress;
mod i34_expiry;
mod i35_timeout;
mod i36_credits;
mod i37_matching;
mod i38_notes;
mod i39_silence;
mod i40_events;
mod i41_children;
mod i42_deadline;
mod i43_on_cancel;
mod i44_defaults;
mod i45_outage;
mod i46_rollouts;
mod i47_usage;
mod i48_alerts;
mod i49_suspects;
mod i50_replays;
mod i51_fallback;
mod i52_retries;
mod i53_steps;
mod i54_suspension;
mod i55_waits;
mod i56_step_children;
mod i57_signals;
mod i58_resumption;
mod lifecycle;
mod order;
mod recount;
mod rules;
mod step_table;
mod timeline;
mod timer_order;

#[cfg(test)]
mod by_hand;

pub use crate::check::findings::{Findings, Verdict, Violation};
use crate::facts::Facts;

/// The checker of one invariant.
#[derive(Clone, Copy)]
pub struct Checker {
    /// The id of the invariant, such as `I7`.
    pub id: &'static str,
    /// A short statement of the invariant.
    pub title: &'static str,
    /// The function that checks the invariant against the records of a test run.
    pub check: fn(&Facts, &mut Findings),
}

const fn checker(id: &'static str, title: &'static str, check: fn(&Facts, &mut Findings)) -> Checker {
    Checker { id, title, check }
}

/// The checkers of all invariants, in the order of their ids.
pub const ALL: &[Checker] = &[
    checker("I1", "an acknowledged job is never lost", i01_nothing_lost::check),
    checker("I2", "nothing comes from nowhere", i02_nothing_from_nowhere::check),
    checker("I3", "a repeat makes no second job", i03_no_duplicate::check),
    checker("I4", "one state at a time, legal edges only", i04_one_state::check),
    checker("I5", "accepted = ended + live", i05_conservation::check),
    checker("I6", "one live lease per job, fences grow", i06_one_lease::check),
    checker("I7", "only the holder ends an attempt", i07_holder_only::check),
    checker("I8", "overlap only after a lost lease", i08_overlap::check),
    checker("I9", "attempts are counted honestly", i09_honest_attempts::check),
    checker("I10", "the end is the end", i10_terminal::check),
    checker("I11", "a unique key has one holder", i11_unique::check),
    checker("I12", "jobs of an ordering key run in order", i12_order::check),
    checker("I13", "more urgent or older, started first", i13_priority::check),
    checker("I14", "concurrency limits hold", i14_concurrency::check),
    checker("I15", "rate limits hold over every window", i15_rate::check),
    checker("I16", "nothing starts early", i16_delay::check),
    checker("I17", "each tick is decided once, none passed over", i17_ticks::check),
    checker("I18", "backoff keeps to its policy", i18_backoff::check),
    checker(
        "I19",
        "a job waits for its parents, and no longer",
        i19_dependants::check,
    ),
    checker("I20", "a batch calls back once, when it is due", i20_callbacks::check),
    checker("I21", "what was cancelled does not start", i21_cancel::check),
    checker("I22", "only what may leave the history does", i22_retention::check),
    checker("I23", "nothing starts that is stopped", i23_pause::check),
    checker("I24", "reads are linearizable", i24_reads::check),
    checker(
        "I25",
        "a client sees its own writes, never back",
        i25_session_order::check,
    ),
    checker("I26", "watches tell no old news, and the end", i26_watch::check),
    checker("I27", "one leader at a time, one log", i27_log::check),
    checker("I28", "replicas agree", i28_replicas::check),
    checker("I31", "quotas hold", i31_quota::check),
    checker("I32", "after the last fault all work is done", i32_liveness::check),
    checker("I33", "the run did something", i33_progress::check),
    checker("I34", "jobs expire in time, not before", i34_expiry::check),
    checker("I35", "attempts time out in time, not before", i35_timeout::check),
    checker("I36", "no session gets more than its room", i36_credits::check),
    checker("I37", "a job goes to a worker that accepts it", i37_matching::check),
    checker("I38", "progress, checkpoints, steps never go back", i38_notes::check),
    checker("I39", "silence ends a lease in time, not before", i39_silence::check),
    checker("I40", "an event brings all its jobs, once", i40_events::check),
    checker("I41", "children come with their parent's success", i41_children::check),
    checker("I42", "no job outlives its deadline", i42_deadline::check),
    checker("I43", "on_cancel runs exactly on cancellation", i43_on_cancel::check),
    checker("I44", "jobs receive the current defaults", i44_defaults::check),
    checker("I45", "an outage uses up no attempts", i45_outage::check),
    checker("I46", "a rolled-back build starts no job", i46_rollouts::check),
    checker("I47", "metered usage equals the history", i47_usage::check),
    checker("I48", "alerts fire and resolve alternately", i48_alerts::check),
    checker("I49", "only started suspects are charged", i49_suspects::check),
    checker("I50", "a replay never absorbs an enqueue", i50_replays::check),
    checker("I51", "a rollout falls back in time", i51_fallback::check),
    checker("I52", "the history keeps what a retry needs", i52_retries::check),
    checker("I53", "a step completes once and never changes", i53_steps::check),
    checker("I54", "a suspended job resumes exactly when due", i54_suspension::check),
    checker("I55", "waits end in time, not before", i55_waits::check),
    checker("I56", "a step owns exactly one child", i56_step_children::check),
    checker("I57", "signals are stored once and in order", i57_signals::check),
    checker("I58", "a worker resumes exactly its own leases", i58_resumption::check),
];

/// Runs all invariant checkers on the records of a test run, and returns the result of each.
pub fn judge(facts: &Facts) -> Vec<Verdict> {
    ALL.iter()
        .map(|checker| {
            let mut findings = Findings::default();
            (checker.check)(facts, &mut findings);
            findings.verdict(checker)
        })
        .collect()
}
