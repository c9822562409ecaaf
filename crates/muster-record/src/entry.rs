//! Builds the record of an applied entry.

use muster_core::{Command, Core};

use crate::{Applied, digest, effects};

/// The interval, in entries, at which a record includes the core's live job counts.
const COUNTED_EVERY: u64 = 64;

impl Applied {
    /// Builds the record of the entry that `core` has just applied. `data` is the entry's encoded data in the log. The
    /// caller must fill in `at`, `node` and `life`.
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
