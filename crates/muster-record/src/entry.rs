//! Builds the test history record of an applied log entry.

use muster_core::{Command, Core};

use crate::{Applied, digest, effects};

/// The record of an applied log entry includes the state machine's live job counts once per this many entries.
const COUNTED_EVERY: u64 = 64;

impl Applied {
    /// Builds the test history record of the log entry that `core` has just applied. `data` is the entry's encoded data
    /// in the log. The caller must fill in `at`, `node` and `life`.
    pub fn of(core: &Core, term: u64, data: &[u8], commands: &[Command], applied: &muster_core::Applied) -> Self {
        let meta = core.meta();
        let counted = meta.applied.is_multiple_of(COUNTED_EVERY);
        let repeat = |position, _| applied.repeated.contains(&(position as u32));
        Self {
            at: 0,
            node: 0,
            life: 0,
            index: meta.applied,
            term,
            digest: digest(data),
            now: meta.now,
            hash: meta.hash,
            effects: effects(core, commands, applied, repeat, counted),
        }
    }
}
