//! Creates, opens and deletes streams, changes their retention, and deletes expired shards.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_types::limits::{
    RECORD_BYTES_MAX, REPLICATION_MAX, RETENTION_HOURS_MAX, RETENTION_HOURS_MIN, RETENTION_HOURS_UNLIMITED,
    SHARDS_PER_STREAM_MAX, TOPIC_RETENTION_HOURS_MAX,
};
use thalweg_types::{GroupId, HashRange, NodeId, ShardId, StreamId, StreamName, UnixMillis};

use super::restores::STREAM_IDS_END;
use super::{known_shard, wrong_status};
use crate::refusal::RECORD_BYTES_MAX_LEAST;
use crate::{
    Applied, Catalog, FeatureLevel, NewStream, Outcome, Refusal, RetentionChange, Shard, ShardOffsets, ShardState,
    Shards, SizeLimit, Stream, StreamEncryption, StreamSettings, StreamStatus, StreamTiering, VideoPatch,
};

impl Catalog {
    pub(super) fn create_stream(&mut self, wanted: &NewStream, placement: &[Vec<NodeId>], now: UnixMillis) -> Outcome {
        if self.streams.get(&wanted.name).is_some() {
            return Err(Refusal::StreamExists { stream: wanted.name.clone() });
        }
        if !wanted.name.is_internal() {
            self.check_not_standby()?;
        }
        check_settings(wanted)?;
        self.check_new_mode(None, wanted.settings.mode)?;
        self.check_new_keep_local(None, wanted.settings.keep_local_secs)?;
        self.check_quota(&wanted.name, wanted.shard_count.max(crate::on_demand::warm_shards(&wanted.settings)))?;
        self.check_shard_limit(wanted.shard_count)?;
        self.check_placement(placement, wanted.shard_count as usize, wanted.replication)?;
        let encryption = self.new_encryption(&wanted.name, wanted.settings.encryption_key.as_deref())?;
        // The next id of a standby belongs to the next stream of its source.
        let id = if self.closed_standby().is_some() { STREAM_IDS_END } else { self.next_stream };
        let stream = Stream { encryption, ..self.new_stream(id, wanted, placement, now) };
        self.next_stream = StreamId(self.next_stream.0 + u64::from(id == self.next_stream));
        self.next_group = GroupId(self.next_group.0 + u64::from(wanted.shard_count));
        self.streams.insert(stream);
        Ok(Applied::StreamCreated { id })
    }

    fn new_stream(&self, id: StreamId, wanted: &NewStream, placement: &[Vec<NodeId>], now: UnixMillis) -> Stream {
        let ranges = wanted.settings.tile(wanted.shard_count).into_iter().zip(placement).enumerate();
        let shard = |(i, (range, members)): (usize, (HashRange, &Vec<NodeId>))| Shard {
            id: ShardId(i as u32),
            group: GroupId(self.next_group.0 + i as u64),
            range,
            parents: Vec::new(),
            state: ShardState::Opening,
            replicas: members.clone(),
            previous: Vec::new(),
            settled: true,
            placement: 0,
            recovered_on: None,
            recovery_term: 0,
            is_sealed_by_recovery: false,
            initial_members: members.clone(),
            created_at: whole_second(now),
            opened_at: now,
            offsets: ShardOffsets::default(),
        };
        let mut shards = Shards::default();
        shards.edit(|by_id| by_id.extend(ranges.map(shard).map(|shard| (shard.id, Arc::new(shard)))));
        Stream {
            id,
            name: wanted.name.clone(),
            status: StreamStatus::Creating,
            shards,
            next_shard: ShardId(wanted.shard_count),
            retention_hours: wanted.retention_hours,
            replication: wanted.replication,
            durability: wanted.durability,
            record_bytes_max: wanted.record_bytes_max,
            created_at: now,
            trimmed_until: UnixMillis(0),
            dropped_until: None,
            expiry_resumes_at: None,
            tiering: StreamTiering::default(),
            encryption: StreamEncryption::default(),
            reshards: Vec::new(),
            scaling: None,
            settings: StreamSettings {
                mode_changes: Vec::new(),
                video: wanted.settings.video.as_ref().map(|video| video.at_creation(wanted.retention_hours)),
                ..(*wanted.settings).clone()
            },
            consumers: BTreeMap::new(),
            groups: Default::default(),
            scalings: Vec::new(),
            loading: None,
            origin: None,
        }
    }

