//! Errors of backups and object storage. A rejected operation has changed nothing.

use std::path::PathBuf;
use std::sync::Arc;

use muster_core::LogIndex;
use muster_failpoint::Injected;

use crate::age::EncryptKey;
use crate::keys::VerifyKey;

/// Why something was not done.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// A location that is none.
    #[error("location {url:?}: {reason}")]
    Location {
        /// As given, without credentials.
        url: String,
        /// What is wrong, and what is allowed.
        reason: String,
    },
    /// The object store rejected a request or did not respond.
    #[error("{doing}: {}", with_cause(.source))]
    ObjectStore {
        /// What was being done.
        doing: String,
        /// Its word.
        source: Arc<object_store::Error>,
    },
    /// The object store did not answer in time.
    #[error("{doing}: no response within {seconds} s")]
    TimedOut {
        /// What was being done.
        doing: String,
        /// The bound.
        seconds: u64,
    },
    /// The operating system said no.
    #[error("{doing}: {source}")]
    Io {
        /// What was being done.
        doing: String,
        /// Its word.
        source: Arc<std::io::Error>,
    },
    /// The state of the node, or one being restored.
    #[error("{doing}: {source}")]
    Store {
        /// What was being done.
        doing: String,
        /// What is wrong.
        source: muster_store::Error,
    },
    /// The replicated log of the node, or one being restored.
    #[error("{doing}: {source}")]
    Raft {
        /// What was being done.
        doing: String,
        /// What is wrong.
        source: muster_raft::Error,
    },
    /// A key that is none.
    #[error("{what}: {reason}")]
    Key {
        /// Which key.
        what: String,
        /// What is wrong.
        reason: String,
    },
    /// An object has no signature, and that was not allowed.
    #[error("{object} is not signed; if you trust its origin, pass --unsigned")]
    Unsigned {
        /// The object.
        object: String,
    },
    /// An object is signed with a key that is not among those that are trusted.
    #[error("{object} is signed with key {key}, which is not the trusted key")]
    UntrustedKey {
        /// The object.
        object: String,
        /// The key it names.
        key: VerifyKey,
    },
    /// An object can only be read with a key that was not given.
    #[error("{object} is encrypted to {to}, but {given}; pass the matching private key file to --decrypt-key")]
    Encrypted {
        /// The object.
        object: String,
        /// The public key.
        to: EncryptKey,
        /// What was given instead.
        given: String,
    },
    /// Bytes that are not those that were written.
    #[error("{object} is corrupt or was modified: {reason}")]
    Tampered {
        /// The object.
        object: String,
        /// What does not fit.
        reason: String,
    },
    /// An object that should be there is not.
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
    /// Written by a newer program.
    #[error(
        "{object} uses format {found}, but this version supports formats up to {newest}; use a newer version of Muster"
    )]
    NewerFormat {
        /// The object.
        object: String,
        /// Its format.
        found: u32,
        /// The newest format known.
        newest: u32,
    },
    /// An object belongs to another cluster than the place where it lies.
    #[error("{object} belongs to cluster {found:032x}, not to cluster {expected:032x}")]
    Foreign {
        /// The object.
        object: String,
        /// Cluster it names.
        found: u128,
        /// Cluster expected.
        expected: u128,
    },
    /// The location holds no cluster, or not this one.
    #[error("{url} has no backups of {wanted}; clusters found: {found}")]
    NoSuchCluster {
        /// The location.
        url: String,
        /// What was asked for.
        wanted: String,
        /// What there is.
        found: String,
    },
    /// Several clusters, and none was chosen.
    #[error("{url} has backups of several clusters: {found}; choose one with --from-cluster")]
    WhichCluster {
        /// The location.
        url: String,
        /// What there is.
        found: String,
    },
    /// No backup of this name, or none at all.
    #[error("there is no backup {wanted}; see `muster backup list`")]
    NoSuchBackup {
        /// What was asked for.
        wanted: String,
    },
    /// Entries are missing in the archived log.
    #[error(
        "the archived log is missing entries {from} to {to}, so later entries cannot be restored from backup \
         {backup}. Use --at to restore to an earlier point, or restore from a later backup"
    )]
    Gap {
        /// First entry missing.
        from: LogIndex,
        /// Last entry missing.
        to: LogIndex,
        /// Where the restore begins.
        backup: String,
    },
    /// A point in time that cannot be restored.
    #[error("cannot restore to {wanted}: the available range is {from} to {to}")]
    OutOfRange {
        /// What was asked for.
        wanted: String,
        /// Earliest point.
        from: String,
        /// Latest point.
        to: String,
    },
    /// Replaying the log gave another state than a backup of the same position holds.
    #[error("{object}: the state hash at log index {index} is {found:016x}; expected {expected:016x}")]
    Diverged {
        /// Whose word was not met.
        object: String,
        /// Position.
        index: LogIndex,
        /// What came out.
        found: u64,
        /// What was written down.
        expected: u64,
    },
    /// Somebody else is at work in the repository.
    #[error(
        "the backup location is in use by {what} (started {since}); wait for it to finish. The lock of a crashed \
         operation expires after 30 minutes"
    )]
    Busy {
        /// What it is.
        what: String,
        /// Since when.
        since: String,
    },
    /// The marker of this work was taken away: something else took it for dead.
    #[error("the operation's lock on the backup location expired before it finished; run the operation again")]
    Superseded,
    /// Asked to stop.
    #[error("the operation was interrupted; no partial results remain")]
    Cancelled,
    /// The node has no `[backup]` table.
    #[error("backups are not configured: cluster.toml has no [backup] url")]
    NotConfigured,
    /// Nothing has been written yet.
    #[error("the cluster is new and has nothing to back up yet")]
    Empty,
    /// A combination of arguments that makes no sense.
    #[error("{0}")]
    Invalid(String),
    /// A data directory that is not empty.
    #[error("data directory of node {node}: {reason}")]
    NotEmpty {
        /// The node.
        node: u64,
        /// Which, and what to do.
        reason: String,
    },
    /// A file that should exist.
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
    /// For `map_err` on file operations.
    pub(crate) fn io(doing: impl Into<String>) -> impl FnOnce(std::io::Error) -> Self {
        move |source| Self::Io {
            doing: doing.into(),
            source: Arc::new(source),
        }
    }

    /// For `map_err` on the object store.
    pub(crate) fn object_store(doing: impl Into<String>) -> impl FnOnce(object_store::Error) -> Self {
        move |source| Self::ObjectStore {
            doing: doing.into(),
            source: Arc::new(source),
        }
    }

    /// What a failpoint returns: as if the operating system had said no.
    pub(crate) fn injected(injected: Injected) -> Self {
        Self::io("stopped by a test")(injected.into())
    }

    /// For `map_err` on the store.
    pub(crate) fn store(doing: impl Into<String>) -> impl FnOnce(muster_store::Error) -> Self {
        move |source| Self::Store {
            doing: doing.into(),
            source,
        }
    }

    /// For `map_err` on the replicated log.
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
