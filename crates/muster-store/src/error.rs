//! Storage errors.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use muster_failpoint::Injected;

use crate::log::LogPosition;

/// An error from a store operation.
///
/// The errors fall into four classes:
///
/// - *Rejected*: the request is invalid and nothing changed ([`Error::NotContiguous`], [`Error::Purged`],
///   [`Error::TooLarge`], [`Error::OtherIdentity`]).
/// - *Cannot open*: [`Error::Locked`], [`Error::NewerFormat`], [`Error::RestoreUnfinished`] and [`Error::MarkLost`].
/// - *Corrupt* ([`Error::is_damage`]): the node must not vote or lead until its peers have refilled it.
/// - *Fatal*: after [`Error::Failed`], [`Error::Database`] or [`Error::Io`] at run time, the node must exit.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// Another process, or another handle in this process, has the data directory open.
    #[error("data directory {dir} is in use by another process")]
    Locked {
        /// The data directory that is in use.
        dir: PathBuf,
    },
    /// An operating system call failed.
    #[error("{doing}: {source}")]
    Io {
        /// The operation that failed.
        doing: String,
        /// The error from the operating system.
        source: Arc<io::Error>,
    },
    /// A RocksDB call failed.
    #[error("{doing}: {source}")]
    Database {
        /// The operation that failed.
        doing: &'static str,
        /// The error from RocksDB.
        source: rocksdb::Error,
    },
    /// The data directory was written by a newer version of Muster.
    #[error(
        "the data uses format {found}, but this version supports formats up to {newest}; use a newer version of Muster"
    )]
    NewerFormat {
        /// The format of the data directory.
        found: u32,
        /// The newest format that this binary supports.
        newest: u32,
    },
    /// The data directory uses a feature level that this binary does not support.
    #[error(
        "the data is at feature level {found}, but this version supports levels up to {newest}; use a newer version \
         of Muster"
    )]
    NewerLevel {
        /// The feature level of the data.
        found: u32,
        /// The highest level that this binary supports.
        newest: u32,
    },
    /// A stored value has a version byte that this binary does not recognise.
    #[error("{what} has version {found}, but this binary supports versions up to {newest}")]
    UnknownVersion {
        /// The type of stored value that was being decoded, for the error message.
        what: &'static str,
        /// The version byte that was found.
        found: u8,
        /// The newest version that this binary supports.
        newest: u8,
    },
    /// A stored value has an unknown field or variant, so a newer version of Muster must have written it.
    #[error("{what} was written by a newer version of Muster: {detail}; use that version")]
    NewerValue {
        /// The type of stored value that was being decoded, for the error message.
        what: &'static str,
        /// A description of the unknown field or variant.
        detail: String,
    },
    /// A stored value or file is corrupt.
    #[error("{what} is corrupt: {detail}")]
    Damaged {
        /// The type of stored value or file that is corrupt, for the error message.
        what: &'static str,
        /// A description of the corruption.
        detail: String,
    },
    /// A log entry is missing, or its hash does not match its bytes or its predecessor.
    #[error("log entry {index} is corrupt: {detail}")]
    LogDamaged {
        /// The log index of the corrupt or missing entry.
        index: u64,
        /// A description of the corruption.
        detail: String,
    },
    /// The log is missing entries that had been synced. The node may have acknowledged them, so it must not vote or
    /// lead until it has fetched its data again from its peers.
    #[error("log ends at {} but had been synced up to {expected}", shown(*found))]
    LogBelowMark {
        /// The last position of the log, or the position of the entry found at the index that had been synced.
        found: Option<LogPosition>,
        /// The position up to which the log had been synced, according to the separately stored high-water mark.
        expected: LogPosition,
    },
    /// The stored vote is older than a vote that had been synced, so the node could vote twice in a term.
    #[error("stored vote is number {found}, but number {expected} had been synced")]
    VoteBelowMark {
        /// The sequence number of the stored vote, or 0 if there is none.
        found: u64,
        /// The sequence number of the last synced vote, according to the separately stored high-water mark.
        expected: u64,
    },
    /// The directory contains data, but both copies of the high-water mark, which records the last synced vote and log
    /// position, are unreadable or missing. The node's past votes are unknown, so data from its peers cannot make it
    /// safe. It must be replaced by a node with a new id.
    #[error("both copies of the high-water mark are lost: {detail}; this node's votes are unknown")]
    MarkLost {
        /// Why each of the two copies of the high-water mark cannot be used.
        detail: String,
    },
    /// The directory is marked for a refill: its data must be discarded and fetched from the other nodes.
    #[error("the data must be refilled from the other nodes: {reason}")]
    ToRefill {
        /// Why the data must be fetched again, as recorded in the data directory's marker file.
        reason: String,
    },
    /// This node's state differs from that of a majority of the nodes. An operator must request a rebuild.
    #[error("{reason}")]
    Diverged {
        /// How the state differs, as recorded in the data directory's marker file.
        reason: String,
    },
    /// The saved state ends before the log starts, so the entries in between are lost.
    #[error("the state is saved up to {}, but the log starts after {purged}", shown(*applied))]
    StateBelowLog {
        /// The applied position of the saved state.
        applied: Option<LogPosition>,
        /// The position up to which the log was purged.
        purged: LogPosition,
    },
    /// An append does not directly follow the log's last entry.
    #[error("cannot append at index {found}; the next log index is {expected}")]
    NotContiguous {
        /// The next index of the log.
        expected: u64,
        /// The index that the caller supplied.
        found: u64,
    },
    /// A read requested an entry before the start of the log.
    #[error("log entry {index} was purged; the log starts after {purged}")]
    Purged {
        /// The requested index.
        index: u64,
        /// The last purged index.
        purged: u64,
    },
    /// A value exceeds its size limit.
    #[error("{what} is {size} bytes long; the limit is {max} bytes")]
    TooLarge {
        /// The type of value that is too large, for the error message.
        what: &'static str,
        /// The size of the value in bytes.
        size: usize,
        /// The limit in bytes.
        max: usize,
    },
    /// The data directory belongs to another node or cluster.
    #[error(
        "data directory belongs to node {found_node} of cluster {found_cluster:032x}, \
         not to node {node} of cluster {cluster:032x}"
    )]
    OtherIdentity {
        /// The expected cluster id.
        cluster: u128,
        /// The expected node id.
        node: u64,
        /// The cluster id on disk.
        found_cluster: u128,
        /// The node id on disk.
        found_node: u64,
    },
    /// A data directory cannot be created, because the directory is not empty.
    #[error("{dir} is not empty; move its contents elsewhere, or choose another data directory")]
    NotEmpty {
        /// The directory that is not empty.
        dir: PathBuf,
    },
    /// A restore into the data directory was interrupted.
    #[error("a restore into {dir} was interrupted; empty the directory, and run the restore again")]
    RestoreUnfinished {
        /// The data directory.
        dir: PathBuf,
    },
    /// An earlier write or sync failed. The contents of the disk are unknown, so all further operations fail and the
    /// node must exit.
    #[error("storage is unavailable after an earlier failure: {reason}")]
    Failed {
        /// The message of the first write or sync that failed.
        reason: Arc<str>,
    },
    /// The store was closed.
    #[error("storage is closed")]
    Closed,
}

