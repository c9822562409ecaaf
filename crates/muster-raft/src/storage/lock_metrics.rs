//! Measures how long each user holds the state lock (`muster_state_held_seconds`). No entries are applied during that
//! time.

use metrics::Histogram;

/// The users of the state lock, other than the apply thread, that may hold it for longer than a trivial read.
#[derive(Clone, Copy)]
pub(crate) enum StateUser {
    /// A checkpoint, while it collects the changed rows of the state.
    Checkpoint,
    /// The checkpointer, while it switches jobs to payloads that have been moved from memory to files.
    Paging,
    /// A request that reads the state.
    Reader,
}

impl StateUser {
    pub(crate) fn histogram(self) -> Histogram {
        let by = match self {
            Self::Checkpoint => "checkpoint",
            Self::Paging => "paging",
            Self::Reader => "reader",
        };
        metrics::histogram!("muster_state_held_seconds", "by" => by)
    }
}
