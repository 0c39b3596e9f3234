//! Changes of a stream's shards.
//!
//! [`reshard`] is the workflow of one split or merge. [`scale`] plans the series of reshards that leads to a
//! number of shards, and [`on_demand`] decides by the measured [`rate`] when the cluster reshards by itself.
//! [`rollback`] replaces every shard after the disks were rolled back to a snapshot. [`repartition`] adds
//! partitions to a topic, or converts a stream into one.

pub mod on_demand;
pub(crate) mod rate;
pub(crate) mod repartition;
pub mod reshard;
pub mod rollback;
pub mod scale;
