//! The definition of a stream: everything in the catalog that a backup keeps of it.
//!
//! A definition names no node and no Raft group, because a restored stream gets new ones.
//! It has the serialised form of the catalog's own values, so that later versions read it as they read
//! catalogs of this one.
//!
//! A restore checks a definition like any stream of the catalog, because it comes from a file.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thalweg_types::limits::RETENTION_HOURS_MAX;
use thalweg_types::{GroupId, HashRange, KeyName, SequenceNumber, ShardId, StreamId, StreamName, UnixMillis};

use super::stream::expired_until;
use crate::encryption::stream_keys::RETIRED_KEYS_MAX;
use crate::{
    Catalog, ConsumerGroup, Durability, FanOutConsumer, KmsKey, LostObject, NewStream, RetentionGrace, RetiredKey,
    Rules, Shard, ShardOffsets, ShardState, Shards, Stream, StreamEncryption, StreamSettings, StreamStatus,
    StreamTiering, TopicOrigin,
};

/// A stream without the places where it runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamDefinition {
    /// The incarnation. A restored stream keeps it if its cluster has not used the id yet, so that checkpoints
    /// that contain it stay valid.
    pub id: StreamId,
    /// The name that clients use.
    pub name: StreamName,
    /// How long records stay readable, 24 to 8,760.
    pub retention_hours: u32,
    /// Replicas a shard should have.
    pub replication: u32,
    /// When a write is acknowledged.
    pub durability: Durability,
    /// Largest record, data and partition key together.
    pub record_bytes_max: u32,
    /// When the stream was created.
    pub created_at: UnixMillis,
    /// Records older than this are deleted, even if the retention would keep them.
    pub trimmed_until: UnixMillis,
    /// All other settings.
    #[serde(default)]
    pub settings: StreamSettings,
    /// Its fan-out consumers.
    #[serde(default)]
    pub consumers: Vec<FanOutConsumer>,
    /// Its consumer groups. Each shard has their positions in it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<ConsumerGroup>,
    /// Its shards by rising id, closed ones too.
    pub shards: Vec<ShardDefinition>,
    /// Its tiered objects that are missing, damaged or abandoned. A restored stream does not inherit them, because a backup
    /// may contain a copy of their records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_objects: Vec<LostObject>,
    /// Set while a lower retention can be undone. A standby keeps the records for as long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_grace: Option<RetentionGrace>,
    /// The keys with which its records are encrypted.
    #[serde(default, skip_serializing_if = "StreamEncryption::is_default")]
    pub encryption: StreamEncryption,
    /// Where those of its keys are that AWS KMS holds. A restore only reports them, because adding one is the operator's right.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub kms_keys: BTreeMap<KeyName, KmsKey>,
    /// Where it was first created. A restore under the same name keeps Kafka's topic ID with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<TopicOrigin>,
}

/// A shard without the nodes that hold it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardDefinition {
    /// Its id in the stream.
    pub id: ShardId,
    /// The hash keys whose records belong to it.
    pub range: HashRange,
    /// Empty, or the parent, or the parent and the adjacent parent.
    #[serde(default)]
    pub parents: Vec<ShardId>,
    /// The top field of its sequence numbers.
    pub created_at: UnixMillis,
    /// When clients could first write to it.
    pub opened_at: UnixMillis,
    /// Its end, if it is closed.
    #[serde(default)]
    pub closed: Option<ShardClosing>,
    /// Where it begins to count, in a topic.
    #[serde(default, skip_serializing_if = "ShardOffsets::is_default")]
    pub offsets: ShardOffsets,
}

/// The end of a closed shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardClosing {
    /// The highest sequence number it can hold.
    pub ending: SequenceNumber,
    /// When its children replaced it.
    pub at: UnixMillis,
}

