//! Finds the remainder of a compacted topic within a base, where records no longer have their log indexes.
//!
//! The records keep their offsets, so the standby's progress is also noted as an offset per partition.
//!
//! Holds: in doubt, a record counts as missing. A base has only the last value of each key, so that repeats no older value.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use thalweg_client::standby::SourceStream;
use thalweg_client::{StreamDefinition, StreamId, UnixMillis};
use thalweg_types::{Partition, TopicRecord};

/// Marks the id under which the standby notes offsets, with partitions in place of shards. No cluster assigns such ids.
const OFFSETS_BIT: u64 = 1 << 49;
/// How long before the start of a backup a record may have arrived that the backup lacks, by another node's clock.
const ARRIVAL_MARGIN_MS: u64 = 60_000;

/// For each partition, the offset after a record.
pub(super) type Ends = BTreeMap<Partition, u64>;

/// Which records of the source the standby has.
#[derive(Clone, Debug)]
pub(super) struct Received {
    /// The stream id under which the offsets are noted.
    pub(super) noted_as: StreamId,
    ends: Ends,
    /// In a partition with an unknown end, the standby has the records that arrived before this time.
    until: UnixMillis,
}

impl Received {
    /// What earlier calls have put of the history `source`.
    pub(super) fn noted(source: StreamId, known: &[SourceStream]) -> Received {
        let noted_as = StreamId(source.0 | OFFSETS_BIT);
        let notes = known.iter().filter(|notes| notes.source_stream_id == noted_as.0).flat_map(|notes| &notes.ends);
        let ends = notes.filter_map(|(partition, end)| Some((Partition::try_from(*partition).ok()?, *end))).collect();
        Received { noted_as, ends, until: UnixMillis(0) }
    }

    /// Adds the records of the backup that began at this time.
    pub(super) fn add_backup(&mut self, began: UnixMillis) {
        self.until = began.minus_ms(ARRIVAL_MARGIN_MS);
    }

    /// Adds the offsets at which the standby's first own shards have continued the loaded ones.
    pub(super) fn add_loaded(&mut self, copy: &StreamDefinition, first_own_shard: u32) {
        for shard in copy.shards.iter().filter(|shard| shard.id.0 >= first_own_shard) {
            if shard.parents.iter().all(|parent| parent.0 < first_own_shard)
                && let Some(layout) = shard.offsets.layout.resolve(copy.settings.partitions)
            {
                self.add(layout.within(shard.range).zip(shard.offsets.inherited.iter().copied()));
            }
        }
    }

    pub(super) fn add(&mut self, ends: impl IntoIterator<Item = (Partition, u64)>) {
        for (partition, end) in ends {
            let known = self.ends.entry(partition).or_default();
            *known = end.max(*known);
        }
    }

    pub(super) fn lacks(&self, record: &TopicRecord<'_>) -> bool {
        self.ends.get(&record.partition).map_or(record.arrived >= self.until, |end| record.offset >= *end)
    }
}

/// [`Received`] for all shards of one walk, because the base of a child repeats the records of its parents.
pub(super) struct SharedReceived(Mutex<Received>);

impl SharedReceived {
    pub(super) fn new(received: Received) -> SharedReceived {
        SharedReceived(Mutex::new(received))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Received> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
