//! The basic types of all other crates: names, ids, positions, records, batches, limits and time.
//!
//! This crate contains values and their rules. It has no I/O, no async code, no protobuf and no
//! configuration. Every type is validated when it is created, so every value is valid.
//!
//! Read in this order: [`StreamName`] and [`ShardId`], [`HashKey`] and [`HashRange`] (which shard a
//! record belongs to), [`SequenceNumber`] (the position of a record), [`RecordBatch`] (the encoding of
//! records), [`Clock`] (the only source of time).

mod attribute_fields;
mod backoff;
mod batch;
mod bucket;
mod bucket_name;
pub mod calls;
mod clock;
mod encryption_key;
mod hash_key;
mod ids;
pub mod limits;
mod partition_term;
mod partitions;
mod pattern;
mod reader_counts;
mod record_view;
pub mod secrets;
mod sequence_number;
mod serde_text;
mod shard_id;
mod stream_name;
mod visible;

pub use attribute_fields::{AttributeFields, HeaderFields};
pub use backoff::Backoff;
pub use batch::compression;
pub use batch::{
    AttributeError, AttributeView, Attributes, BaseBounds, BaseBuilder, BaseClosing, BaseCut, BasePosition,
    BasePositions, BaseSummary, BatchBuilder, BatchError, BatchFormat, BatchOffsets, BatchSummary, Envelope, Header,
    Marks, OMITTED_HEADERS, OriginalKey, PACKED_MAGIC, Record, RecordBatch, RecordRef, Records, Run, Salt, TRACEPARENT,
    TombstoneMark, TopicBatch, TopicRecord, crc32c, is_base, is_encrypted, is_extended, looks_packed,
};
pub use bucket::Bucket;
pub use bucket_name::{BucketName, StorageApi};
pub use clock::{Agreement, Clock, ManualClock, SystemClock, UnixMillis};
pub use encryption_key::{KeyFingerprint, KeyFingerprintError, KeyName, KeyNameError, KeyReference, KeyVersion};
pub use hash_key::{HashKey, HashKeyError, HashRange};
pub use ids::{GroupId, Incarnation, NodeId, ProducerId, ProducerIdError, StreamId};
pub use partition_term::PartitionTerm;
pub use partitions::{Partition, PartitionLayout, PartitionRange, Partitions};
pub use pattern::matches_pattern;
pub use reader_counts::{ERROR_BYTES_MAX, ReaderCounts, ReaderError, Tally};
pub use record_view::RecordView;
pub use sequence_number::{SequenceNumber, SequenceNumberError};
pub use shard_id::{ShardId, ShardIdError};
pub use stream_name::{StreamName, StreamNameError};
pub use visible::{trim_invisible, visible};