impl StreamDefinition {
    /// The definition of a stream at this revision. Children that are still opening are no part of it.
    pub fn of(stream: &Stream) -> StreamDefinition {
        StreamDefinition {
            id: stream.id,
            name: stream.name.clone(),
            retention_hours: stream.retention_hours,
            replication: stream.replication,
            durability: stream.durability,
            record_bytes_max: stream.record_bytes_max,
            created_at: stream.created_at,
            trimmed_until: stream.deleted_until(),
            settings: stream.settings.clone(),
            consumers: stream.consumers.values().cloned().collect(),
            // Jobs have secrets, and are restored only on request: see `Stream::saved_jobs`.
            groups: stream.groups.values().filter(|group| group.job.is_none()).cloned().collect(),
            shards: with_children(stream.shards.iter().filter(|shard| shard.is_visible()).map(ShardDefinition::of)),
            lost_objects: stream.tiering.lost.clone(),
            retention_grace: stream.tiering.grace,
            kms_keys: BTreeMap::new(),
            origin: stream.origin.clone(),
            encryption: StreamEncryption { is_changing: false, ..stream.encryption.clone() },
        }
    }

    /// The definition that is stored beside the tiered objects of a stream. It leaves out what changes often or needs
    /// positions. `None` while the stream is being opened or deleted.
    pub fn of_tiered(stream: &Stream) -> Option<StreamDefinition> {
        let mut definition = StreamDefinition::of(stream);
        match &stream.loading {
            Some(loading) => {
                let closed = |shard: &Shard| loading.closed.get(&shard.id).copied();
                let shard = |shard| ShardDefinition { closed: closed(shard), ..ShardDefinition::of(shard) };
                definition.shards = stream.shards.iter().map(shard).collect();
            }
            None if stream.serves() => {}
            None => return None,
        }
        Some(StreamDefinition { groups: Vec::new(), ..definition })
    }

    /// Lists the keys of an earlier definition too, for a copy that has records which the stream may have deleted since.
    pub fn keep_keys_of(&mut self, earlier: &StreamDefinition) {
        let own = &mut self.encryption;
        own.epoch = own.epoch.max(earlier.encryption.epoch);
        own.plain_until_epoch = own.plain_until_epoch.or(earlier.encryption.plain_until_epoch);
        let dropped = earlier.encryption.needed_keys().filter(|key| own.needed_keys().all(|known| known != *key));
        // A restore refuses a longer list.
        let dropped = dropped.take(RETIRED_KEYS_MAX.saturating_sub(own.retired.len()));
        let dropped = Vec::from_iter(dropped.map(|key| RetiredKey { key: key.clone(), until_epoch: own.epoch }));
        own.retired.splice(..0, dropped);
        for (name, key) in &earlier.kms_keys {
            self.kms_keys.entry(name.clone()).or_insert_with(|| key.clone());
        }
    }

    /// Records that arrived before this time are past retention at `now`.
    pub fn expired_until(&self, now: UnixMillis) -> UnixMillis {
        expired_until(self.retention_hours, self.trimmed_until, now)
    }

    /// Records that arrived before this time have expired at `now`, and raising the retention does not bring them back.
    pub fn deletable_until(&self, now: UnixMillis) -> UnixMillis {
        let grace = self.retention_grace.filter(|grace| grace.runs_at(now));
        expired_until(grace.map_or(self.retention_hours, |grace| grace.previous_hours), self.trimmed_until, now)
    }

    /// Whether a program of a release below level 5 would lose or misplace records of this stream, because it ignores parts
    /// of the definition. It may drop those of Kafka's settings that have no effect.
    pub fn needs_level_5_reader(&self) -> bool {
        self.has_changed_partitions()
            || self.settings.kafka.has_effect()
            || self.retention_hours > RETENTION_HOURS_MAX
            || self.encryption.is_used()
    }

    /// Encodes the definition as JSON.
    pub fn encode(&self) -> Vec<u8> {
        crate::revisions::encoding::to_bytes(self)
    }

    /// Decodes the result of [`StreamDefinition::encode`].
    pub fn decode(bytes: &[u8]) -> Result<StreamDefinition, crate::DecodeError> {
        crate::revisions::encoding::from_bytes("stream definition", bytes)
    }

    /// Shards without children. Their ranges tile the hash space.
    pub fn leaves(&self) -> impl Iterator<Item = &ShardDefinition> {
        let parents: BTreeSet<ShardId> = self.shards.iter().flat_map(|shard| shard.parents.iter().copied()).collect();
        self.shards.iter().filter(move |shard| !parents.contains(&shard.id))
    }