/// The result of a store operation.
pub type Result<T> = std::result::Result<T, Error>;

fn shown(position: Option<LogPosition>) -> String {
    position.map_or_else(|| "nothing".to_owned(), |position| position.to_string())
}

/// The error number for a failed read or write on the device.
const EIO: i32 = 5;

impl Error {
    /// Returns `true` if stored data is corrupt, lost or rolled back, so that the node must fetch it again from its
    /// peers. Errors that may be transient, such as a full disk, missing permissions or too many open files, do not
    /// count.
    pub fn is_damage(&self) -> bool {
        match self {
            // The directory's format is supported, so an unknown version byte cannot come from a newer binary.
            Self::Damaged { .. }
            | Self::LogDamaged { .. }
            | Self::LogBelowMark { .. }
            | Self::VoteBelowMark { .. }
            | Self::StateBelowLog { .. }
            | Self::UnknownVersion { .. }
            | Self::ToRefill { .. } => true,
            Self::Io { source, .. } => source.raw_os_error() == Some(EIO),
            Self::Database { source, .. } => database_is_damaged(source),
            _ => false,
        }
    }

    /// Returns `true` if a checksum or structure in the stored data is invalid. A failed write does not count, because
    /// the next start checks the data that was synced before it.
    pub(crate) fn is_corruption(&self) -> bool {
        match self {
            Self::Database { source, .. } => source.kind() == rocksdb::ErrorKind::Corruption,
            Self::Io { .. } => false,
            other => other.is_damage(),
        }
    }

