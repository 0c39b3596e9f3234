//! The parts of a backup that are older than the backup itself, because they could not be copied when it was made.
//!
//! Holds: a backup with a stale part [is partial](Backup::is_partial), also for earlier versions, which do not know these fields.

use serde::{Deserialize, Serialize};
use thalweg_types::StreamName;

use crate::{Backup, StreamInBackup};

/// How old a stream or the lease tables in a backup are, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stale {
    /// The backup has all records that were acknowledged before this time, in milliseconds since the epoch. It may have
    /// later ones too. For a stream that was never copied, this is its creation time.
    pub complete_until_ms: u64,
    /// The cause and the remedy. It may name shards and objects.
    pub why: String,
}

impl Backup {
    /// The streams that could not be copied completely.
    pub fn stale_streams(&self) -> impl Iterator<Item = (&StreamName, &Stale)> {
        self.streams.iter().filter_map(|stream| Some((&stream.name, stream.stale.as_ref()?)))
    }

    /// Whether it has every stream and the lease tables of its cluster, each either current or carried over from the
    /// backup before it. Such a backup supersedes all earlier ones, even if it is partial.
    pub fn lists_everything(&self) -> bool {
        let is_listed = |stream: &StreamInBackup| {
            self.without_majority || stream.missing_shards.is_empty() || stream.stale.is_some()
        };
        let has_tables = !self.missing_tables || self.tables_stale.is_some();
        self.all_streams && has_tables && self.missing_streams.is_empty() && self.streams.iter().all(is_listed)
    }
}
