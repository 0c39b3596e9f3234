//! What a table already contains, for a delivery that did not write it.

use std::collections::BTreeMap;

use thalweg_types::ShardId;

use crate::positions::Position;

/// The rows and the writers of a table. The default describes a table that does not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    /// Whether the table contains any row.
    pub has_rows: bool,
    /// All writers whose positions the table stores, including those of deleted deliveries.
    pub writers: Vec<KnownWriter>,
}

/// The positions that a table stores for one writer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownWriter {
    /// See [`Batch::writer`](crate::Batch::writer).
    pub name: String,
    /// Its position in each shard.
    pub positions: BTreeMap<ShardId, Position>,
    /// Whether the positions were written for an earlier table of the same name. They do not count until they are
    /// [attached](crate::Sink::attach).
    pub is_detached: bool,
}
