//! The last day of streams, readers and disks, for the charts of the console.
//!
//! ```text
//!   each node: counters, gauges ──► a round ──► rates ──► store: rings of 10 min, 1 h, 1 day ──► service
//!                                   └───────── on each voter of the controller ─────────────┘
//! ```
//! Holds: a value is about all shards of its stream, or it is a gap. The store stays within its share of the memory, and
//! nothing is written to a disk.
//!
//! Read in this order: [`ring`], [`store`], [`round`], [`collect`], [`copy`], [`service`].

mod collect;
mod copy;
mod ring;
mod round;
mod service;
mod store;

pub use service::History;
