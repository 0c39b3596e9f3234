//! Shard replicas on real Raft groups, with gRPC on loopback, the real write-ahead log, the memory record
//! store, and a clock that the test sets.

mod agreement;
mod append;
mod compaction;
mod cursors;
mod deleted_records;
mod encryption;
mod feature_levels;
mod group_lag;
mod load;
mod merged;
#[allow(dead_code, unreachable_pub, reason = "shared with other test programs")]
#[path = "../../../../../chaos/sandbox/src/notice.rs"]
mod notice;
mod read;
mod replicas;
mod reshard;
mod retention;
mod service;
mod subscriptions;
mod support;
mod topics;
