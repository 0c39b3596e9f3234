//! RocksDB's options, with their reasons.

use std::path::Path;

use rocksdb::{
    BottommostLevelCompaction, CompactOptions, DBCompressionType, LogLevel, Options, ReadOptions, WriteOptions,
};

use super::direct_io;

const MIB: usize = 1024 * 1024;
/// Smaller values stay in the tree.
const BLOB_BYTES_MIN: u64 = 1024;
/// Bytes of a blob file. RocksDB deletes whole files, so smaller ones free space sooner.
const BLOB_FILE_BYTES: u64 = 128 * MIB as u64;
const WRITE_BUFFERS_MAX: i32 = 4;
const OPEN_FILES_MIN: u64 = 32;
const OPEN_FILES_MAX: u64 = 4096;

/// Options of the database in `dir`. With `direct_io`, it writes past the page cache if the file system can do it.
pub(super) fn database(dir: &Path, direct_io: bool) -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_atomic_flush(true);
    // One flushes, one compacts for a reclaim pass, and one merges small files beside it.
    options.set_max_background_jobs(3);
    options.set_avoid_unnecessary_blocking_io(true);
    options.set_max_open_files(open_files());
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

/// Options for entries, of which at most `buffer_bytes` are in memory until they are written out.
pub(super) fn log(buffer_bytes: usize) -> Options {
    let mut options = tree();
    options.set_write_buffer_size(buffer_bytes / WRITE_BUFFERS_MAX as usize);
    options.set_max_write_buffer_number(WRITE_BUFFERS_MAX);
    options.set_enable_blob_files(true);
    options.set_min_blob_size(BLOB_BYTES_MIN);
    options.set_blob_file_size(BLOB_FILE_BYTES);
    options.set_blob_compression_type(DBCompressionType::None);
    options.set_enable_blob_gc(false);
    options
}

pub(super) fn meta() -> Options {
    let mut options = tree();
    options.set_write_buffer_size(4 * MIB);
    options
}

/// The options of both column families. RocksDB's write stalls are off: the mover is the only writer and has its own
/// back-pressure.
fn tree() -> Options {
    let mut options = Options::default();
    options.set_compression_type(DBCompressionType::None);
    // Tables contain little more than keys, so merging them less often hardly slows reads.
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

pub(super) fn reclaim() -> CompactOptions {
    let mut options = CompactOptions::default();
    options.set_exclusive_manual_compaction(false);
    // Includes the last level, except the files that this compaction has written there.
    options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
    options
}

/// How many tables and blob files stay open: an eighth of the process's limit, so that several stores fit in one
/// process.
fn open_files() -> i32 {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current.unwrap_or(u64::MAX);
    (limit / 8).clamp(OPEN_FILES_MIN, OPEN_FILES_MAX) as i32
}
