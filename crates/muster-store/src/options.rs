//! Options of the store.

use std::path::PathBuf;
use std::time::Duration;

/// Settings of a [`crate::Store`].
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// The data directory, which is created if it does not exist.
    pub dir: PathBuf,
    /// The maximum bytes of recent log entries cached in memory. Entries that have not been synced stay in memory even
    /// above this limit. Default 16 MiB.
    pub tail_bytes_max: usize,
    /// The bytes of queued appends above which `append` blocks its caller. Default 64 MiB.
    pub queue_bytes_max: usize,
    /// The maximum bytes of appends that share one write and sync. A single append may be larger. Default 4 MiB.
    pub group_bytes_max: usize,
    /// The bytes of recent log entries that are verified on open. Older entries are verified when they are read.
    /// Default 64 MiB.
    pub verify_bytes: usize,
    /// The interval between syncs of each copy of the high-water mark, the separate record of the log's end that reveals
    /// lost entries. A vote or a truncation always syncs it. After a power failure, the loss of entries can go
    /// undetected only if they were written within this interval. Default 200 ms.
    pub mark_interval: Duration,
    /// The number of bytes that checkpoints may write to the state database before it is flushed to disk. Default 32
    /// MiB.
    pub flush_bytes: usize,
    /// The time since the last flush of the state database to disk after which a checkpoint triggers another flush.
    /// This bounds the log replay after a restart. Default 10 s.
    pub flush_interval: Duration,
    /// The bytes that should stay free on the file system. Below this, the cluster rejects new jobs, and below a
    /// quarter of it, this node accepts no log entries. `None` means the smaller of 512 MiB and 5% of the file system,
    /// and 0 disables the check. Default `None`.
    pub disk_reserve: Option<u64>,
    /// The highest feature level that a data directory may have for the store to open it. Default
    /// [`muster_core::LEVEL_MAX`].
    pub level_max: u32,
    /// The memory in bytes that live jobs may use before the payloads of waiting jobs are paged out to files. With 0,
    /// all payloads stay in memory. Default 512 MiB.
    pub payloads_max: u64,
    /// The size of RocksDB's block cache for the checkpointed state and the job history. Default 64 MiB.
    pub cache_bytes: usize,
    /// The memory of the waiting jobs above which a checkpoint evicts some of them to disk. Default 64 MiB.
    pub resident_max: u64,
    /// The size of the block cache for cold jobs, which stays empty without them. Default 32 MiB.
    pub cold_cache_bytes: usize,
    /// The maximum number of files that the databases may have open at once. Default 512.
    pub files_max: usize,
    /// The size of the log database's write buffer. Up to four buffers are used while the disk is slow. Default 8 MiB.
    pub log_buffer_bytes: usize,
}

impl StoreOptions {
    /// Returns the default options for a data directory.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            tail_bytes_max: 16 << 20,
            queue_bytes_max: 64 << 20,
            group_bytes_max: 4 << 20,
            verify_bytes: 64 << 20,
            mark_interval: Duration::from_millis(200),
            flush_bytes: 32 << 20,
            flush_interval: Duration::from_secs(10),
            disk_reserve: None,
            level_max: muster_core::LEVEL_MAX,
            payloads_max: 512 << 20,
            cache_bytes: 64 << 20,
            resident_max: 64 << 20,
            cold_cache_bytes: 32 << 20,
            files_max: 512,
            log_buffer_bytes: 8 << 20,
        }
    }

    /// Returns the log database's share of [`Self::files_max`]. The log has few files, because it is purged.
    pub(crate) fn log_files_max(&self) -> usize {
        self.files_max / 5
    }

    /// Returns each state database's share of the open files. Two are open while a snapshot is being installed.
    pub(crate) fn state_files_max(&self) -> usize {
        2 * self.files_max / 5
    }
}
