//! One shard replica, the host that runs the replicas of a node, and their gRPC service.
//!
//! This crate defines what a shard is: admission and order of appends, sequence numbers, duplicates, the
//! state on which its replicas agree, committed reads and tails, sealing and trimming. The catalog
//! decides where replicas run, and passes its decisions to this crate as [`ReplicaSpec`](thalweg_catalog::ReplicaSpec)s.
//!
//! Read in this order: [`command`] (what the log contains), [`state`] (what it means), [`append`],
//! [`read`], [`cursor`] (positions of consumer groups), [`queue`], [`host`], [`service`]. `load` fills the shards of a
//! restored backup, `size` counts bytes, `led_log` is what tiering uses, and `tables` lets one shard keep the lease tables.
//! `calls` recognizes the retries of AWS SDKs. [`agreement`] compares the replicas of a shard, and repairs them.

pub mod agreement;
pub mod append;
mod calls;
pub mod command;
pub mod cursor;
pub mod host;
mod led_log;
mod load;
pub mod metrics;
mod node;
mod options;
pub mod queue;
pub mod read;
mod replica;
pub mod service;
mod size;
pub mod state;
mod tables;
#[cfg(test)]
mod testing;
mod topic;

pub use calls::FetchCalls;
pub use cursor::lag::CursorStart;
pub use host::ShardHost;
pub use host::scan::Scan;
pub use led_log::compacted::AdoptError;
pub use led_log::{ChangeError, LedLog};
pub use load::{LoadError, LoadedBatch, LoadedPage};
pub use options::Options;
pub use replica::Replica;
pub use replica::compaction::BaseError;
pub use replica::extract::{ExtractError, extract_records};
pub use replica::withdrawn::{WithdrawnError, WithdrawnReader};
pub use service::{
    Directory, LeaderCheck, Located, RecordApi, cursor_service, load_service, partition_service, queue_shard_service,
    record_service, table_service, traffic_service,
};
pub use size::gate::{SizeGate, SizeGrant, SizeGrants};
pub use size::{Amount, ShardBytes};
pub use state::{Base, Bases, ClosedBase};
pub use topic::inherited::FindCommits;
pub use topic::starts::StartOffsets;
