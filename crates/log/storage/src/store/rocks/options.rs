//! RocksDB's options, with their reasons.

use std::path::Path;

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, BlockBasedPinningTier, Cache, CompactionOptions, DBCompressionType,
    IngestExternalFileOptions, LogLevel, Options, ReadOptions, SstPartitionerFactory, WriteOptions,
};

use super::layout::BUCKET_PREFIX_BYTES;
use super::plan::Step;
use super::{RocksOptions, direct_io};

const MIB: usize = 1024 * 1024;
/// Smaller values stay in the tree.
const BLOB_BYTES_MIN: u64 = 1024;
/// Bytes of a blob file. RocksDB deletes whole files, so smaller ones free space sooner.
const BLOB_FILE_BYTES: u64 = 72 * MIB as u64;
/// Each flush creates files, so there are few, large write buffers. One fits into a blob file.
const WRITE_BUFFER_BYTES_MAX: usize = 64 * MIB;
/// The block cache and the open tables each get this fraction of the memory, and the write buffers get the rest.
const MEMORY_FRACTION: usize = 8;
/// About what an open table takes outside the block cache.
const OPEN_FILE_BYTES: usize = 4096;
const OPEN_FILES_MIN: u64 = 32;
const OPEN_FILES_MAX: u64 = 4096;

/// Options of the database in `dir`. With `direct_io`, it writes past the page cache if the file system can do it.
pub(super) fn database(dir: &Path, RocksOptions { memory_bytes, direct_io }: RocksOptions) -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_atomic_flush(true);
    // One flushes, and one compacts the metadata.
    options.set_max_background_jobs(2);
    // A compaction would otherwise allocate the size of its input, although most of that may be dropped.
    options.set_allow_fallocate(false);
    // The default is 1 GiB. RocksDB raises the limit in proportion to the number of files.
    options.set_max_manifest_file_size(4 * MIB);
    options.set_avoid_unnecessary_blocking_io(true);
    options.set_max_open_files(open_files(memory_bytes));
    options.set_log_level(LogLevel::Warn);
    options.set_keep_log_file_num(4);
    options.set_max_log_file_size(4 * MIB);
    options.set_stats_dump_period_sec(0);
    if direct_io && direct_io::works_in(dir) {
        // With buffered writes the disk would write the flush's dirty pages before the write-ahead log's sync.
        options.set_use_direct_io_for_flush_and_compaction(true);
    } else {
        options.set_bytes_per_sync(MIB as u64);
    }
    options
}

/// The block cache of all column families, which also contains the indexes of their tables.
pub(super) fn cache(memory_bytes: usize) -> Cache {
    Cache::new_lru_cache(memory_bytes / MEMORY_FRACTION)
}

/// Options for entries.
pub(super) fn log(memory_bytes: usize, cache: &Cache) -> Options {
    let mut options = tree(cache, BlockBasedIndexType::TwoLevelIndexSearch);
    let buffers_bytes = memory_bytes - 2 * (memory_bytes / MEMORY_FRACTION);
    options.set_write_buffer_size(WRITE_BUFFER_BYTES_MAX.min(buffers_bytes / 2));
    options.set_max_write_buffer_number((buffers_bytes / WRITE_BUFFER_BYTES_MAX).max(2) as i32);
    options.set_disable_auto_compactions(true);
    options.set_sst_partitioner_factory(&SstPartitionerFactory::fixed_prefix(BUCKET_PREFIX_BYTES));
    // With dynamic levels, a small store would put every ingested tombstone into level 0.
    options.set_level_compaction_dynamic_level_bytes(false);
    options.set_enable_blob_files(true);
    options.set_min_blob_size(BLOB_BYTES_MIN);
    options.set_blob_file_size(BLOB_FILE_BYTES);
    options.set_blob_compression_type(DBCompressionType::None);
    options.set_enable_blob_gc(false);
    options
}

pub(super) fn meta(cache: &Cache) -> Options {
    let mut options = tree(cache, BlockBasedIndexType::BinarySearch);
    options.set_write_buffer_size(4 * MIB);
    options
}

/// The options of both column families. RocksDB's write stalls are off: the mover is the only writer and has its own
/// back-pressure.
fn tree(cache: &Cache, index: BlockBasedIndexType) -> Options {
    let mut tables = BlockBasedOptions::default();
    tables.set_block_cache(cache);
    tables.set_index_type(index);
    tables.set_cache_index_and_filter_blocks(true);
    tables.set_top_level_index_pinning_tier(BlockBasedPinningTier::FlushAndSimilar);
    let mut options = Options::default();
    options.set_block_based_table_factory(&tables);
    options.set_compression_type(DBCompressionType::None);
    // The metadata is rarely read, so it need not be merged often.
    options.set_level_zero_file_num_compaction_trigger(12);
    options.set_level_zero_slowdown_writes_trigger(1 << 20);
    options.set_level_zero_stop_writes_trigger(1 << 20);
    options.set_soft_pending_compaction_bytes_limit(0);
    options.set_hard_pending_compaction_bytes_limit(0);
    options
}

pub(super) fn write() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options
}

/// Options for reading entries. Each value has a checksum of its own, but RocksDB must verify its checksums, too: it
/// parses a block before it returns a value, and a damaged block could crash the process.
pub(super) fn read() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_verify_checksums(true);
    options.fill_cache(false);
    options.set_total_order_seek(true);
    options
}

pub(super) fn compaction(step: &Step) -> CompactionOptions {
    let mut options = CompactionOptions::default();
    options.set_compression(DBCompressionType::None);
    options.set_allow_trivial_move(step.is_move);
    options.set_output_file_size_limit(step.table_bytes_max);
    options
}

/// Options for a table that contains only a range tombstone.
pub(super) fn tombstone() -> Options {
    let mut options = Options::default();
    options.set_compression_type(DBCompressionType::None);
    options
}

pub(super) fn ingestion() -> IngestExternalFileOptions {
    let mut options = IngestExternalFileOptions::default();
    options.set_move_files(true);
    options.set_fill_cache(false);
    options
}

/// How many tables and blob files stay open: an eighth of the process's limit, so that several stores fit in one
/// process, and no more than fit into their share of the memory.
fn open_files(memory_bytes: usize) -> i32 {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current.unwrap_or(u64::MAX);
    (limit / 8).min((memory_bytes / MEMORY_FRACTION / OPEN_FILE_BYTES) as u64).clamp(OPEN_FILES_MIN, OPEN_FILES_MAX)
        as i32
}
