//! Consumer groups: workers that share a stream. The catalog holds what is decided once, and the shards hold the
//! positions.
//!
//! Holds: generations are revisions of the catalog, so that a group that is moved, or is created again under the same
//! name, has a higher one than before.

pub(crate) mod assigned;
pub(crate) mod kafka;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thalweg_types::{SequenceNumber, ShardId, UnixMillis};

use crate::jobs::{self, JOBS_MAX, Job};
use crate::{Refusal, Stream, tags};

/// Most consumer groups of one stream, apart from jobs and the groups of Kafka's clients.
pub(crate) const GROUPS_MAX: usize = 100;
/// Most characters of a group's name; at least one.
pub(crate) const GROUP_NAME_CHARS_MAX: usize = 128;
/// How far the clocks of the controller's leader and of a shard's leader may differ, in milliseconds, without a group
/// that starts at the newest record missing one that is written after its creation. Counts for shards whose newest record
/// was not known.
const CLOCKS_DIFFER_MS: u64 = 1_000;
/// How long compaction waits for a native reader that has no longer hold of its own.
const COMPACTION_HOLD_MS: u64 = 24 * 3_600_000;

/// A consumer group of a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsumerGroup {
    /// 1 to 128 characters of `[a-zA-Z0-9_.-]`, unique in the stream. The name of a Kafka group is almost any text.
    pub name: String,
    /// Positions of an earlier generation are void.
    pub generation: u64,
    /// Where it starts, as its user said.
    pub start: GroupStart,
    /// The arrival time of the first records that it reads; `None` for the oldest.
    pub since: Option<UnixMillis>,
    /// When it was created.
    pub created_at: UnixMillis,
    /// Where it started when it was created, if it has been moved since. Workers that create their group at each start
    /// name this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_start: Option<GroupStart>,
    /// Shards in which it starts at a certain record.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub shard_starts: BTreeMap<ShardId, GroupShardStart>,
    /// The condition that records must meet to reach its workers. The catalog does not read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<String>,
    /// What its members do if they are nodes; `None` for the workers of an application.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<Arc<Job>>,
    /// Whether its members are Kafka's clients. It has an offset for each partition then, and no cursors.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_kafka: bool,
    /// For a Kafka group, the access key or role whose commit has created it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub creator: Option<String>,
    /// For a Kafka group, when it was last moved. A new coordinator adopts no member from before that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved_at: Option<UnixMillis>,
}

/// Where a consumer group starts in one shard, in place of its common start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupShardStart {
    /// Its generation in this shard.
    pub generation: u64,
    /// The last record that counts as handled.
    pub after: SequenceNumber,
}

/// For shards in which a consumer group starts at a certain record, the last one that counts as handled.
pub type HandledRecords = BTreeMap<ShardId, SequenceNumber>;

fn shard_starts(handled: &HandledRecords, generation: u64) -> BTreeMap<ShardId, GroupShardStart> {
    handled.iter().map(|(shard, after)| (*shard, GroupShardStart { generation, after: *after })).collect()
}

/// Checks the names and the number of the groups in a stream's definition, which comes from a file.
pub(crate) fn check_saved(groups: &[ConsumerGroup]) -> Result<(), Refusal> {
    let (of_kafka, of_workers): (Vec<_>, Vec<_>) =
        groups.iter().filter(|group| group.job.is_none()).partition(|group| group.is_kafka);
    let job_count = groups.len() - of_kafka.len() - of_workers.len();
    if of_workers.len() > GROUPS_MAX || of_kafka.len() > kafka::KAFKA_GROUPS_MAX || job_count > JOBS_MAX {
        return Err(Refusal::Definition { problem: "it has too many consumer groups".to_owned() });
    }
    groups.iter().try_for_each(|group| match &group.job {
        Some(job) => jobs::check_group_name(job.kind, &group.name),
        None if group.is_kafka => kafka::check_kafka_group_name(&group.name),
        None => check_name(&group.name),
    })
}

/// Whether nodes below feature level 5 would refuse the names or the number of these groups.
pub(crate) fn exceed_former_limits(groups: &[ConsumerGroup]) -> bool {
    let mut of_applications = groups.iter().filter(|group| group.job.is_none());
    of_applications.clone().count() > GROUPS_MAX || of_applications.any(|group| check_name(&group.name).is_err())
}

impl ConsumerGroup {
    /// For how long the records of `stream` stay if this group has not done them.
    pub fn keeps_records_ms(&self, stream: &Stream) -> u64 {
        stream.retention_ms() + self.job.as_ref().map_or(0, |job| job.hold_ms)
    }

    /// How much longer than the compaction window its unprocessed records stay uncompacted. `None` for a Kafka group,
    /// which reads compacted records too.
    pub fn compaction_hold_ms(&self) -> Option<u64> {
        (!self.is_kafka).then(|| self.job.as_ref().map_or(0, |job| job.hold_ms).max(COMPACTION_HOLD_MS))
    }

    /// The age from which retention or compaction may remove a record that this group has not processed; `None` if the
    /// group never loses records.
    pub fn loses_records_after_ms(&self, stream: &Stream) -> Option<u64> {
        let by_retention = (!stream.has_unlimited_retention()).then(|| self.keeps_records_ms(stream));
        let compaction = stream.settings.compaction().zip(self.compaction_hold_ms());
        let by_compaction = compaction.map(|(policy, hold_ms)| policy.min_lag_ms.saturating_add(hold_ms));
        by_retention.into_iter().chain(by_compaction).min()
    }

