//! Topics: streams with partitions, whose records have counted offsets.
//!
//! ```text
//!   partition 2   shard 0: offsets 0..70 ──split──► shard 3: 70..95 ──restore──► shard 125000000: from its floor on
//! ```
//! A shard counts on from where its parents ended. The controller copies those ends into the catalog before it opens the
//! shard, so they outlive the parents.
//!
//! Holds: after a restore, a failover to a standby or a recovery, lost records may have had any offset. So new offsets then
//! begin at a floor that follows from the clock, and that no partition can have reached by counting.
//! An operator may choose a *gap* instead: each partition then has a floor of its own, that many offsets after its last
//! record. That reuses offsets if more records were lost.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use thalweg_types::limits::PARTITIONS_MAX;
use thalweg_types::{HashRange, Partition, PartitionLayout, PartitionRange, Partitions, ShardId, UnixMillis};

use crate::{
    Command, FeatureLevel, Observations, Refusal, Shard, ShardLayout, ShardState, Step, Stream, StreamSettings,
    StreamStatus,
};

/// The floor rises by 2^22 a second, which is more records than a partition takes. It stays below 2^53 until 2038.
const FLOOR_BITS_PER_SECOND: u32 = 22;
/// The largest gap. The floor from the clock rises by as much in 40 minutes, so a later jump is above it again.
pub const OFFSET_GAP_MAX: u64 = 10_000_000_000;

/// Where a shard of a topic begins to count. The lists are in the order of [`TopicShard::own`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ShardOffsets {
    /// For each of its partitions, the offset after the last record of its parents. Empty while that is not known.
    pub inherited: Vec<u64>,
    /// No record of the shard has a lower offset.
    pub floor: u64,
    /// The number of offsets that an operator has chosen to leave unused between its parent and this shard.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gap: Option<u64>,
    /// A further floor for each of its partitions, from its own gap or from one of an ancestor. Empty if there is none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub floors: Vec<u64>,
    /// Where each of its partitions ended when a backup saved the open shard; otherwise empty. A restored log does not
    /// show the end of a partition whose records had all expired, so a gap is counted from here.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub saved_ends: Vec<u64>,
    /// Which partitions the shard has.
    #[serde(skip_serializing_if = "ShardLayout::is_of_stream")]
    pub layout: ShardLayout,
    /// In a compacted topic: whether the shard contains the surviving records and the commits of its ancestors.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_released_ancestors: bool,
}

impl ShardOffsets {
    pub(crate) fn is_default(&self) -> bool {
        *self == ShardOffsets::default()
    }

    /// For a shard with this layout that is created at `time`, and whose parents may lack records.
    pub(crate) fn after_loss(stream: &Stream, layout: ShardLayout, time: UnixMillis, gap: Option<u64>) -> ShardOffsets {
        let offsets = ShardOffsets { layout, ..ShardOffsets::default() };
        match (layout.resolve(stream.settings.partitions), gap) {
            (None, _) => offsets,
            (Some(_), None) => ShardOffsets { floor: ShardOffsets::floor_from_clock(time), ..offsets },
            (Some(_), Some(gap)) => ShardOffsets { gap: Some(gap.min(OFFSET_GAP_MAX)), ..offsets },
        }
    }

    /// An offset that no partition can have reached by `time`.
    pub fn floor_from_clock(time: UnixMillis) -> u64 {
        time.secs() << FLOOR_BITS_PER_SECOND
    }

    fn inherited_at(&self, place: Option<usize>) -> u64 {
        entry(&self.inherited, place).unwrap_or(self.floor)
    }

    fn floor_at(&self, place: Option<usize>) -> u64 {
        entry(&self.floors, place).unwrap_or(0).max(self.floor)
    }

    /// The offset below which a child must not continue a partition, even if the shard has no record of it.
    fn reserved_at(&self, place: Option<usize>) -> u64 {
        entry(&self.saved_ends, place).unwrap_or(0).max(self.floor_at(place))
    }
}

fn entry(offsets: &[u64], place: Option<usize>) -> Option<u64> {
    offsets.get(place?).copied()
}

/// The partitions of one shard of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicShard {
    /// Those of the whole topic, as this shard counts them.
    pub partitions: PartitionLayout,
    /// Those of the shard.
    pub own: PartitionRange,
    /// Where it begins to count.
    pub offsets: ShardOffsets,
}

impl Shard {
    /// The offset at which a partition of the shard continues its parents. `partitions` are those of its topic.
    pub fn inherited_offset(&self, partitions: Partitions, partition: Partition) -> u64 {
        self.offsets.inherited_at(self.place(partitions, partition))
    }

    /// No record of this partition in the shard has a lower offset. `partitions` are those of its topic.
    pub fn offset_floor(&self, partitions: Partitions, partition: Partition) -> u64 {
        self.offsets.floor_at(self.place(partitions, partition))
    }

    fn place(&self, partitions: Partitions, partition: Partition) -> Option<usize> {
        self.offsets.layout.resolve(Some(partitions))?.within(self.range).place(partition)
    }
}

impl TopicShard {
    /// A shard with this range in a topic with this layout.
    pub fn new(partitions: PartitionLayout, range: HashRange, offsets: ShardOffsets) -> TopicShard {
        TopicShard { partitions, own: partitions.within(range), offsets }
    }

