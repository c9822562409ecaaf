//! The column families of the state database, and their RocksDB options.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use muster_core::ColdFamily;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, CompactionDecision, DBCompressionType,
    Options,
};

use super::history;
use crate::{Error, Result};

/// The column family for the applied position and membership, purges in progress, the audit log and statistics.
const META: &str = "default";
/// The column family for all rows of the checkpointed state except live jobs, keyed by [`crate::codec::encode_key`].
pub(super) const ROWS: &str = "rows";
/// The column family for live jobs, keyed like the other state rows. New jobs have the greatest ids, so in a family of
/// their own, the files of a growing queue do not overlap and are not rewritten.
pub(super) const JOBS: &str = "jobs";
/// The column family for finished jobs and their indexes, grouped by expiry time into buckets that are deleted as a
/// whole. The jobs of release 0.1 precede the buckets.
pub(super) const HISTORY: &str = "history";
/// The column family for the index from job id to history key, used only for the jobs of release 0.1.
pub(super) const IDS: &str = "ids";
/// The column family for the index from tenant and idempotency key to finished job.
pub(super) const KEYS: &str = "keys";

pub(super) const FAMILIES: [&str; 6] = [META, ROWS, JOBS, HISTORY, IDS, KEYS];
/// The families of the cold jobs, in the order of [`ColdFamily`]. A restart reads all of `JOBS` but almost nothing of
/// these, and each has a different access pattern. They exist only if the database has ever had a cold job.
pub(super) const COLD: [(ColdFamily, &str); 3] = [
    (ColdFamily::Records, "cold_records"),
    (ColdFamily::Ordered, "cold_ordered"),
    (ColdFamily::Keyed, "cold_keyed"),
];

/// The age at which files of idempotency keys are compacted. Most of their keys have expired by then.
const KEYS_AGE_SECONDS: u64 = 36 * 3_600;
/// The age at which a file of cold jobs is compacted into the next level.
const COLD_COMPACTION_AGE_SECONDS: u64 = 6 * 3_600;

/// Extra RocksDB options for the live jobs. Job ids are roughly sequential, so the memtable searches from the previous
/// insertion instead of from the top.
const JOBS_OPTIONS: &str = "memtable_insert_with_hint_prefix_extractor=rocksdb.FixedPrefix.1";
/// Extra RocksDB options for the job history. The first nine bytes of a history key are its expiry bucket and record
/// type, and most keys are sequential within that prefix. Files that contain a single prefix therefore rarely overlap,
/// and RocksDB moves them to the next level without a rewrite.
const HISTORY_OPTIONS: &str = "memtable_insert_with_hint_prefix_extractor=rocksdb.FixedPrefix.9;\
                               sst_partitioner_factory={id=SstPartitionerFixedPrefixFactory;length=9}";
/// The Zstandard level for the job history. Compared with the default level and 4 KiB blocks, this level and
/// `HISTORY_BLOCK_BYTES` need about half the CPU time for a similar compression ratio. The level also applies to LZ4,
/// which a positive level would replace with the much slower LZ4HC.
const HISTORY_COMPRESSION_LEVEL: i32 = -1;
const HISTORY_BLOCK_BYTES: usize = 16 << 10;

/// Describes all column families. Compaction drops the idempotency keys that have expired at `time`.
pub(super) fn all(cache: &Cache, time: &Arc<AtomicU64>) -> Result<Vec<ColumnFamilyDescriptor>> {
    let describe = |name| {
        let mut options = options(name, cache)?;
        match name {
            HISTORY => limit_history_rewrites(&mut options),
            KEYS => drop_expired_keys(&mut options, Arc::clone(time)),
            _ => {}
        }
        Ok(ColumnFamilyDescriptor::new(name, options))
    };
    FAMILIES.into_iter().map(describe).collect()
}

fn options(name: &str, cache: &Cache) -> Result<Options> {
    // The `rocksdb` crate has no setters for these options.
    let text = match name {
        JOBS => JOBS_OPTIONS,
        HISTORY => HISTORY_OPTIONS,
        _ => "",
    };
    let options = Options::default().get_options_from_string(text);
    let mut options = options.map_err(Error::database("preparing options"))?;
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_bloom_filter(10.0, false);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    table.set_format_version(5);
    if [HISTORY, IDS, KEYS].contains(&name) {
        partition_index_and_filter(&mut table);
    }
    if name == HISTORY {
        table.set_block_size(HISTORY_BLOCK_BYTES);
    }
    options.set_block_based_table_factory(&table);
    options.set_compression_type(DBCompressionType::Lz4);
    // Compacting a third as often as the default saves a sixth of the CPU time while a queue grows. Bloom filters keep
    // reads fast with twelve files.
    options.set_level_zero_file_num_compaction_trigger(12);
    options.set_write_buffer_size(64 << 20);
    // Compactions rewrite whole files and backups upload whole files, so small files keep both proportional to the changes.
    options.set_target_file_size_base(8 << 20);
    Ok(options)
}

