//! The limits of the protocol. Configurable limits are in the options of each crate.

/// Most open shards of a stream.
pub const SHARDS_PER_STREAM_MAX: u32 = 10_000;
/// Most characters (not bytes) of a partition key; at least one.
pub const PARTITION_KEY_CHARS_MAX: usize = 256;
/// Most bytes of one record, data and partition key together, if the stream sets no limit.
pub const RECORD_BYTES_DEFAULT_MAX: usize = 1024 * 1024;
/// Largest limit on the size of a record that a stream can set (10 MiB).
pub const RECORD_BYTES_MAX: usize = 10 * 1024 * 1024;
/// Most bytes of the name of a header. Otherwise only the size of the record limits its headers.
pub const HEADER_NAME_BYTES_MAX: usize = u16::MAX as usize;

/// Most partitions of a topic.
pub const PARTITIONS_MAX: u32 = 10_000;

/// Most bytes of the text that a consumer of Kafka saves with an offset.
pub const COMMIT_TEXT_BYTES_MAX: usize = 4_096;

/// Most bytes of an encoded record batch: the largest record and its framing.
pub const BATCH_BYTES_MAX: usize = RECORD_BYTES_MAX + 64 * 1024;
/// Most bytes that encryption adds to a batch.
pub const ENVELOPE_BYTES_MAX: usize = 2 * 1024;
/// Most bytes of a batch as it is replicated and stored, which may be encrypted.
pub const STORED_BATCH_BYTES_MAX: usize = BATCH_BYTES_MAX + ENVELOPE_BYTES_MAX;
/// Most bytes of a data key that AWS KMS has encrypted. Those of AWS have about 200.
pub const WRAPPED_KEY_BYTES_MAX: usize = 1024;
/// Most keys in the encryption key file.
pub const FILE_KEYS_MAX: usize = 4_096;
/// Most records in one batch. The record part of a sequence number has 20 bits, and its highest value
/// stands for "after this batch", so no record may have it.
pub const BATCH_RECORDS_MAX: usize = (1 << 20) - 1;
/// Most batches with records in the base of one shard of a compacted topic.
pub const BASE_BATCHES_MAX: usize = 32_768;
/// Shortest retention, in hours.
pub const RETENTION_HOURS_MIN: u32 = 24;
/// Longest retention, in hours (365 days).
pub const RETENTION_HOURS_MAX: u32 = 8_760;
/// Longest limited retention of a topic, in hours (100 years).
pub const TOPIC_RETENTION_HOURS_MAX: u32 = 100 * RETENTION_HOURS_MAX;
/// The retention of a topic whose records never expire.
pub const RETENTION_HOURS_UNLIMITED: u32 = u32::MAX;
/// Retention of a topic that is created without one through Kafka's protocol, in hours (7 days).
pub const TOPIC_RETENTION_HOURS_DEFAULT: u32 = 7 * 24;
/// Default number of replicas of a shard. There are never more replicas than nodes.
pub const REPLICATION_DEFAULT: u32 = 3;
/// Most replicas of a shard.
pub const REPLICATION_MAX: u32 = 7;
