//! Errors that prevent a node from starting or force it to stop, each with an exit code.

use std::path::PathBuf;

/// The end of a server process. `docs/reference/exit-codes.md` lists the exit codes.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The configuration cannot be used.
    #[error("{file}: {reason}", file = .file.display())]
    Config {
        /// Where it stands.
        file: PathBuf,
        /// Key, value and what is allowed.
        reason: String,
    },
    /// A listen address cannot be had.
    #[error("node {node}: cannot listen on {key} = \"{address}\": {reason}")]
    Listen {
        /// The node.
        node: u64,
        /// Key in the configuration.
        key: &'static str,
        /// Its value.
        address: String,
        /// The system's word, and what to do.
        reason: String,
    },
    /// The data directory cannot be used.
    #[error("node {node}: data directory {dir}: {source}", dir = .dir.display())]
    Store {
        /// The node.
        node: u64,
        /// The directory.
        dir: PathBuf,
        /// What is wrong with it.
        source: muster_store::Error,
    },
    /// It is not known how this node voted, so its data cannot be refilled.
    #[error(
        "node {node}: data directory {dir}: both copies of the high-water mark are lost: {detail}. This node's votes \
         are unknown, so it must not rejoin under its id. If the directory was moved, is not mounted or was only \
         partly restored, restore all of it. Otherwise replace the node, using an unused id: muster cluster replace \
         {node} NEW_ID",
        dir = .dir.display()
    )]
    VotesLost {
        /// The node.
        node: u64,
        /// The directory.
        dir: PathBuf,
        /// What is wrong with the marks.
        detail: String,
    },
    /// The node may not take part in the cluster, or its log failed.
    #[error("node {node}: {source}")]
    Raft {
        /// The node.
        node: u64,
        /// What is wrong.
        source: muster_raft::Error,
    },
    /// The `[backup]` table names a location or a key that cannot be used.
    #[error("node {node}: [backup] {source}")]
    Backup {
        /// The node.
        node: u64,
        /// What is wrong.
        source: muster_object_storage::Error,
    },
    /// The `[payloads]` table names a place that cannot be used.
    #[error("node {node}: [payloads] {source}")]
    Payloads {
        /// The node.
        node: u64,
        /// What is wrong.
        source: muster_object_storage::Error,
    },
    /// The `[tls]` table names certificates that cannot be used.
    #[error("node {node}: [tls] {source}")]
    Tls {
        /// The node.
        node: u64,
        /// What is wrong.
        source: muster_tls::Error,
    },
    /// Too many files and connections are open, so that something else failed.
    #[error("{source}; {} (the current limit is {limit})", muster_net::files::ADVICE)]
    OpenFiles {
        /// What failed.
        source: Box<Self>,
        /// How many there may be.
        limit: u64,
    },
    /// The test server could not start or serve its controls.
    #[error("test server: {0}")]
    TestServer(String),
    /// An actor, a checkpoint or a listener failed for good.
    #[error("node {node}: {reason}")]
    Node {
        /// The node.
        node: u64,
        /// What failed.
        reason: String,
    },
}

/// The system's word for too many open files. Databases pass it on as text.
const TOO_MANY: &str = "Too many open files";

impl Error {
    /// Names the cause if it is one that shows everywhere: in files, databases and listeners alike.
    pub(crate) fn with_cause(self) -> Self {
        if !self.to_string().contains(TOO_MANY) {
            return self;
        }
        Self::OpenFiles {
            source: Box::new(self),
            limit: muster_net::files::raise_limit(),
        }
    }

    /// The process's exit code: 2 configuration, 3 address in use, 4 data directory or cluster refused, 5 failed while running, 6 too many
    /// open files.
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
    fn too_many_open_files_are_named_wherever_they_show() {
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