    /// The settings as those of a new stream, for the checks that both have in common.
    pub(crate) fn as_new_stream(&self) -> NewStream {
        NewStream {
            name: self.name.clone(),
            shard_count: self.leaves().count() as u32,
            replication: self.replication,
            retention_hours: self.retention_hours,
            durability: self.durability,
            record_bytes_max: self.record_bytes_max,
            settings: Box::new(self.settings.clone()),
            rules: Rules::Free,
        }
    }
}

impl Catalog {
    /// The value of [`StreamDefinition::kms_keys`] for a stream.
    pub fn kms_keys_of(&self, stream: &Stream) -> BTreeMap<KeyName, KmsKey> {
        let needed = stream.encryption.needed_keys().filter(|key| key.fingerprint.is_none());
        needed.filter_map(|key| Some((key.name.clone(), self.kms_key(&key.name)?.clone()))).collect()
    }
}

/// The shards without those that are closed and have no children: all their records have expired, and so have
/// those of the children, which were deleted first.
fn with_children(shards: impl Iterator<Item = ShardDefinition>) -> Vec<ShardDefinition> {
    let mut kept: Vec<ShardDefinition> = shards.collect();
    let mut parents: BTreeSet<ShardId> = BTreeSet::new();
    // Children have higher ids than their parents.
    kept.reverse();
    kept.retain(|shard| {
        let is_kept = shard.closed.is_none() || parents.contains(&shard.id);
        parents.extend(shard.parents.iter().filter(|_| is_kept));
        is_kept
    });
    kept.reverse();
    kept
}

impl StreamDefinition {
    /// The stream as it was, for the checks that it has in common with others. It runs nowhere.
    pub(crate) fn as_stream(&self) -> Stream {
        let mut shards = Shards::default();
        shards.edit(|by_id| by_id.extend(self.shards.iter().map(|shard| (shard.id, Arc::new(shard.as_shard())))));
        Stream {
            id: self.id,
            name: self.name.clone(),
            status: StreamStatus::Active,
            shards,
            next_shard: ShardId(self.shards.iter().map(|shard| shard.id.0.saturating_add(1)).max().unwrap_or(0)),
            retention_hours: self.retention_hours,
            replication: self.replication,
            durability: self.durability,
            record_bytes_max: self.record_bytes_max,
            created_at: self.created_at,
            trimmed_until: self.trimmed_until,
            dropped_until: None,
            expiry_resumes_at: None,
            tiering: StreamTiering { grace: self.retention_grace, ..StreamTiering::default() },
            encryption: StreamEncryption { is_changing: false, ..self.encryption.clone() },
            reshards: Vec::new(),
            scaling: None,
            settings: self.settings.clone(),
            consumers: self.consumers.iter().map(|consumer| (consumer.name.clone(), consumer.clone())).collect(),
            groups: Default::default(),
            scalings: Vec::new(),
            loading: None,
            origin: None,
        }
    }
}

impl ShardDefinition {
    /// The shard as it was, without a group and replicas.
    pub(crate) fn as_shard(&self) -> Shard {
        let closed = |closing: ShardClosing| ShardState::Closed { ending: closing.ending, at: closing.at };
        Shard {
            id: self.id,
            group: GroupId(0),
            range: self.range,
            parents: self.parents.clone(),
            state: self.closed.map_or(ShardState::Open, closed),
            replicas: Vec::new(),
            previous: Vec::new(),
            settled: true,
            placement: 0,
            recovered_on: None,
            recovery_term: 0,
            is_sealed_by_recovery: false,
            initial_members: Vec::new(),
            created_at: self.created_at,
            opened_at: self.opened_at,
            offsets: self.offsets.clone(),
        }
    }

    fn of(shard: &Shard) -> ShardDefinition {
        let closed = match shard.state {
            ShardState::Closed { ending, at } => Some(ShardClosing { ending, at }),
            ShardState::Opening | ShardState::Open | ShardState::Sealing => None,
        };
        ShardDefinition {
            id: shard.id,
            range: shard.range,
            parents: shard.parents.clone(),
            created_at: shard.created_at,
            opened_at: shard.opened_at,
            offsets: ShardOffsets { saved_ends: Vec::new(), has_released_ancestors: false, ..shard.offsets.clone() },
            closed,
        }
    }
}
