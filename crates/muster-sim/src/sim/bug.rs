//! Deliberate bugs in the simulated log, which models the guarantees of the store and Raft. A checker must detect each
//! one.

/// A bug that the simulator can deliberately introduce into replication, reads or restarts, to prove that a checker
/// detects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogBug {
    /// An entry counts as committed when one node has it.
    AckBeforeQuorum,
    /// A node votes for a candidate whose log is behind its own.
    VoteIgnoresLog,
    /// A node serves reads from its own state without contacting the leader.
    ReadAtFollower,
    /// A crash loses the entries that a node wrote most recently.
    SyncSkipped,
    /// A follower occasionally skips an entry.
    EntrySkipped,
    /// The first entry after a restart is applied twice.
    AppliedTwice,
    /// A snapshot omits the recently finished jobs.
    SnapshotWithoutEnded,
    /// A new leader does not increment the term.
    TermNotRaised,
    /// Two callers whose commands share an entry receive each other's replies.
    RepliesSwapped,
}

impl LogBug {
    /// Every bug that the simulator can introduce.
    pub const ALL: [Self; 9] = [
        Self::AckBeforeQuorum,
        Self::VoteIgnoresLog,
        Self::ReadAtFollower,
        Self::SyncSkipped,
        Self::EntrySkipped,
        Self::AppliedTwice,
        Self::SnapshotWithoutEnded,
        Self::TermNotRaised,
        Self::RepliesSwapped,
    ];
}