/// The indexes and filters of a large history or backlog exceed the cache, so a miss must read only a small part of one.
fn partition_index_and_filter(table: &mut BlockBasedOptions) {
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_pin_top_level_index_and_filter(true);
}

fn limit_history_rewrites(options: &mut Options) {
    // A flushed file spans all prefixes, so its compaction rewrites the whole base level. That level must stay small.
    options.set_max_bytes_for_level_base(32 << 20);
    // History is stored for days, so it is worth Zstandard. RocksDB moves a file only between levels that use the same
    // compression. The last entry applies to all deeper levels.
    options.set_compression_per_level(&[DBCompressionType::Lz4, DBCompressionType::Zstd]);
    // The other arguments are RocksDB's defaults.
    options.set_compression_options(-14, HISTORY_COMPRESSION_LEVEL, 0, 0);
}

fn drop_expired_keys(options: &mut Options, time: Arc<AtomicU64>) {
    options.set_periodic_compaction_seconds(KEYS_AGE_SECONDS);
    options.set_compaction_filter(c"free keys", move |_, _: &[u8], value: &[u8]| {
        let time = time.load(Ordering::Relaxed);
        match history::decode_holder(value) {
            Ok(holder) if history::is_free(holder.enqueued_at, time) => CompactionDecision::Remove,
            _ => CompactionDecision::Keep,
        }
    });
}

/// Returns the options of a family of cold jobs.
pub(super) fn cold_options(family: ColdFamily, cache: &Cache) -> Result<Options> {
    // Files do not mix kinds of entries, so that a compaction of one kind does not rewrite the others.
    let text = format!("{JOBS_OPTIONS};sst_partitioner_factory={{id=SstPartitionerFixedPrefixFactory;length=1}}");
    let mut options = Options::default()
        .get_options_from_string(text)
        .map_err(Error::database("preparing options"))?;
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_cache_index_and_filter_blocks(true);
    table.set_format_version(5);
    table.set_bloom_filter(10.0, false);
    partition_index_and_filter(&mut table);
    options.set_memtable_whole_key_filtering(true);
    options.set_memtable_prefix_bloom_ratio(0.02);
    if family == ColdFamily::Records {
        table.set_block_size(8 << 10);
        // Records are read only through an index, so a lookup that reaches the last level never misses.
        options.set_optimize_filters_for_hits(true);
    }
    options.set_block_based_table_factory(&table);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_level_zero_file_num_compaction_trigger(10);
    // A flush waits at the first of these limits, and `apply` then waits for the checkpoint. They must allow for the
    // files that accumulate while another family is being compacted.
    options.set_level_zero_slowdown_writes_trigger(40);
    options.set_level_zero_stop_writes_trigger(60);
    options.set_max_bytes_for_level_base(128 << 20);
    options.set_target_file_size_base(16 << 20);
    // Compactions weight deletions by the size of the deleted values, which frees most space during a drain. This frees
    // the rest. Compacting every file with many deletions at once would rewrite the base level after each flush.
    options.set_ttl(COLD_COMPACTION_AGE_SECONDS);
    Ok(options)
}

#[cfg(test)]
mod tests {
    use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};

    use super::*;

    #[test]
    fn miss_reads_little_of_a_filter_that_exceeds_the_cache() {
        for family in [HISTORY, IDS, KEYS] {
            let dir = tempfile::tempdir().unwrap();
            let mut options = options(family, &Cache::new_lru_cache(16 << 10)).unwrap();
            options.create_if_missing(true);
            let db = rocksdb::DB::open(&options, dir.path()).unwrap();
            let mut batch = rocksdb::WriteBatch::default();
            for key in 0..50_000_u128 {
                batch.put((2 * key).to_be_bytes(), []);
            }
            db.write(batch).unwrap();
            // The filters of a flushed file stay in memory until a compaction rewrites it.
            let mut rewrite = rocksdb::CompactOptions::default();
            rewrite.set_bottommost_level_compaction(rocksdb::BottommostLevelCompaction::Force);
            db.compact_range_opt(None::<&[u8]>, None::<&[u8]>, &rewrite);
            set_perf_stats(PerfStatsLevel::EnableCount);
            let mut reads = PerfContext::default();
            reads.reset();
            assert_eq!(db.get(50_001_u128.to_be_bytes()).unwrap(), None);
            let bytes = reads.metric(PerfMetric::BlockReadByte);
            assert!((1..16 << 10).contains(&bytes), "{family}: {bytes} bytes");
        }
    }
}
