//! For the fronts of the nodes, which call the cluster for other clients. Applications need none of it.
//!
//! [`producers`] lets concurrent requests to a node share batches. [`charge`] counts the requests of the Kinesis front,
//! [`numbered`] appends plain records, and [`cursors`] keeps the positions of consumer groups. [`home`] reaches the
//! node's own replicas, and [`unopened`] leaves batches to clients that open them. [`partitions`] serves Kafka's.
//!
//! These calls are released, so they stay, hidden from the documentation. New ones belong in `internal`.

pub(crate) mod charge;
pub mod cursors;
pub(crate) mod home;
pub mod numbered;
pub mod partitions;
pub mod producers;
pub(crate) mod queue_shards;
pub(crate) mod unopened;
