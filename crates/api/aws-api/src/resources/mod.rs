//! The streams, shards and consumers that a request names.
//!
//! [`subject`] collects their names before the request is authorized, and [`freshness`] makes sure that this node's
//! catalog knows them. Handlers then look them up with [`target`] and [`resource`]. [`shard_ends`] checks the sequence
//! numbers that a request names.

pub(crate) mod freshness;
pub(crate) mod resource;
pub(crate) mod shard_ends;
pub(crate) mod subject;
pub(crate) mod target;
