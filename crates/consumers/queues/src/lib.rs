//! Queues: any worker gets any record of a stream, and acknowledges each one by itself.
//!
//! ```text
//!   worker ── Receive ──► any node ──┬─ supply: which shards have visible records? ◄── watch ◄── their leaders
//!                                    └─ take ──► the leader of one of them ──► an entry in its log
//!          ── Ack, Extend, Reject ──► any node ── by the shard in each receipt ──► its leader ──► an entry
//! ```
//! The shards decide and remember everything. What a node knows of their supply only saves calls: if it is wrong, a
//! receive takes longer.
//!
//! Read in this order: `image`, `supply`, `watch`, `receive`, `settle`, `admin`.

mod admin;
mod counts;
mod image;
mod receive;
mod service;
mod settle;
mod supply;
mod watch;

pub use admin::check_settings;
pub use counts::{QueueCounts, Served};
pub use service::QueueApi;
