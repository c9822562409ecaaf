//! Errors of backups and object storage. A rejected operation has changed nothing.

use std::path::PathBuf;
use std::sync::Arc;

use muster_core::LogIndex;
use muster_failpoint::Injected;

use crate::age::EncryptKey;
use crate::keys::VerifyKey;

/// An error from a backup, restore or object storage operation.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The location's URL is invalid or unusable.
    #[error("location {url:?}: {reason}")]
    Location {
        /// The URL, with any credentials removed.
        url: String,
        /// The problem with the URL, and the allowed forms.
        reason: String,
    },
    /// The object store rejected a request or did not respond.
    #[error("{doing}: {}", with_cause(.source))]
    ObjectStore {
        /// The operation that failed.
        doing: String,
        /// The object store's error.
        source: Arc<object_store::Error>,
    },
    /// The object store did not respond in time.
    #[error("{doing}: no response within {seconds} s")]
    TimedOut {
        /// The operation that timed out.
        doing: String,
        /// The timeout, in seconds.
        seconds: u64,
    },
    /// A local I/O operation failed.
    #[error("{doing}: {source}")]
    Io {
        /// The operation that failed.
        doing: String,
        /// The operating system's error.
        source: Arc<std::io::Error>,
    },
    /// An operation on the store of the node, or of a node being restored, failed.
    #[error("{doing}: {source}")]
    Store {
        /// The operation that failed.
        doing: String,
        /// The store's error.
        source: muster_store::Error,
    },
    /// An operation on the replicated log of the node, or of a node being restored, failed.
    #[error("{doing}: {source}")]
    Raft {
        /// The operation that failed.
        doing: String,
        /// The Raft layer's error.
        source: muster_raft::Error,
    },
    /// A key is invalid or could not be read or generated.
    #[error("{what}: {reason}")]
    Key {
        /// A description of the key.
        what: String,
        /// Why the key is unusable.
        reason: String,
    },
    /// An object is unsigned, and unsigned objects are not allowed.
    #[error("{object} is not signed; if you trust its origin, pass --unsigned")]
    Unsigned {
        /// The object.
        object: String,
    },
    /// An object is signed with a key that is not trusted.
    #[error("{object} is signed with key {key}, which is not the trusted key")]
    UntrustedKey {
        /// The object.
        object: String,
        /// The key that signed the object.
        key: VerifyKey,
    },
    /// An object is encrypted, and the matching private key was not supplied.
    #[error("{object} is encrypted to {to}, but {given}; pass the matching private key file to --decrypt-key")]
    Encrypted {
        /// The object.
        object: String,
        /// The public key to which the object is encrypted.
        to: EncryptKey,
        /// A description of the keys that were supplied instead.
        given: String,
    },
    /// An object's content differs from what was written.
    #[error("{object} is corrupt or was modified: {reason}")]
    Tampered {
        /// The object.
        object: String,
        /// The check that failed.
        reason: String,
    },
    /// A required object is missing.
    #[error("{object} is missing")]
    Missing {
        /// The object.
        object: String,
    },
    /// A large payload was not found, but the store that responded may not be the one that it was written to.
    #[error(
        "the payload was not found, and {url} has no other object from the time it was stored; check that `url` in [payloads] \
         still leads to the same store"
    )]
    StoreUnconfirmed {
        /// The location.
        url: String,
    },
    /// Jobs in a backup refer to large payloads that cannot be read.
    #[error(
        "{lost} of the {total} large payloads that its jobs need are missing or corrupt, for example that of job {job}: {first}"
    )]
    PayloadsLost {
        /// The number of payloads that cannot be read.
        lost: u64,
        /// The number of payloads that were checked.
        total: u64,
        /// The job of the first lost payload.
        job: muster_core::JobId,
        /// Why that payload cannot be read.
        first: Box<Error>,
    },
    /// An object was written in the format of a newer version.
    #[error(
        "{object} uses format {found}, but this version supports formats up to {newest}; use a newer version of Muster"
    )]
    NewerFormat {
        /// The object.
        object: String,
        /// The object's format.
        found: u32,
        /// The newest format that this version supports.
        newest: u32,
    },
    /// An object belongs to a different cluster than the repository that contains it.
    #[error("{object} belongs to cluster {found:032x}, not to cluster {expected:032x}")]
    Foreign {
        /// The object.
        object: String,
        /// The cluster id in the object.
        found: u128,
        /// The cluster id of the repository.
        expected: u128,
    },
    /// The location does not contain the requested cluster, or contains no cluster at all.
    #[error("{url} has no backups of {wanted}; clusters found: {found}")]
    NoSuchCluster {
        /// The location.
        url: String,
        /// The requested cluster.
        wanted: String,
        /// The clusters in the location.
        found: String,
    },
    /// The location contains several clusters, and none was chosen.
    #[error("{url} has backups of several clusters: {found}; choose one with --from-cluster")]
    WhichCluster {
        /// The location.
        url: String,
        /// The clusters in the location.
        found: String,
    },
    /// The requested backup does not exist, or there are no backups at all.
    #[error("there is no backup {wanted}; see `muster backup list`")]
    NoSuchBackup {
        /// The requested backup.
        wanted: String,
    },
    /// Entries are missing from the archived log.
    #[error(
        "the archived log is missing entries {from} to {to}, so later entries cannot be restored from backup \
         {backup}. Use --at to restore to an earlier point, or restore from a later backup"
    )]
    Gap {
        /// The index of the first missing entry.
        from: LogIndex,
        /// The index of the last missing entry.
        to: LogIndex,
        /// The backup from which the restore starts.
        backup: String,
    },
    /// The requested point in time cannot be restored.
    #[error("cannot restore to {wanted}: the available range is {from} to {to}")]
    OutOfRange {
        /// The requested point.
        wanted: String,
        /// The earliest restorable point.
        from: String,
        /// The latest restorable point.
        to: String,
    },
    /// Replaying the log produced a state that differs from a backup at the same position.
    #[error("{object}: the state hash at log index {index} is {found:016x}; expected {expected:016x}")]
    Diverged {
        /// The object that records the expected hash.
        object: String,
        /// The log index at which the hashes differ.
        index: LogIndex,
        /// The hash of the replayed state.
        found: u64,
        /// The recorded hash.
        expected: u64,
    },
    /// A conflicting operation is running in the repository.
    #[error(
        "the backup location is in use by {what} (started {since}); wait for it to finish. The lock of a crashed \
         operation expires after 30 minutes"
    )]
    Busy {
        /// A description of that operation.
        what: String,
        /// When that operation started.
        since: String,
    },
    /// Another operation removed this operation's marker because it appeared to have expired.
    #[error("the operation's lock on the backup location expired before it finished; run the operation again")]
    Superseded,
    /// The operation was cancelled.
    #[error("the operation was interrupted; no partial results remain")]
    Cancelled,
    /// The node has no `[backup]` table.
    #[error("backups are not configured: cluster.toml has no [backup] url")]
    NotConfigured,
    /// The cluster has no state to back up yet.
    #[error("the cluster is new and has nothing to back up yet")]
    Empty,
    /// The arguments are invalid.
    #[error("{0}")]
    Invalid(String),
    /// A data directory is not empty.
    #[error("data directory of node {node}: {reason}")]
    NotEmpty {
        /// The node.
        node: u64,
        /// The directory, and how to fix the problem.
        reason: String,
    },
    /// A required file does not exist.
    #[error("{path} does not exist")]
    NoFile {
        /// The file.
        path: PathBuf,
    },
}

