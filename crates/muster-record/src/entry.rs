//! Builds the record of an applied entry.

use muster_core::{Command, Core};

use crate::{Applied, digest, effects};

/// From one entry with the core's own counts to the next.
const COUNTED_EVERY: u64 = 64;

impl Applied {
    /// Of the entry that `core` has just applied. `data`: its bytes as they stand in the log. When it was, on which node
    /// and in which of its lives is for the caller to fill in.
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
