//! Reading a whole stream: all its shards, through splits and merges.
//!
//! ```text
//!   routing image ──► Lineage ──► which shards may be read now ──► a reader each ──► Tail
//!                     (pure)                                          │
//!   Consumer (a Stream of batches) ◄── one queue, bounded in bytes ◄──┘
//! ```
//! Holds: each record is returned once and in order within its shard, through all failures. The first record of a
//! child comes after the last record of all its parents, so the records of a partition key keep their order
//! through splits and merges.

mod batches;
mod builder;
mod checkpoint;
mod coordinator;
mod ends;
mod error;
mod lineage;
mod newest;
mod pages;
mod reader;
mod skips;
mod user_records;

pub use batches::{ConsumedBatch, Consumer};
pub use builder::ConsumerBuilder;
pub use checkpoint::{Checkpoint, ShardProgress, StartPosition};
pub use ends::EndPosition;
pub use error::ConsumeError;
pub use pages::Pages;
pub use skips::BatchStart;
pub use user_records::{UserRecordBatch, UserRecordConsumer};

pub use crate::shard::read::ConsumedRecord;