/// Appends the root cause, which the library's message omits for TLS and connection errors.
fn with_cause(error: &object_store::Error) -> String {
    let (text, cause) = (error.to_string(), muster_tls::root_cause(error));
    if text.contains(&cause) {
        text
    } else {
        format!("{text}: {cause}")
    }
}

/// Result of an operation on backups.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Returns a `map_err` adapter for file operations.
    pub(crate) fn io(doing: impl Into<String>) -> impl FnOnce(std::io::Error) -> Self {
        move |source| Self::Io {
            doing: doing.into(),
            source: Arc::new(source),
        }
    }

    /// Returns a `map_err` adapter for object store operations.
    pub(crate) fn object_store(doing: impl Into<String>) -> impl FnOnce(object_store::Error) -> Self {
        move |source| Self::ObjectStore {
            doing: doing.into(),
            source: Arc::new(source),
        }
    }

    /// Converts a failpoint's error to an I/O error.
    pub(crate) fn injected(injected: Injected) -> Self {
        Self::io("stopped by a test")(injected.into())
    }

    /// Returns a `map_err` adapter for operations on the node's store.
    pub(crate) fn store(doing: impl Into<String>) -> impl FnOnce(muster_store::Error) -> Self {
        move |source| Self::Store {
            doing: doing.into(),
            source,
        }
    }

    /// Returns a `map_err` adapter for Raft operations.
    pub(crate) fn raft(doing: impl Into<String>) -> impl FnOnce(muster_raft::Error) -> Self {
        move |source| Self::Raft {
            doing: doing.into(),
            source,
        }
    }

    pub(crate) fn tampered(object: impl ToString, reason: impl Into<String>) -> Self {
        Self::Tampered {
            object: object.to_string(),
            reason: reason.into(),
        }
    }
}
