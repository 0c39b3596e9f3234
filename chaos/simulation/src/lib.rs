//! Whole clusters in one process, on a simulated network, clocks, disks and randomness. Everything
//! follows from one seed.
//!
//! ```text
//!   Plan (from the seed) ──► Director ── steps ──► turmoil: one runtime a machine, one network
//!      cluster, workload,        │                    node-1 … node-N: thalweg_server::core::Core
//!      schedule of faults        │                    app: clients, readers, operations
//!                                ├─ applies faults to machines and links
//!                                ├─ checks invariants over all nodes, every few ticks
//!                                └─ at the end: heal, liveness, full reads, the checker ──► SeedResult
//! ```
//! # Rules for code in this crate
//! - Each seed needs a process of its own, because everything random and all time must come from the seed. [`run`]
//!   replaces the entropy and the clocks of the process (`mad-turmoil`), so that no library can read the real ones.
//! - Nothing here decides what a node does. The nodes run the production code, except for the sockets,
//!   the disk and the record store, which is in memory and gives RocksDB's guarantees.
//!
//! Read the modules in this order: [`plan`] (what a seed stands for), [`machine`] and [`node`] (what
//! runs), [`director`] (the loop), [`faults`], [`extras`], [`workload`], [`invariants`], [`seed_result`].
//! Then [`sweep`] and [`shrink`], which run many seeds.

pub mod bucket;
pub mod clock;
pub mod director;
pub mod elsewhere;
pub mod extras;
pub mod faults;
pub mod invariants;
pub mod key_files;
pub mod links;
pub mod logs;
pub mod machine;
pub mod network;
pub mod node;
pub mod plan;
pub mod progress;
pub mod seed_result;
pub mod shrink;
pub mod storage;
pub mod store;
pub mod sweep;
pub mod trace;
pub mod workload;
pub mod world;

pub use director::run;
pub use plan::{Plan, Request};
pub use seed_result::SeedResult;
