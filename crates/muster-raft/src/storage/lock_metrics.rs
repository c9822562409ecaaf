//! Measures how long each user holds the state lock (`muster_state_held_seconds`). No entries are applied during that
//! time.

use metrics::Histogram;

/// All but the thread that applies, as far as they may hold it for longer than it takes to read a number.
#[derive(Clone, Copy)]
pub(crate) enum StateUser {
    /// A checkpoint takes the rows that changed.
    Checkpoint,
    /// Payloads have moved out of memory.
    Paging,
    /// A call reads.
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
