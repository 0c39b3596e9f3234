//! Changes the settings and tags of a stream.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{StreamName, UnixMillis};

use super::streams::{check_record_bytes_max, check_replication, check_retention};
use crate::settings::stream_settings::{MODE_CHANGES_PER_DAY_MAX, within_day};
use crate::{
    Applied, Catalog, Edit, FeatureLevel, Outcome, Refusal, Rules, Stream, StreamMode, StreamPatch, StreamSettings,
    tags,
};

impl Catalog {
    pub(super) fn update_stream(
        &mut self,
        name: &StreamName,
        patch: &StreamPatch,
        rules: Rules,
        now: UnixMillis,
    ) -> Outcome {
        let stream = self.serving_stream(name)?;
        let record_bytes_max = patch.record_bytes_max.unwrap_or(stream.record_bytes_max);
        check_record_bytes_max(record_bytes_max)?;
        let replication = patch.replication.unwrap_or(stream.replication);
        self.check_new_replication(stream.replication, replication)?;
        let settings = patch.applied_to(stream, now)?;
        stream.settings.kafka.check_change_to(&settings.kafka)?;
        settings.check()?;
        self.check_new_compaction(stream, &settings.kafka)?;
        settings.kafka.check_tiering(stream.is_tiered())?;
        self.check_new_keep_local(stream.settings.keep_local_secs, settings.keep_local_secs)?;
        settings.check_video(stream.shards.open_count() as u32, record_bytes_max)?;
        let retention_hours = patch.retention_hours().filter(|hours| *hours != stream.retention_hours);
        retention_hours.map_or(Ok(()), |hours| check_retention(hours, &settings))?;
        self.check_new_mode(Some(stream), settings.mode)?;
        if settings.warm_mibps > stream.settings.warm_mibps {
            let added_shards = crate::on_demand::warm_shards(&settings).saturating_sub(self.planned_shards(stream));
            self.check_quota(name, added_shards)?;
        }
        if rules == Rules::Kinesis {
            self.check_service_rules(stream, patch, &settings, now)?;
        }
        let encryption = match &patch.encryption_key {
            Edit::Keep => stream.encryption.clone(),
            Edit::Clear => self.requested_encryption(stream, stream.firehose_key().as_deref())?,
            Edit::Set(mark) => self.requested_encryption(stream, Some(mark))?,
        };
        let others = (record_bytes_max, replication);
        if stream.settings == settings
            && stream.encryption == encryption
            && (stream.record_bytes_max, stream.replication) == others
        {
            return Ok(Applied::Unchanged);
        }
        let stops_tiering = stream.is_tiered() && settings.keep_local_secs.is_none();
        let was_tiered = stops_tiering && self.feature_level() >= FeatureLevel::OWNERSHIP;
        let stream = self.stream_mut(name)?;
        stream.tiering.was_tiered |= was_tiered;
        stream.settings = settings;
        if let Some(hours) = retention_hours {
            stream.retain_for(hours, now);
        }
        // The controller moves the replicas.
        (stream.record_bytes_max, stream.replication) = others;
        self.set_encryption(name, encryption);
        Ok(Applied::Changed)
    }

    /// Checks a new number of replicas. A new stream may wait for nodes that are still to come, but a change that can
    /// have no effect is a mistake.
    fn check_new_replication(&self, current: u32, wanted: u32) -> Result<(), Refusal> {
        if wanted == current {
            return Ok(());
        }
        check_replication(wanted)?;
        let nodes = self.active_nodes().count() as u32;
        if wanted > current && wanted > nodes { Err(Refusal::TooFewNodes { wanted, nodes }) } else { Ok(()) }
    }

    pub(super) fn tag_stream(
        &mut self,
        name: &StreamName,
        set: &BTreeMap<String, String>,
        remove: &BTreeSet<String>,
    ) -> Outcome {
        let stream = self.serving_stream(name)?;
        let tags = tags::changed(&stream.settings.tags, set, remove)?;
        if stream.settings.tags == tags {
            return Ok(Applied::Unchanged);
        }
        self.stream_mut(name)?.settings.tags = tags;
        Ok(Applied::Changed)
    }

    /// Checks whether a stream may have `mode`. `before` is the stream before the change.
    pub(super) fn check_new_mode(&self, before: Option<&Stream>, mode: StreamMode) -> Result<(), Refusal> {
        let becomes_on_demand = mode == StreamMode::OnDemand && !before.is_some_and(Stream::is_on_demand);
        let (count, limit) = (self.on_demand_stream_count(), self.account.on_demand_streams_max);
        if becomes_on_demand && count >= limit { Err(Refusal::OnDemandStreams { count, limit }) } else { Ok(()) }
    }

    /// Checks the rules that only Kinesis has.
    fn check_service_rules(
        &self,
        stream: &Stream,
        patch: &StreamPatch,
        wanted: &StreamSettings,
        now: UnixMillis,
    ) -> Result<(), Refusal> {
        let changes_mode = wanted.mode != stream.settings.mode;
        if changes_mode && within_day(&stream.settings.mode_changes, now) >= MODE_CHANGES_PER_DAY_MAX {
            return Err(Refusal::ModeChanges { stream: stream.name.clone() });
        }
        let sets_warm = matches!(patch.warm_mibps, Edit::Set(_));
        if sets_warm && !self.account.commitment.is_enabled(now) {
            return Err(Refusal::WarmThroughputCommitment);
        }
        Ok(())
    }
}