    /// Checks whether the limit allows `added` more open shards.
    pub(super) fn check_shard_limit(&self, added: u32) -> Result<(), Refusal> {
        let (open, limit) = (self.open_shard_count(), self.shard_limit);
        if open.saturating_add(added) > limit { Err(Refusal::ShardLimit { open, limit, added }) } else { Ok(()) }
    }

    /// The stream, if it is still the incarnation that the proposer observed.
    pub(super) fn observed_stream(&self, name: &StreamName, id: StreamId) -> Result<&Arc<Stream>, Refusal> {
        let stream = self.known_stream(name)?;
        if stream.id == id { Ok(stream) } else { Err(Refusal::StreamReplaced { stream: name.clone() }) }
    }

    pub(super) fn shards_opened(&mut self, name: &StreamName, id: StreamId) -> Outcome {
        let stream = self.observed_stream(name, id)?;
        match stream.status {
            StreamStatus::Creating if stream.loading.is_none() => {}
            StreamStatus::Creating => return Err(Refusal::StreamLoading { stream: name.clone() }),
            StreamStatus::Active | StreamStatus::Updating => return Ok(Applied::Unchanged),
            StreamStatus::Deleting => return Err(wrong_status(stream, "CREATING")),
        }
        let stream = self.stream_mut(name)?;
        let opened = |shard: &Shard| {
            // The other shards of a restored or recovered stream are closed.
            let state = if shard.state == ShardState::Opening { ShardState::Open } else { shard.state };
            (shard.id, Arc::new(Shard { state, recovered_on: None, ..shard.clone() }))
        };
        let is_changed = |shard: &&Shard| shard.state == ShardState::Opening || shard.recovered_on.is_some();
        let opening = stream.shards.iter().filter(is_changed);
        let opened: Vec<_> = opening.map(opened).collect();
        stream.shards.edit(|by_id| by_id.extend(opened));
        stream.status = StreamStatus::Active;
        stream.resume_partition_change();
        stream.refresh_status();
        Ok(Applied::Changed)
    }

    pub(super) fn delete_stream(&mut self, name: &StreamName, with_consumers: bool) -> Outcome {
        let stream = self.known_stream(name)?;
        if stream.status == StreamStatus::Deleting {
            return Ok(Applied::Unchanged);
        }
        let consumers = stream.consumers.len();
        if consumers > 0 && !with_consumers {
            return Err(Refusal::StreamHasConsumers { stream: name.clone(), consumers });
        }
        self.retire_consumers(name)?;
        let stream = self.stream_mut(name)?;
        stream.status = StreamStatus::Deleting;
        stream.scaling = None;
        let ended = std::mem::take(&mut stream.reshards);
        ended.iter().for_each(|id| drop(self.reshards.remove(id)));
        if self.feature_level >= FeatureLevel::FIREHOSE_CLEANUP {
            for connection in self.firehose_connections(name) {
                // A connection that backups or keys use is refused, and stays.
                let _ = self.delete_place(&connection);
            }
        }
        Ok(Applied::Changed)
    }

    pub(super) fn finish_delete(&mut self, name: &StreamName, id: StreamId) -> Outcome {
        let stream = self.observed_stream(name, id)?;
        if stream.status != StreamStatus::Deleting {
            return Err(wrong_status(stream, "DELETING"));
        }
        self.streams.remove(name);
        Ok(Applied::Changed)
    }

    pub(super) fn set_retention(
        &mut self,
        name: &StreamName,
        hours: u32,
        change: RetentionChange,
        now: UnixMillis,
    ) -> Outcome {
        // An invalid retention is reported before a missing stream.
        let known = self.streams.get(name);
        check_retention(hours, known.map_or(&StreamSettings::default(), |stream| &stream.settings))?;
        let stream = self.serving_stream(name)?;
        let current = stream.retention_hours;
        match change {
            _ if hours == stream.asked_retention_hours() => return Ok(Applied::Unchanged),
            RetentionChange::Increase if hours < current => return Err(Refusal::RetentionWouldFall { hours, current }),
            RetentionChange::Decrease if hours > current => return Err(Refusal::RetentionWouldRise { hours, current }),
            _ => {}
        }
        let patch = VideoPatch { retention_hours: Some(hours), ..VideoPatch::default() };
        let video = stream.settings.video.is_some().then(|| patch.applied_to(stream)).transpose()?;
        // The Kinesis API names the direction of a change, and its changes are final.
        let has_grace =
            change == RetentionChange::Set && stream.is_tiered() && self.feature_level() >= FeatureLevel::OWNERSHIP;
        let grace_secs = self.tiering().filter(|_| has_grace).map(|tiering| tiering.delete_after_secs);
        let stream = self.stream_mut(name)?;
        stream.settings.video = video;
        match grace_secs {
            Some(grace_secs) => stream.retain_with_grace(hours, grace_secs, now),
            None => stream.retain_for(hours, now),
        }
        Ok(Applied::Changed)
    }

