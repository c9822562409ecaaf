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
    /// The URL of the object storage location is invalid or unusable.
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
    /// A signing or encryption key is invalid, or could not be read or generated.
    #[error("{what}: {reason}")]
    Key {
        /// A description of the key.
        what: String,
        /// Why the key is unusable.
        reason: String,
    },
    /// A backup manifest or log segment is unsigned, and unsigned objects are not allowed.
    #[error("{object} is not signed; if you trust its origin, pass --unsigned")]
    Unsigned {
        /// The name of the unsigned object.
        object: String,
    },
    /// An object is signed with a key that is not trusted.
    #[error("{object} is signed with key {key}, which is not the trusted key")]
    UntrustedKey {
        /// The name of the object whose signing key is not trusted.
        object: String,
        /// The key that signed the object.
        key: VerifyKey,
    },
    /// An object is encrypted, and the matching private key was not supplied.
    #[error("{object} is encrypted to {to}, but {given}; pass the matching private key file to --decrypt-key")]
    Encrypted {
        /// The name of the object that cannot be decrypted.
        object: String,
        /// The public key to which the object is encrypted.
        to: EncryptKey,
        /// A description of the keys that were supplied instead.
        given: String,
    },
    /// A stored object's content differs from what was written, because it is corrupt or was modified.
    #[error("{object} is corrupt or was modified: {reason}")]
    Tampered {
        /// The name of the corrupt or modified object.
        object: String,
        /// The check that failed.
        reason: String,
    },
    /// A required object is missing.
    #[error("{object} is missing")]
    Missing {
        /// The name of the object that is missing from object storage.
        object: String,
    },
    /// A job's large payload was not found, but the object store that responded may not be the store that the payload
    /// was written to.
    #[error(
        "the payload was not found, and {url} has no other object from the time it was stored; check that `url` in [payloads] \
         still leads to the same store"
    )]
    StoreUnconfirmed {
        /// The URL of the object storage location for payloads.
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
        /// The job whose payload was the first that could not be read.
        job: muster_core::JobId,
        /// Why the first lost payload cannot be read.
        first: Box<Error>,
    },
    /// An object was written in the format of a newer version.
    #[error(
        "{object} uses format {found}, but this version supports formats up to {newest}; use a newer version of Muster"
    )]
    NewerFormat {
        /// The name of the object whose format is too new.
        object: String,
        /// The format version in which the object was written.
        found: u32,
        /// The newest format that this version supports.
        newest: u32,
    },
    /// An object belongs to a different cluster than the one whose backups are being read or written.
    #[error("{object} belongs to cluster {found:032x}, not to cluster {expected:032x}")]
    Foreign {
        /// The name of the object that belongs to another cluster.
        object: String,
        /// The cluster id in the object.
        found: u128,
        /// The id of the cluster whose backups are being read or written.
        expected: u128,
    },
    /// The backup location has no backups of the requested cluster, or of any cluster.
    #[error("{url} has no backups of {wanted}; clusters found: {found}")]
    NoSuchCluster {
        /// The URL of the backup location.
        url: String,
        /// A description of the cluster whose backups were requested.
        wanted: String,
        /// A list of the clusters that have backups in the location.
        found: String,
    },
    /// The backup location has backups of several clusters, and none was chosen.
    #[error("{url} has backups of several clusters: {found}; choose one with --from-cluster")]
    WhichCluster {
        /// The URL of the backup location.
        url: String,
        /// A list of the clusters that have backups in the location.
        found: String,
    },
    /// The requested backup does not exist, or there are no backups at all.
    #[error("there is no backup {wanted}; see `muster backup list`")]
    NoSuchBackup {
        /// A description of the requested backup, for the error message.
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
        /// A description of the point in time or log index that was requested.
        wanted: String,
        /// The earliest point to which the cluster can be restored.
        from: String,
        /// The latest point to which the cluster can be restored.
        to: String,
    },
    /// Replaying the log produced a state that differs from a backup at the same position.
    #[error("{object}: the state hash at log index {index} is {found:016x}; expected {expected:016x}")]
    Diverged {
        /// The name of the backup object that records the expected state hash.
        object: String,
        /// The log index at which the hashes differ.
        index: LogIndex,
        /// The hash of the replayed state.
        found: u64,
        /// The state hash that the backup recorded.
        expected: u64,
    },
    /// A conflicting operation, such as a backup or pruning, holds a lock on the backup location.
    #[error(
        "the backup location is in use by {what} (started {since}); wait for it to finish. The lock of a crashed \
         operation expires after 30 minutes"
    )]
    Busy {
        /// A description of the operation that holds the lock.
        what: String,
        /// When the operation that holds the lock started.
        since: String,
    },
    /// This operation lost its lock on the backup location: another operation removed the lock because it appeared to
    /// have expired.
    #[error("the operation's lock on the backup location expired before it finished; run the operation again")]
    Superseded,
    /// The operation was cancelled.
    #[error("the operation was interrupted; no partial results remain")]
    Cancelled,
    /// Backups are not configured: the node's configuration has no `[backup]` table.
    #[error("backups are not configured: cluster.toml has no [backup] url")]
    NotConfigured,
    /// The cluster has no state to back up yet.
    #[error("the cluster is new and has nothing to back up yet")]
    Empty,
    /// The arguments are invalid.
    #[error("{0}")]
    Invalid(String),
    /// The data directory into which a node would be restored is not empty.
    #[error("data directory of node {node}: {reason}")]
    NotEmpty {
        /// The id of the node whose data directory is not empty.
        node: u64,
        /// The directory, and how to fix the problem.
        reason: String,
    },
    /// A required file does not exist.
    #[error("{path} does not exist")]
    NoFile {
        /// The path of the missing file.
        path: PathBuf,
    },
}

/// Formats an object store error together with its root cause, which the library's message omits for TLS and connection
/// errors.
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
