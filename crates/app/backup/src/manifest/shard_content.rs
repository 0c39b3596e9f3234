//! The entry of one shard in the object that describes its stream.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use thalweg_client::backup::{GroupCommits, GroupPosition, JobPosition};
use thalweg_types::{ShardId, UnixMillis};

use crate::agreement::{ReplicaWarning, Retirement};
use crate::compacted::SavedBase;
use crate::layout::RecordObject;
use crate::tiered::TieredPart;

/// The records of one shard: every batch with a log index from `first_index` on and below `next_index`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShardContent {
    pub(crate) shard: ShardId,
    pub(crate) first_index: u64,
    pub(crate) next_index: u64,
    /// Names of the record objects, in order.
    pub(crate) objects: Vec<String>,
    /// Up to where the consumer groups of the stream have handled the shard. In backups of earlier releases,
    /// they may be ahead of the records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) positions: Vec<GroupPosition>,
    /// The same for the groups of Kafka's clients.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) commits: Vec<GroupCommits>,
    /// The same for its jobs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) jobs: Vec<JobPosition>,
    /// The offsets below which Kafka's clients have deleted the records, by partition.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) start_offsets: BTreeMap<u32, u64>,
    /// Where the readable records began. The first object may have older ones, if an earlier backup has written it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) horizon: Option<Horizon>,
    /// The records before `first_index`, which the cluster has tiered to the same location.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) tiered: Option<TieredPart>,
    /// Set if the shard could not be copied completely: the time up to which the entry has all its records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) complete_until_ms: Option<u64>,
    /// Whether the shard has had a record with large headers. Earlier versions would report its objects as damaged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_large_headers: bool,
    /// In a compacted topic: the base that replaces the records before the horizon.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) compacted: Option<SavedBase>,
    /// Set if the state of its replicas may have kept records out of the copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) replica_warning: Option<ReplicaWarning>,
    /// Backups with another value may have other records under the same log indexes.
    #[serde(default, skip_serializing_if = "Retirement::is_none")]
    pub(crate) retired: Retirement,
}

/// The oldest batch of a shard that has not been trimmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Horizon {
    /// Its index, or that of the next batch if there is none.
    pub(crate) index: u64,
    /// Its arrival, or an earlier time if it is tiered.
    pub(crate) arrived: Option<UnixMillis>,
}

impl Horizon {
    /// The horizon of a shard whose oldest batch is tiered. Its arrival is not read.
    pub(crate) fn tiered(index: u64) -> Horizon {
        Horizon { index, arrived: Some(UnixMillis(0)) }
    }

    pub(crate) fn is_tiered(&self) -> bool {
        *self == Horizon::tiered(self.index)
    }
}

/// The first index at which a log can have a record.
pub(crate) const FIRST_INDEX: u64 = 2;

impl ShardContent {
    /// Where a restored log begins. What was trimmed when the backup was made stays deleted, also under a longer retention.
    pub(crate) fn first_readable(&self) -> u64 {
        let first = self.tiered.as_ref().map_or(self.first_index, |part| part.first_index);
        self.horizon.map_or(0, |horizon| horizon.index).max(first)
    }

    /// Whether it has no records.
    pub(crate) fn is_empty(&self) -> bool {
        self.objects.is_empty() && self.tiered.is_none()
    }

    /// Whether it needs a base, and its log indexes do not span that base and all records after the cut.
    pub(crate) fn lacks_base(&self) -> bool {
        self.compacted
            .is_some_and(|base| self.first_readable() > base.horizon() || self.next_index <= base.closing_index)
    }

    /// Its records according to the names of its objects.
    pub(crate) fn records(&self) -> u64 {
        let objects = self.objects.iter().filter_map(|name| name.parse::<RecordObject>().ok());
        let tiered = self.tiered.as_ref().map_or(0, |part| part.records);
        objects.map(|object| object.records).sum::<u64>() + tiered + self.base_records()
    }

    /// The records in its base, which the names of the record objects do not count.
    pub(crate) fn base_records(&self) -> u64 {
        self.compacted.map_or(0, |base| base.records)
    }

    /// A shard without records.
    pub(crate) fn empty(shard: ShardId) -> ShardContent {
        let (objects, positions) = (Vec::new(), Vec::new());
        ShardContent {
            shard,
            first_index: FIRST_INDEX,
            next_index: FIRST_INDEX,
            objects,
            positions,
            commits: Vec::new(),
            jobs: Vec::new(),
            start_offsets: BTreeMap::new(),
            horizon: None,
            tiered: None,
            complete_until_ms: None,
            has_large_headers: false,
            compacted: None,
            replica_warning: None,
            retired: Retirement::default(),
        }
    }
}
