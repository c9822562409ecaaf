//! The errors that a node returns to its callers.

use muster_core::Refusal;
use muster_raft::ProposeError;

/// An error from starting a node, opening a worker session or fetching jobs.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An option is invalid.
    #[error("node option {field} is {value}: {reason}")]
    Option {
        /// Name of the option.
        field: &'static str,
        /// The value that was given.
        value: String,
        /// Why the value is invalid.
        reason: String,
    },
    /// The node is stopping or has stopped.
    #[error("the node is stopping")]
    Stopping,
    /// The node is drained and accepts no new sessions.
    #[error("the node is drained")]
    Drained,
    /// The node has reached its limit of worker sessions.
    #[error("the node has reached its limit of {limit} worker sessions")]
    TooManySessions {
        /// The maximum number of sessions.
        limit: usize,
    },
    /// The state machine rejected the worker session.
    #[error("the worker session was rejected: {0}")]
    Refused(Refusal),
    /// The command that opens the worker session could not be committed, or its outcome is unknown.
    #[error("opening a worker session: {0}")]
    Propose(#[from] ProposeError),
    /// An actor could not be started.
    #[error("starting {actor}: {reason}")]
    Spawn {
        /// The name of the actor.
        actor: &'static str,
        /// The cause of the failure.
        reason: String,
    },
}
