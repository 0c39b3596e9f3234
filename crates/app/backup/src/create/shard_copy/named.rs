//! Decides whether a backup names the tiered records of a shard, because its location has their objects, or copies them.
//!
//! Holds: if the cluster has lost one of the objects, the others are still named, and the entry is marked as incomplete.
//! But if the previous backup has a copy of the lost records, the shard is copied, so that the new backup keeps them.

use std::ops::Range;

use thalweg_client::Position;

use super::ShardCopy;
use crate::manifest::FIRST_INDEX;
use crate::source::ShardEnd;
use crate::tiered::{Coverage, TieredPart};
use crate::{BackupError, set_back};

/// The tiered records that a backup names.
pub(super) struct Named {
    pub(super) part: TieredPart,
    /// Set if an object is lost: the time before which no record is affected.
    pub(super) complete_until_ms: Option<u64>,
}

impl ShardCopy<'_> {
    /// The tiered records of the shard, before any listing; `None` if it has none that the backup may refer to.
    pub(in crate::create) fn coverage(&self, end: &ShardEnd) -> Option<Coverage> {
        self.coverage_from(end, FIRST_INDEX)
    }

    fn coverage_from(&self, end: &ShardEnd, from: u64) -> Option<Coverage> {
        if !self.how.refers_to_tiered {
            return None;
        }
        let tiered = end.tiered.as_ref().filter(|tiered| tiered.next_index <= end.index)?;
        let indexes = tiered.first_index.max(from)..tiered.next_index;
        let stream = self.source.stream;
        let shard = (stream.stream_id(), self.source.shard);
        (!indexes.is_empty()).then(|| Coverage::new(&tiered.folder, shard, indexes, &stream.definition().lost_objects))
    }

    /// `None` if the records must be copied. `listed` is the result of a listing that was made for this `end`.
    pub(super) async fn name_tiered(
        &self,
        end: &ShardEnd,
        listed: Option<Coverage>,
    ) -> Result<Option<Named>, BackupError> {
        let Some(wanted) = self.coverage(end) else { return Ok(None) };
        let coverage = match listed {
            Some(coverage) => coverage,
            None if self.has_copied_cold_records() => return Ok(None),
            None => match self.continue_trusted(end, &wanted).await? {
                Some(part) => return Ok(Some(Named { part, complete_until_ms: None })),
                None => wanted.of_shard(self.store).await?,
            },
        };
        // Without any object, this is probably not the tiering location.
        if coverage.is_empty() && self.earlier.is_none_or(|earlier| earlier.tiered.is_none()) {
            return Ok(None);
        }
        let part = coverage.part(self.how.now);
        let Some(hole) = coverage.first_hole() else { return Ok(Some(Named { part, complete_until_ms: None })) };
        let complete_until_ms = Some(hole.after.unwrap_or(self.source.stream.definition().created_at).0);
        let object = coverage.name_of(self.store, &hole.file);
        // A schedule reports and reads a lost object only once.
        let is_confirmed = hole.is_known
            || self
                .earlier
                .is_some_and(|earlier| earlier.tiered.is_some() && earlier.complete_until_ms == complete_until_ms);
        if !is_confirmed {
            self.source.report_lost(&object).await;
            match self.source.read(Position::Index(hole.indexes.start), 1).await {
                // The node has the records in its cache, or the cluster has moved its objects to another location.
                Ok(_) => return Ok(None),
                Err(error) if error.is_data_loss() => {}
                Err(error) => return Err(error),
            }
        }
        if self.has_earlier_copy_within(&hole.indexes) {
            return Ok(None);
        }
        let remedy = "copy it back, or abandon its records with `thalweg tiering abandon`";
        self.loss.get_or_init(|| format!("the tiered object {object} {}; {remedy}", hole.problem));
        Ok(Some(Named { part, complete_until_ms }))
    }

    /// Records a rollback if the earlier entry refers to tiered records of another log. An idle shard needs no read,
    /// because its `current` part ends with the same batch.
    pub(super) async fn compare_earlier_part(
        &self,
        current: Option<&TieredPart>,
        shard_end: u64,
    ) -> Result<(), BackupError> {
        let end = |part: &TieredPart| (part.next_index, part.last_arrived);
        let unchecked = self.earlier.filter(|entry| self.trusted.is_none() && entry.complete_until_ms.is_none());
        if let Some(earlier) = unchecked.and_then(|entry| entry.tiered.as_ref())
            && current.map(end) != Some(end(earlier))
            && set_back::is_foreign_part(earlier, &self.source, shard_end).await?
        {
            set_back::note(self.store, self.source.stream.cluster(), self.how.now).await?;
        }
        Ok(())
    }

    /// Whether the record objects of the earlier entry cover any of these log indexes.
    fn has_earlier_copy_within(&self, indexes: &Range<u64>) -> bool {
        self.earlier.is_some_and(|entry| entry.first_index.max(indexes.start) < entry.next_index.min(indexes.end))
    }

    /// Whether the trusted entry shows that the location lacks the shard's tiered objects.
    fn has_copied_cold_records(&self) -> bool {
        self.trusted
            .is_some_and(|entry| entry.tiered.is_none() && entry.horizon.is_some_and(|horizon| horizon.is_tiered()))
    }

    /// The part of the trusted entry, brought up to date. Only the objects that are new since then are listed.
    async fn continue_trusted(&self, end: &ShardEnd, wanted: &Coverage) -> Result<Option<TieredPart>, BackupError> {
        let Some(known) = self.trusted.and_then(|entry| entry.tiered.as_ref()) else { return Ok(None) };
        let TieredPart { folder, first_index, next_index, .. } = wanted.part(self.how.now);
        if known.folder != folder || first_index < known.first_index || !wanted.has_same_gaps(known) {
            return Ok(None);
        }
        if (known.first_index, known.next_index) == (first_index, next_index) {
            return Ok(Some(known.clone()));
        }
        if known.has_gaps() {
            return Ok(None);
        }
        if let Some(new) = self.coverage_from(end, known.next_index)
            && new.of_shard(self.store).await?.first_hole().is_some()
        {
            return Ok(None);
        }
        let shard = (self.source.stream.stream_id(), self.source.shard);
        Ok(TieredPart::find(self.store, &folder, shard, first_index..next_index).await?)
    }
}
