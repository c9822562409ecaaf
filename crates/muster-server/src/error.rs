//! Errors that prevent a node from starting or force it to stop, each with an exit code.

use std::path::PathBuf;

/// A fatal error of a server process. `docs/reference/exit-codes.md` lists the exit codes.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The configuration is invalid.
    #[error("{file}: {reason}", file = .file.display())]
    Config {
        /// The path of the file that contains the error.
        file: PathBuf,
        /// A description of the error, with the configuration key, its value, and the allowed values.
        reason: String,
    },
    /// A listen address cannot be bound.
    #[error("node {node}: cannot listen on {key} = \"{address}\": {reason}")]
    Listen {
        /// The id of the node that cannot listen.
        node: u64,
        /// The configuration key of the address.
        key: &'static str,
        /// The address that cannot be bound.
        address: String,
        /// The operating system's error, and how to resolve it.
        reason: String,
    },
    /// The data directory cannot be used.
    #[error("node {node}: data directory {dir}: {source}", dir = .dir.display())]
    Store {
        /// The id of the node that owns the data directory.
        node: u64,
        /// The path of the unusable data directory.
        dir: PathBuf,
        /// The store's error.
        source: muster_store::Error,
    },
    /// The record of this node's Raft votes is lost, so the node cannot be repaired from its peers and must be
    /// replaced.
    #[error(
        "node {node}: data directory {dir}: both copies of the high-water mark are lost: {detail}. This node's votes \
         are unknown, so it must not rejoin under its id. If the directory was moved, is not mounted or was only \
         partly restored, restore all of it. Otherwise replace the node, using an unused id: muster cluster replace \
         {node} NEW_ID",
        dir = .dir.display()
    )]
    VotesLost {
        /// The id of the node whose votes are lost.
        node: u64,
        /// The path of the node's data directory.
        dir: PathBuf,
        /// The problem with both copies of the high-water mark, the file that records the node's votes outside its log.
        detail: String,
    },
    /// The node is not allowed to participate in the cluster, or its Raft log failed.
    #[error("node {node}: {source}")]
    Raft {
        /// The id of the node that failed.
        node: u64,
        /// The underlying error.
        source: muster_raft::Error,
    },
    /// The `[backup]` table names a location or a key that cannot be used.
    #[error("node {node}: [backup] {source}")]
    Backup {
        /// The id of the node that cannot use the backup settings.
        node: u64,
        /// The underlying error.
        source: muster_object_storage::Error,
    },
    /// The `[payloads]` table names a location that cannot be used.
    #[error("node {node}: [payloads] {source}")]
    Payloads {
        /// The id of the node that cannot use the payload storage.
        node: u64,
        /// The underlying error.
        source: muster_object_storage::Error,
    },
    /// The `[tls]` table names certificates that cannot be used.
    #[error("node {node}: [tls] {source}")]
    Tls {
        /// The id of the node that cannot use the certificates.
        node: u64,
        /// The underlying error.
        source: muster_tls::Error,
    },
    /// An operation failed because too many files and connections are open.
    #[error("{source}; {} (the current limit is {limit})", muster_net::files::ADVICE)]
    OpenFiles {
        /// The error of the failed operation.
        source: Box<Self>,
        /// The limit on open files.
        limit: u64,
    },
    /// The test server could not start, or could not serve the endpoint through which tests control it.
    #[error("test server: {0}")]
    TestServer(String),
    /// An actor, a checkpoint or a listener failed permanently.
    #[error("node {node}: {reason}")]
    Node {
        /// The id of the node that failed.
        node: u64,
        /// A description of the failure.
        reason: String,
    },
}

/// The operating system's message for `EMFILE`. The databases expose this error only as text.
const TOO_MANY_OPEN_FILES: &str = "Too many open files";

impl Error {
    /// Wraps the error in `OpenFiles` if the open-file limit caused it. That limit can surface in file, database and
    /// listener errors alike.
    pub(crate) fn with_cause(self) -> Self {
        if !self.to_string().contains(TOO_MANY_OPEN_FILES) {
            return self;
        }
        Self::OpenFiles {
            source: Box::new(self),
            limit: muster_net::files::raise_limit(),
        }
    }

    /// Returns the process exit code: 2 for an invalid configuration, 3 if an address cannot be bound, 4 if the data
    /// directory is unusable or the cluster rejects the node, 5 for a failure at run time, and 6 for too many open
    /// files.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Config { .. } | Self::Backup { .. } | Self::Payloads { .. } | Self::Tls { .. } => 2,
            Self::Listen { .. } => 3,
            Self::Store { .. } | Self::VotesLost { .. } => 4,
            Self::Raft { source, .. } => match source {
                muster_raft::Error::Options(_) => 2,
                muster_raft::Error::Storage(_)
                | muster_raft::Error::Damaged(_)
                | muster_raft::Error::Diverged { .. }
                | muster_raft::Error::Raft(_)
                | muster_raft::Error::Stopped => 5,
                _ => 4,
            },
            Self::Node { .. } | Self::TestServer(_) => 5,
            Self::OpenFiles { .. } => 6,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_file_limit_is_recognised_in_other_errors() {
        let listen = |reason: &str| Error::Listen {
            node: 1,
            key: "api",
            address: "127.0.0.1:7001".into(),
            reason: reason.into(),
        };
        let reason = std::io::Error::from_raw_os_error(24).to_string();
        let error = listen(&reason).with_cause();
        assert_eq!(error.exit_code(), 6);
        assert!(error.to_string().contains("LimitNOFILE"), "{error}");
        assert_eq!(listen("the address is in use").with_cause().exit_code(), 3);
    }
}
