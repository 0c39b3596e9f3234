//! Streams and their shards.
//!
//! A [`stream`] owns its [`shards`], each of which is a [`shard`] with a place in the stream's [`lineage`].
//! [`index`] finds streams by name and by id. [`create`] is the workflow that opens a new stream, and
//! [`desired`] derives which replicas a node has to run. A [`definition`] is what a backup keeps of a stream. A
//! [`topic`] is a stream with partitions, and [`partition_layouts`] says which of them each shard has.
//! [`tiered`] records lost objects and a lower retention that can be undone. [`origin`] identifies a topic across clusters.

pub mod create;
pub(crate) mod definition;
pub(crate) mod desired;
mod firehose;
pub(crate) mod index;
mod internal;
pub(crate) mod lineage;
pub(crate) mod origin;
pub(crate) mod partition_layouts;
pub(crate) mod shard;
pub(crate) mod shards;
pub(crate) mod size;
pub(crate) mod stream;
pub(crate) mod tiered;
pub(crate) mod topic;
pub(crate) mod traffic;