    /// The offset at which a partition of the shard continues its parents.
    pub fn inherited_offset(&self, partition: Partition) -> u64 {
        self.offsets.inherited_at(self.own.place(partition))
    }

    /// No record of this partition in the shard has a lower offset.
    pub fn offset_floor(&self, partition: Partition) -> u64 {
        self.offsets.floor_at(self.own.place(partition))
    }
}

impl StreamSettings {
    /// The ranges of the `count` shards of a new stream, as equal as its partitions allow.
    pub(crate) fn tile(&self, count: u32) -> Vec<HashRange> {
        self.partitions.map_or_else(|| HashRange::tile(count), |partitions| partitions.tile(count))
    }

    /// Checks that a topic has a partition for each of this many shards.
    pub(crate) fn check_topic(&self, shards: u32) -> Result<(), Refusal> {
        match self.partitions {
            Some(Partitions(given)) if !(1..=PARTITIONS_MAX).contains(&given) => Err(Refusal::Partitions { given }),
            Some(Partitions(partitions)) if partitions < shards => Err(Refusal::TopicShards { partitions, shards }),
            Some(_) if self.video.is_some() => Err(Refusal::VideoShards),
            _ => Ok(()),
        }
    }
}

impl Stream {
    /// The partitions of a shard, if its records have offsets.
    pub fn topic_shard(&self, shard: &Shard) -> Option<TopicShard> {
        Some(TopicShard::new(self.layout_of(shard)?, shard.range, shard.offsets.clone()))
    }

    /// The offsets of a new shard whose parents have ended at `inherited`.
    ///
    /// A partition without a record since a gap still ends before that gap, so children keep the floors of their parents.
    pub(crate) fn continued_offsets(&self, shard: &Shard, inherited: &[u64], level: FeatureLevel) -> ShardOffsets {
        let mut offsets = ShardOffsets { inherited: inherited.to_vec(), ..shard.offsets.clone() };
        let Some(partitions) = self.partitions_of(shard) else { return offsets };
        let parents: Vec<&Shard> = shard.parents.iter().filter_map(|id| self.shards.get(*id)).collect();
        if offsets.gap.is_none() && parents.iter().all(|parent| parent.offsets.floors.is_empty()) {
            return offsets;
        }
        let gap = offsets.gap.unwrap_or(0);
        let has_complete_gap = offsets.gap.is_some() && level >= FeatureLevel::COMPLETE_GAPS;
        if has_complete_gap {
            // Descendants keep this floor. A partition that is added later begins there, because it may have been lost.
            offsets.floor = parents.iter().map(|parent| parent.offsets.floor).max().unwrap_or(0).saturating_add(gap);
        }
        let floor = |(partition, end): (Partition, &u64)| {
            let parent =
                parents.iter().find_map(|parent| Some((*parent, self.partitions_of(parent)?.place(partition)?)));
            let Some((parent, place)) = parent else { return end.saturating_add(gap) };
            let reserved = parent.offsets.reserved_at(Some(place));
            let after_gap = reserved.max(*end).saturating_add(gap);
            let has_no_records = *end <= reserved.max(parent.offsets.inherited_at(Some(place)));
            if has_complete_gap && has_no_records && self.may_lack_ends(parent, shard.created_at) {
                return after_gap.max(ShardOffsets::floor_from_clock(shard.created_at));
            }
            after_gap
        };
        let floors: Vec<u64> = partitions.zip(inherited).map(floor).collect();
        if floors.iter().zip(inherited).any(|(floor, end)| *floor > offsets.floor.max(*end)) {
            offsets.floors = floors;
        }
        offsets
    }

    /// Whether a shard is being restored without the ends of its partitions, although records may have expired in it.
    fn may_lack_ends(&self, shard: &Shard, now: UnixMillis) -> bool {
        self.status == StreamStatus::Creating
            && shard.offsets.saved_ends.is_empty()
            && shard.created_at < self.removed_until(now)
    }
}

/// The step that gives new shards of a topic the ends of their sealed parents; `None` if they have them. A partition that no
/// parent has begins at the floor, because a history that was lost may have had that partition.
pub(crate) fn inheritance<'s>(
    stream: &'s Stream,
    shards: impl Iterator<Item = &'s Shard>,
    observed: &Observations,
) -> Option<Step> {
    let lacks = |shard: &&Shard| {
        shard.state == ShardState::Opening && !shard.parents.is_empty() && shard.offsets.inherited.is_empty()
    };
    let mut inherited = Vec::<(ShardId, Vec<u64>)>::new();
    for shard in shards.filter(lacks) {
        let Some(partitions) = stream.partitions_of(shard) else { continue };
        let mut ends = BTreeMap::new();
        for parent in shard.parents.iter().filter_map(|id| stream.shards.get(*id)) {
            let Some(of_parent) = stream.partitions_of(parent) else { continue };
            match observed.get(&parent.group).filter(|group| !group.end_offsets.is_empty()) {
                Some(group) => ends.extend(of_parent.zip(group.end_offsets.iter().copied())),
                None => return Some(Step::Wait(vec![parent.group])),
            }
        }
        let end = |partition| ends.get(&partition).copied().unwrap_or(shard.offsets.floor);
        inherited.push((shard.id, partitions.map(end).collect()));
    }
    let command = |inherited| Command::InheritOffsets { stream: stream.name.clone(), id: stream.id, inherited };
    (!inherited.is_empty()).then(|| Step::Propose(command(inherited)))
}