    pub(super) fn trim_stream(
        &mut self,
        name: &StreamName,
        id: StreamId,
        before: UnixMillis,
        by_limit: Option<SizeLimit>,
    ) -> Outcome {
        self.check_incarnation(name, id)?;
        let stream = self.serving_stream(name)?;
        let is_outdated = by_limit.is_some() && by_limit != stream.settings.size_limit;
        if is_outdated || Some(before) <= stream.dropped_until {
            return Ok(Applied::Unchanged);
        }
        stream.settings.kafka.check_trim()?;
        self.stream_mut(name)?.dropped_until = Some(before);
        Ok(Applied::Changed)
    }

    pub(super) fn expire_shards(&mut self, name: &StreamName, shards: &[ShardId], now: UnixMillis) -> Outcome {
        let stream = self.serving_stream(name)?;
        let horizon = stream.trim_horizon(now);
        let mut trimmed_until = stream.trimmed_until;
        let forgotten = |id: ShardId| id < stream.next_shard && stream.shards.get(id).is_none();
        let known: Vec<ShardId> = shards.iter().copied().filter(|id| !forgotten(*id)).collect();
        for &id in &known {
            let expired = known_shard(stream, id)?.closed_at().filter(|closed| *closed <= horizon);
            let refusal = || Refusal::ShardNotExpired { stream: name.clone(), shard: id };
            trimmed_until = trimmed_until.max(expired.ok_or_else(refusal)?);
        }
        if known.is_empty() {
            return Ok(Applied::Unchanged);
        }
        let stream = self.stream_mut(name)?;
        stream.trimmed_until = trimmed_until;
        stream.remove_shards(&known);
        Ok(Applied::Changed)
    }
}

/// Rounds `time` down to a whole second, the resolution of creation times in sequence numbers.
pub(super) fn whole_second(time: UnixMillis) -> UnixMillis {
    UnixMillis(time.secs() * 1000)
}

pub(super) fn check_settings(wanted: &NewStream) -> Result<(), Refusal> {
    if !(1..=SHARDS_PER_STREAM_MAX).contains(&wanted.shard_count) {
        return Err(Refusal::ShardCount { given: wanted.shard_count });
    }
    check_replication(wanted.replication)?;
    check_record_bytes_max(wanted.record_bytes_max)?;
    wanted.settings.check()?;
    wanted.settings.check_topic(wanted.shard_count)?;
    wanted.settings.check_video(wanted.shard_count, wanted.record_bytes_max)?;
    check_retention(wanted.retention_hours, &wanted.settings)
}

/// Checks the number of replicas of a shard.
pub(super) fn check_replication(given: u32) -> Result<(), Refusal> {
    if (1..=REPLICATION_MAX).contains(&given) { Ok(()) } else { Err(Refusal::Replication { given }) }
}

/// Checks a stream's limit on the size of a record.
pub(super) fn check_record_bytes_max(given: u32) -> Result<(), Refusal> {
    let allowed = RECORD_BYTES_MAX_LEAST..=RECORD_BYTES_MAX as u32;
    if allowed.contains(&given) { Ok(()) } else { Err(Refusal::RecordBytesMax { given }) }
}

/// Checks the retention of a stream with these settings. Only a topic may keep records for longer than Kinesis does.
pub(super) fn check_retention(hours: u32, settings: &StreamSettings) -> Result<(), Refusal> {
    let is_topic = settings.partitions.is_some();
    let problem = match hours {
        ..RETENTION_HOURS_MIN => return Err(Refusal::RetentionTooShort { hours }),
        RETENTION_HOURS_MIN..=RETENTION_HOURS_MAX => return settings.kafka.check_retention(hours),
        ..=TOPIC_RETENTION_HOURS_MAX | RETENTION_HOURS_UNLIMITED if is_topic => {
            return settings.kafka.check_retention(hours);
        }
        RETENTION_HOURS_UNLIMITED => {
            "only a topic can have unlimited retention: give the stream partitions first, or choose at most 365 days"
                .to_owned()
        }
        _ if is_topic => format!(
            "retention of {hours} hours is too long; choose at most {TOPIC_RETENTION_HOURS_MAX}, or unlimited retention"
        ),
        _ => return Err(Refusal::RetentionTooLong { hours }),
    };
    Err(Refusal::TopicSetting { problem })
}
