//! Reads the RocksDB properties that are exported as metrics.

/// The size and health of one RocksDB database. A property that RocksDB does not report is 0.
#[derive(Clone, Copy, Debug)]
pub struct DatabaseProperties {
    /// The size of all table files.
    pub sst_bytes: u64,
    /// The size of the active and unflushed memtables.
    pub memtable_bytes: u64,
    /// The memory that the block cache uses.
    pub block_cache_bytes: u64,
    /// The estimated bytes that compaction still has to rewrite.
    pub pending_compaction_bytes: u64,
    /// The compactions in progress.
    pub running_compactions: u64,
    /// Whether RocksDB is delaying or blocking writes.
    pub write_stalled: bool,
    /// The flushes and compactions that have failed since the database was opened.
    pub background_errors: u64,
}

impl DatabaseProperties {
    /// Collects the metrics of one RocksDB database. `values` returns the value of a named property in each column
    /// family.
    pub(crate) fn read(values: impl Fn(&str) -> Vec<u64>) -> Self {
        let sum = |name: &str| values(name).into_iter().sum::<u64>();
        // Every column family reports the value of the whole database for these properties.
        let shared = |name: &str| values(name).into_iter().max().unwrap_or(0);
        Self {
            sst_bytes: sum("rocksdb.total-sst-files-size"),
            memtable_bytes: sum("rocksdb.cur-size-all-mem-tables"),
            block_cache_bytes: shared("rocksdb.block-cache-usage"),
            pending_compaction_bytes: sum("rocksdb.estimate-pending-compaction-bytes"),
            running_compactions: shared("rocksdb.num-running-compactions"),
            write_stalled: shared("rocksdb.is-write-stopped") > 0 || shared("rocksdb.actual-delayed-write-rate") > 0,
            background_errors: shared("rocksdb.background-errors"),
        }
    }
}
