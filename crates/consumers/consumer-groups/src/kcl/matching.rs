//! Which streams an application may be reading, according to the catalog. Pure.
//!
//! The leases of an application with one stream do not name it. A checkpoint contains the second in which its shard was
//! created, a lease contains the shard's hash range, and a fan-out consumer has the application's name.

use std::sync::Arc;

use thalweg_catalog::{Catalog, Stream};
use thalweg_types::SequenceNumber;

use super::checkpoints::{KclCheckpoints, owns};

/// Most checkpoints that are compared with a stream.
const SAMPLES_MAX: usize = 4;

impl KclCheckpoints {
    /// The checkpoints of the newest shards that are sequence numbers.
    pub(super) fn samples(&self) -> Vec<SequenceNumber> {
        self.leases.values().rev().filter_map(|lease| lease.checkpoint.parse().ok()).take(SAMPLES_MAX).collect()
    }

    /// The stream that the lease keys or the table's tag name.
    pub(super) fn named_stream(&self) -> Option<&str> {
        self.prefix.split(':').nth(1).or(self.table.stream.as_deref())
    }

    pub(super) fn candidates<'c>(&self, catalog: &'c Catalog) -> Vec<&'c Arc<Stream>> {
        let samples = self.samples();
        let named = self.named_stream();
        let has_consumer = |stream: &Stream| stream.consumers.contains_key(&self.table.name);
        let has_sample = |stream: &Stream| {
            samples.iter().any(|number| match stream.shards.get(number.shard()) {
                Some(shard) => owns(shard, *number),
                // The shard may have expired.
                None if number.shard() >= stream.next_shard => false,
                None => number.created_secs() == stream.created_at.secs() || has_consumer(stream),
            })
        };
        let is_candidate = |stream: &Stream| match named {
            Some(name) if stream.name.as_str() != name && stream.name.local() != name => false,
            _ if !samples.is_empty() => has_sample(stream),
            _ => named.is_some() || self.fits(stream),
        };
        let readable = catalog.streams().filter(|stream| stream.serves() && !stream.name.is_internal());
        let mut candidates = Vec::from_iter(readable.filter(|stream| is_candidate(stream)));
        prefer(&mut candidates, |stream| self.fits(stream));
        prefer(&mut candidates, has_consumer);
        prefer(&mut candidates, |stream| Some(stream.name.as_str()) == named);
        candidates
    }

    /// Whether the stream has, or has had, shards with the numbers and hash ranges of all leases.
    fn fits(&self, stream: &Stream) -> bool {
        self.leases.iter().rev().all(|(id, lease)| match (stream.shards.get(*id), &lease.range_end) {
            (Some(shard), Some(end)) => end.parse().ok() == Some(shard.range.end()),
            _ => *id < stream.next_shard,
        })
    }
}

/// Keeps only the preferred candidates, unless there are none.
pub(super) fn prefer(candidates: &mut Vec<&Arc<Stream>>, is_preferred: impl Fn(&Stream) -> bool) {
    if candidates.len() > 1 && candidates.iter().any(|stream| is_preferred(stream)) {
        candidates.retain(|stream| is_preferred(stream));
    }
}