    /// The arrival time from which records count as lag where the group has no position; `None` for the oldest.
    ///
    /// A group of Kafka is created by its first commit, which says nothing about the other partitions. Unless an operator
    /// has moved it, all their records are unread.
    pub fn unread_since(&self) -> Option<UnixMillis> {
        self.since.filter(|_| !self.is_kafka || self.first_start.is_some())
    }

    /// A group that no catalog has. No shard has a position for it, so all records wait.
    pub fn unregistered(name: &str) -> ConsumerGroup {
        ConsumerGroup::created(name, (GroupStart::TrimHorizon, &HandledRecords::new()), 0, UnixMillis(0))
    }

    /// A new group.
    pub(crate) fn created(
        name: &str,
        (start, handled): (GroupStart, &HandledRecords),
        generation: u64,
        now: UnixMillis,
    ) -> ConsumerGroup {
        ConsumerGroup {
            name: name.to_owned(),
            generation,
            start,
            since: start.since(now),
            created_at: now,
            first_start: None,
            shard_starts: shard_starts(handled, generation),
            filter: None,
            job: None,
            is_kafka: false,
            creator: None,
            moved_at: None,
        }
    }

    /// The group after a move to `start` at `now`. No shard has a position in the new `generation` yet.
    pub fn moved_to(
        &self,
        (start, handled): (GroupStart, &HandledRecords),
        generation: u64,
        now: UnixMillis,
    ) -> ConsumerGroup {
        let first_start = Some(self.first_start.unwrap_or(self.start));
        let shard_starts = shard_starts(handled, generation);
        ConsumerGroup { generation, start, since: start.since(now), first_start, shard_starts, ..self.clone() }
    }

    /// The group after a move in one shard. Its positions in the others stay.
    pub fn moved_in(&self, shard: ShardId, after: SequenceNumber, generation: u64) -> ConsumerGroup {
        let mut moved = self.clone();
        moved.shard_starts.insert(shard, GroupShardStart { generation, after });
        moved
    }

    /// The generation to which positions in this shard belong.
    pub fn generation_in(&self, shard: ShardId) -> u64 {
        self.shard_starts.get(&shard).map_or(self.generation, |start| start.generation)
    }

    /// The last record of this shard that counts as handled, if the group starts at a certain one.
    pub fn starts_after(&self, shard: ShardId) -> Option<SequenceNumber> {
        self.shard_starts.get(&shard).map(|start| start.after)
    }

    /// The group in a generation of another catalog. That cluster's feature level may be too low for `moved_at`.
    pub(crate) fn in_generation(&self, generation: u64) -> ConsumerGroup {
        let mut group = ConsumerGroup { generation, moved_at: None, ..self.clone() };
        group.shard_starts.values_mut().for_each(|start| start.generation = generation);
        group
    }

    /// Whether a request to create the group with this start repeats an earlier one, or would change nothing.
    pub(crate) fn is_created_by(&self, start: GroupStart) -> bool {
        start == self.start || Some(start) == self.first_start
    }
}

/// What a consumer group has left to do in a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupBacklog {
    /// When the oldest record arrived that is not done; `None` if all are.
    pub oldest: Option<UnixMillis>,
    /// About how many bytes the records have that are not done.
    pub bytes: u64,
    /// Up to where all records are done: the log index of a batch, and the place of a record in it.
    pub done: Option<(u64, u32)>,
    /// The member that reads the shard.
    pub member: Option<String>,
    /// Whether records have expired that were not done, and the group has done none since.
    pub has_lost: bool,
}

/// What operators should know of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupTrouble {
    /// No record of a shard has been handled for minutes, though some wait.
    Stalled {
        /// The shard.
        shard: ShardId,
        /// The member that reads it, or was the last to do so; `None` if none has it.
        member: Option<String>,
    },
    /// Records expire soon, and are not handled.
    LosesRecords {
        /// A shard with such records.
        shard: ShardId,
    },
    /// Records have expired that were not handled.
    LostRecords {
        /// A shard that had such records.
        shard: ShardId,
    },
}

impl GroupTrouble {
    /// The kind as one word, for programs.
    pub fn name(&self) -> &'static str {
        match self {
            GroupTrouble::Stalled { .. } => "group_stalled",
            GroupTrouble::LosesRecords { .. } => "group_loses_records",
            GroupTrouble::LostRecords { .. } => "group_lost_records",
        }
    }
}

/// Where a consumer group starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupStart {
    /// At the oldest records.
    #[default]
    TrimHorizon,
    /// At the records that arrive from now on.
    Latest,
    /// At the records that arrived at this time or later.
    At(UnixMillis),
}

impl GroupStart {
    /// The arrival time of the first records, for a group that is created or moved at `now`.
    pub(crate) fn since(self, now: UnixMillis) -> Option<UnixMillis> {
        match self {
            GroupStart::TrimHorizon => None,
            GroupStart::Latest => Some(now.minus_ms(CLOCKS_DIFFER_MS)),
            GroupStart::At(time) => Some(time),
        }
    }
}

/// Checks that `name` is valid for a consumer group.
pub(crate) fn check_name(name: &str) -> Result<(), Refusal> {
    let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-');
    let good = (1..=GROUP_NAME_CHARS_MAX).contains(&name.len()) && name.bytes().all(allowed);
    if good { Ok(()) } else { Err(Refusal::GroupName { name: tags::shown(name) }) }
}
