//! The streams of a standby: loading streams whose definitions follow those of the source.
//!
//! Holds: a shard keeps its node and its log for as long as the source has it. A shard that moves gets a new group, so a
//! node that returns deletes its old log. No id of a stream is used twice.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_types::{GroupId, NodeId, ShardId, StreamId, StreamName, UnixMillis};

use super::restores::{STREAM_IDS_END, check_definition};
use super::streams::check_settings;
use super::wrong_status;
use crate::{Applied, Catalog, FeatureLevel, Outcome, Refusal, Shard, StandbyStream, Stream, StreamDefinition};

/// How many ids below that of the newest stream are kept for streams that appear later.
const UNUSED_IDS_MAX: u64 = 100;

impl Catalog {
    pub(super) fn define_followed(
        &mut self,
        definition: &StreamDefinition,
        sha256: &str,
        positions: &str,
        placement: &[Vec<NodeId>],
    ) -> Outcome {
        let known = self.followed_stream(definition.id).cloned();
        if let Some(known) = &known
            && self.standby_stream(definition.id).is_some_and(|known| known.sha256 == sha256)
        {
            if !self.lacks_followed_origin(definition) {
                return Ok(Applied::Unchanged);
            }
            self.streams.insert(Stream { origin: self.inherited_origin(definition), ..Stream::clone(known) });
            return Ok(Applied::Changed);
        }
        self.check_followed(definition, known.as_deref(), placement)?;
        let id = match &known {
            Some(known) => known.id,
            None => self.take_stream_id(definition.id)?,
        };
        let mut new = placement.iter().cloned().zip((self.next_group.0..).map(GroupId));
        let kept = |shard| Some(known.as_ref()?.shards.get(shard)?).map(|shard| (shard.replicas.clone(), shard.group));
        let places = definition.shards.iter().filter_map(|shard| kept(shard.id).or_else(|| new.next()));
        // A job may be in two streams until the whole backup is loaded. Opening decides between them.
        let groups = self.restored_groups(definition, |_| false);
        let stream = definition.loading(id, sha256, places, groups);
        let loaded_until = known
            .as_ref()
            .and(self.standby())
            .and_then(|standby| Some(standby.stale.complete_until(standby.loaded.as_ref()?.created_at)));
        let skipped = self.hidden_until(&stream).filter(|hidden| Some(*hidden) > loaded_until);
        let hidden_until = skipped.max(self.standby_stream(definition.id).and_then(|known| known.hidden_until));
        self.insert_loading(stream, definition, placement.len());
        let followed = StandbyStream {
            name: definition.name.clone(),
            id,
            sha256: sha256.to_owned(),
            positions: positions.to_owned(),
            ends: BTreeMap::new(),
            first_own_shard: ShardId(0),
            hidden_until,
        };
        self.standby_streams.insert(definition.id, Arc::new(followed));
        Ok(if known.is_some() { Applied::Changed } else { Applied::StreamCreated { id } })
    }

    /// The time before which the newest backup lacks records that the source can still bring back.
    fn hidden_until(&self, stream: &Stream) -> Option<UnixMillis> {
        let backup = self.standby()?.begun;
        let is_hiding = stream.tiering.grace.is_some_and(|grace| grace.runs_at(backup));
        (is_hiding && self.feature_level >= FeatureLevel::HIDDEN_AT_LOAD).then(|| stream.expired_until(backup))
    }

    fn check_followed(
        &self,
        definition: &StreamDefinition,
        known: Option<&Stream>,
        placement: &[Vec<NodeId>],
    ) -> Result<(), Refusal> {
        if definition.name.is_internal() {
            return Err(Refusal::StreamInternal { stream: definition.name.clone() });
        }
        match (self.streams.get(&definition.name), known) {
            (None, None) => {}
            (Some(named), Some(known)) if named.id == known.id => {}
            (Some(other), _) => return Err(wrong_status(other, "deleted")),
            (None, Some(_)) => {
                return Err(Refusal::Definition { problem: "the stream previously had a different name".to_owned() });
            }
        }
        let common = definition.as_new_stream();
        check_settings(&common)?;
        let counted = known.map_or(0, Stream::counted_shards) as u32;
        if common.shard_count > counted {
            self.check_shard_limit(common.shard_count - counted)?;
        }
        let is_new = |id| known.is_none_or(|stream| stream.shards.get(id).is_none());
        self.check_placement(placement, definition.shards.iter().filter(|shard| is_new(shard.id)).count(), 1)?;
        check_definition(definition)
    }

