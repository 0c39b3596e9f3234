//! Whole clusters in one process, on a simulated network, clocks, disks and randomness. Everything
//! follows from one plan, which a seed draws.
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
//! Read the modules in this order: [`plan`] and [`features`] (what a run consists of), [`generator`] (how a seed draws
//! them), [`machine`] and [`node`] (what runs), [`director`] (the loop), [`faults`], [`marks`], [`workload`],
//! [`invariants`], [`seed_result`]. Then [`sweep`] and [`shrink`], which run many plans, and [`recorded`].

pub mod bucket;
pub mod clock;
pub mod director;
pub mod elsewhere;
pub mod faults;
pub mod features;
pub mod generator;
pub mod invariants;
pub mod key_files;
pub mod links;
pub mod logs;
pub mod machine;
pub mod marks;
pub mod network;
pub mod node;
pub mod plan;
mod process;
pub mod progress;
pub mod recorded;
pub mod seed_result;
pub mod shrink;
pub mod storage;
pub mod store;
pub mod sweep;
pub mod trace;
pub mod workload;
pub mod world;

pub use director::{Files, run};
pub use generator::Request;
pub use plan::Plan;
pub use seed_result::SeedResult;