    /// Returns `true` if the store cannot continue, as opposed to having rejected one request.
    pub(crate) fn is_fatal(&self) -> bool {
        self.is_damage()
            || matches!(
                self,
                Self::Io { .. } | Self::Database { .. } | Self::Failed { .. } | Self::NewerValue { .. }
            )
    }

    /// Returns a closure for `map_err` that wraps the error of a file operation.
    pub(crate) fn io(doing: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io {
            doing: doing.into(),
            source: Arc::new(source),
        }
    }

    /// Converts a failpoint's injected failure into an I/O error.
    pub(crate) fn injected(injected: Injected) -> Self {
        Self::io("stopped by a test")(injected.into())
    }

    /// Returns a closure for `map_err` that wraps the error of a database operation.
    pub(crate) fn database(doing: &'static str) -> impl FnOnce(rocksdb::Error) -> Self {
        move |source| Self::Database { doing, source }
    }

    pub(crate) fn damaged(what: &'static str, detail: impl Into<String>) -> Self {
        Self::Damaged {
            what,
            detail: detail.into(),
        }
    }
}

/// Returns whether a RocksDB error indicates corruption. RocksDB uses several error kinds for corruption, and reports a
/// lack of resources as an I/O error with the operating system's message.
fn database_is_damaged(error: &rocksdb::Error) -> bool {
    use rocksdb::ErrorKind as Kind;
    let text = error.as_ref();
    match error.kind() {
        Kind::Corruption | Kind::InvalidArgument | Kind::NotSupported | Kind::NotFound | Kind::Unknown => true,
        Kind::IOError => text.contains("No such file or directory") || text.contains("Input/output error"),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lack_of_resources_is_not_corruption() {
        let io = |code| Error::io("reading")(io::Error::from_raw_os_error(code));
        for (error, damage) in [
            (io(EIO), true),
            (io(28), false),
            (io(13), false),
            (Error::Closed, false),
            (Error::MarkLost { detail: String::new() }, false),
            (Error::NewerFormat { found: 2, newest: 1 }, false),
            (Error::damaged("row", "bad"), true),
        ] {
            assert_eq!(error.is_damage(), damage, "{error}");
        }
        // Errors produced by RocksDB itself.
        let dir = tempfile::tempdir().unwrap();
        let mut options = rocksdb::Options::default();
        options.create_if_missing(false);
        let missing = rocksdb::DB::open(&options, dir.path().join("none")).unwrap_err();
        assert!(database_is_damaged(&missing), "{missing}");
        options.create_if_missing(true);
        let held = rocksdb::DB::open(&options, dir.path().join("held")).unwrap();
        let busy = rocksdb::DB::open(&options, dir.path().join("held")).unwrap_err();
        assert!(!database_is_damaged(&busy), "{busy}");
        drop(held);
    }
}