    /// The id that a stream has in the source, unless this cluster has used it.
    fn take_stream_id(&mut self, wanted: StreamId) -> Result<StreamId, Refusal> {
        let next = self.next_stream;
        let mut id = if (next..STREAM_IDS_END).contains(&wanted) { wanted } else { next };
        self.edit_standby(.., |standby| {
            if standby.unused_ids.remove(&wanted) {
                id = wanted;
            }
            standby.unused_ids.extend((next.0.max(id.0.saturating_sub(UNUSED_IDS_MAX))..id.0).map(StreamId));
            standby.unused_ids.retain(|unused| unused.0 + UNUSED_IDS_MAX >= id.0);
        })?;
        self.next_stream = next.max(StreamId(id.0 + 1));
        Ok(id)
    }

    pub(super) fn forget_followed(&mut self, source: StreamId) -> Outcome {
        if let Some(name) = self.followed_stream(source).map(|stream| stream.name.clone()) {
            self.delete_stream(&name, true)?;
        }
        Ok(self.standby_streams.remove(&source).map_or(Applied::Unchanged, |_| Applied::Changed))
    }

    pub(super) fn move_followed(&mut self, source: StreamId, placement: &[Vec<NodeId>]) -> Outcome {
        let stranded: Vec<&Shard> = self.stranded_shards(source).collect();
        let Some(stream) = self.followed_stream(source).filter(|_| !stranded.is_empty()) else {
            return Ok(Applied::Unchanged);
        };
        self.check_placement(placement, stranded.len(), 1)?;
        let (name, first_group) = (stream.name.clone(), self.next_group);
        let moved = stranded.into_iter().zip(placement).zip(first_group.0..).map(|((shard, members), group)| {
            let (replicas, initial_members) = (members.clone(), members.clone());
            (shard.id, Arc::new(Shard { group: GroupId(group), replicas, initial_members, ..shard.clone() }))
        });
        let moved: Vec<(ShardId, Arc<Shard>)> = moved.collect();
        if let Some(hidden) = self.hidden_until(stream)
            && let Some(followed) = self.standby_streams.get_mut(&source)
        {
            let followed = Arc::make_mut(followed);
            followed.hidden_until = followed.hidden_until.max(Some(hidden));
        }
        self.next_group = GroupId(first_group.0 + moved.len() as u64);
        self.stream_mut(&name)?.shards.edit(|by_id| by_id.extend(moved));
        self.edit_standby(.., |standby| {
            standby.reloading_from.get_or_insert(first_group);
            standby.moves += 1;
        })
    }

    pub(super) fn open_followed(
        &mut self,
        source: StreamId,
        ends: &BTreeMap<ShardId, u64>,
        placement: &[Vec<NodeId>],
        now: UnixMillis,
    ) -> Outcome {
        let (Some(stream), Some(followed)) = (self.followed_stream(source), self.standby_stream(source)) else {
            return Ok(Applied::Unchanged);
        };
        let first_own_shard = self.first_own_shard(stream, now);
        let opened = StandbyStream {
            positions: String::new(),
            ends: ends.clone(),
            first_own_shard,
            ..StandbyStream::clone(followed)
        };
        let jobs =
            stream.loading.iter().flat_map(|loading| loading.groups.values()).filter(|group| group.job.is_some());
        let is_taken = |name: &String| self.streams().any(|other| other.groups.contains_key(name));
        let taken: Vec<String> = jobs.map(|group| group.name.clone()).filter(is_taken).collect();
        let offset_gap = self.standby().and_then(|standby| standby.offset_gap);
        self.end_loading(&opened.name, opened.id, offset_gap, placement, now)?;
        self.stream_mut(&opened.name)?.groups.retain(|name, _| !taken.contains(name));
        self.standby_streams.insert(source, Arc::new(opened));
        Ok(Applied::Changed)
    }

    pub(super) fn note_put(&mut self, source: StreamId, name: &StreamName, shard: ShardId, end: u64) -> Outcome {
        let mut followed = match self.standby_stream(source) {
            Some(known) if known.ends.get(&shard).is_some_and(|known| *known >= end) => return Ok(Applied::Unchanged),
            Some(known) => StandbyStream::clone(known),
            None => StandbyStream {
                name: name.clone(),
                id: self.known_stream(name)?.id,
                sha256: String::new(),
                positions: String::new(),
                ends: BTreeMap::new(),
                first_own_shard: ShardId(0),
                hidden_until: None,
            },
        };
        followed.ends.insert(shard, end);
        self.standby_streams.insert(source, Arc::new(followed));
        Ok(Applied::Changed)
    }
}
