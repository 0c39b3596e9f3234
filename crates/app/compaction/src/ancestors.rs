//! Reads the records that a shard's partitions have in its ancestors, for the shard's first round.
//!
//! Holds: an ancestor with a base stands for all older ones. A read skips only what the ancestor reports as removed, and fails
//! if the ancestor is unavailable or ends early.

use std::collections::BTreeMap;
use std::ops::Range;

use thalweg_catalog::Stream;
use thalweg_client::partitions::PartitionCalls;
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1::position::At;
use thalweg_proto::v1::{PartitionRead, ReadPartitionsRequest};
use thalweg_types::{Partition, ShardId, StreamId, TopicBatch, UnixMillis};

use crate::error::{CompactionError, in_time};
use crate::round::Page;
use crate::survival::Offsets;

const PAGE_BYTES: u32 = 512 * 1024;

/// A closed shard, and the offsets that a round needs from it.
pub(crate) struct Ancestor {
    stream: StreamId,
    shard: ShardId,
    offsets: BTreeMap<Partition, Range<u64>>,
}

/// The ancestors with records for `child`, oldest first. Raises `starts` above the records that they have removed.
pub(crate) async fn find(
    calls: &PartitionCalls,
    stream: &Stream,
    child: ShardId,
    starts: &mut Offsets,
) -> Result<Vec<Ancestor>, CompactionError> {
    let mut ancestors = Vec::new();
    let own = stream.shards.get(child).and_then(|shard| stream.partitions_of(shard));
    let mut wanted = BTreeMap::from([(child, Vec::from_iter(own.ok_or(CompactionError::Overtaken)?))]);
    // Children have higher ids than their parents.
    while let Some((id, partitions)) = wanted.pop_last() {
        let shard = stream.shards.get(id).ok_or(CompactionError::Overtaken)?;
        let topic = stream.topic_shard(shard).ok_or(CompactionError::Overtaken)?;
        if id != child {
            let found = in_time(calls.offset_ranges(stream, shard, At::TrimHorizon(true))).await?;
            if !found.is_sealed() {
                return Err(CompactionError::AncestorIncomplete(id));
            }
            let mut offsets = BTreeMap::new();
            for &partition in &partitions {
                let range = found.of(partition)?;
                if found.has_base()
                    || range.start > topic.inherited_offset(partition).max(topic.offset_floor(partition))
                {
                    starts.raise(partition, range.start);
                }
                offsets.extend((!range.is_empty()).then_some((partition, range)));
            }
            ancestors.extend((!offsets.is_empty()).then_some(Ancestor { stream: stream.id, shard: id, offsets }));
            if found.has_base() {
                continue;
            }
        }
        let parents = stream.parents_of(id);
        for partition in partitions {
            match parents.iter().find(|parent| stream.partitions_of(parent).is_some_and(|own| own.contains(&partition)))
            {
                Some(parent) => wanted.entry(parent.id).or_default().push(partition),
                // The partition is new, or its earlier records have expired with a parent.
                None => starts.raise(partition, topic.inherited_offset(partition)),
            }
        }
    }
    ancestors.reverse();
    Ok(ancestors)
}

impl Ancestor {
    pub(crate) fn first_reads(&self) -> Vec<PartitionRead> {
        let read = |(partition, offsets): (&Partition, &Range<u64>)| PartitionRead {
            partition: (*partition).into(),
            offset: offsets.start,
            index: 0,
            max_bytes: u32::MAX,
        };
        self.offsets.iter().map(read).collect()
    }

    /// Reads a page, advances the reads, and removes those that are complete.
    pub(crate) async fn read(
        &self,
        calls: &PartitionCalls,
        reads: &mut Vec<PartitionRead>,
    ) -> Result<Page, CompactionError> {
        let shard = Some(to_shard_ref(self.stream, self.shard));
        let request = ReadPartitionsRequest {
            shard,
            partitions: reads.clone(),
            max_bytes: PAGE_BYTES,
            wait_ms: 0,
            follower_index: None,
        };
        let response = calls.read(request).await?;
        let before = reads.clone();
        let mut only = BTreeMap::new();
        for (read, progress) in reads.iter_mut().zip(response.partitions) {
            only.insert(read.partition as Partition, read.offset..progress.offset);
            read.offset =
                if progress.is_expired { progress.offset.max(progress.removed_until) } else { progress.offset };
            read.index = if progress.is_expired { 0 } else { progress.index };
        }
        if *reads == before || response.batches.len() != response.arrived_ms.len() {
            return Err(CompactionError::AncestorIncomplete(self.shard));
        }
        reads.retain(|read| read.offset < self.offsets[&(read.partition as Partition)].end);
        let batches = response.batches.into_iter().zip(response.arrived_ms);
        let batches = batches.map(|(batch, arrived_ms)| TopicBatch::parse(batch, UnixMillis(arrived_ms)));
        let page = Page { batches: batches.collect::<Result<_, _>>()?, only: Some(only) };
        // A round would mistake a record that comes too late for one that it has copied.
        if page.is_ordered() { Ok(page) } else { Err(CompactionError::AncestorIncomplete(self.shard)) }
    }
}
