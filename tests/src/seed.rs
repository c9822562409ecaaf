//! The seed of tests that choose their cases at random.

/// Returns `MUSTER_SEED`, or 1 if it is not set, so that a test makes the same choices in every run.
pub fn seed() -> u64 {
    std::env::var("MUSTER_SEED").map_or(1, |seed| seed.parse().expect("MUSTER_SEED must be an unsigned integer"))
}
