//! Deliberate bugs in the simulated log, which models the guarantees of the store and Raft. A checker must detect each
//! one.

/// A bug of the replicated log, of reads or of restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogBug {
    /// An entry counts as committed when one node has it.
    AckBeforeQuorum,
    /// A node votes also for one that lacks entries it has itself.
    VoteIgnoresLog,
    /// A node answers reads from what it has applied, without asking the leader.
    ReadAtFollower,
    /// What a node wrote last is gone after a crash.
    SyncSkipped,
    /// A follower leaves out an entry now and then.
    EntrySkipped,
    /// The first entry after a restart is applied twice.
    AppliedTwice,
    /// A snapshot does not hold the jobs that ended lately.
    SnapshotWithoutEnded,
    /// A new leader does not begin a new term.
    TermNotRaised,
    /// Two callers of one entry get each other's replies.
    RepliesSwapped,
}

impl LogBug {
    /// All of them.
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
