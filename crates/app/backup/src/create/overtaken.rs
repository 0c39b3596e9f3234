//! Detects records that a reader has processed after its position was saved, and that were deleted before their copy.
//! The backup would have neither these records nor their output.
//!
//! Holds: a reader that has not moved is never overtaken, so an abandoned group causes no further pass and no warning.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt};
use thalweg_client::{SequenceNumber, ShardId};

use super::carry::{Earlier, readers};
use super::plan::group_positions;
use super::{POSITIONS_MAX, Run};
use crate::follow::Deleted;
use crate::manifest::{ShardContent, StreamContent};
use crate::source::StreamSource;
use crate::{BackupError, TableInBackup, tables};

impl Run<'_> {
    /// Checks the positions of the previous backup, if this one [keeps them](super::hold_back).
    pub(super) async fn are_held_positions_overtaken(&self) -> Result<bool, BackupError> {
        let copies = || self.saved.streams.copied.values();
        let Some(previous) = self.previous.as_ref().filter(|_| copies().any(|copied| copied.is_behind)) else {
            return Ok(false);
        };
        let pairs = Vec::from_iter(copies().filter_map(|copied| {
            Some((Earlier::in_previous(Some(previous), &copied.content.definition)?.content, &copied.content))
        }));
        self.is_overtaken(pairs, &previous.backup.tables).await
    }

    /// Each pair is a stream when its positions and the `saved_tables` were saved, and its later copy.
    pub(super) async fn is_overtaken(
        &self,
        pairs: Vec<(&StreamContent, &StreamContent)>,
        saved_tables: &[TableInBackup],
    ) -> Result<bool, BackupError> {
        // A lease names no stream. Its checkpoint contains the ID and the creation time of its shard.
        let mut horizons = BTreeMap::<(ShardId, u64), u64>::new();
        for (saved, copy) in pairs {
            let shortened =
                Vec::from_iter(saved.shards.iter().filter_map(|old| Some((old, raised_horizon(old, saved, copy)?))));
            for (old, horizon) in &shortened {
                let shard = saved.definition.shards.iter().find(|shard| shard.id == old.shard);
                let highest =
                    horizons.entry((old.shard, shard.map_or(0, |shard| shard.created_at.secs()))).or_default();
                *highest = (*highest).max(*horizon);
            }
            if shortened.is_empty() || readers(saved).next().is_none() {
                continue;
            }
            let Some(source) = self.if_open(self.open(&copy.definition.name).await)? else { return Ok(true) };
            let checks =
                Vec::from_iter(shortened.into_iter().map(|(old, horizon)| has_moved(&source, copy, old, horizon)));
            let moved: Vec<bool> = futures::stream::iter(checks).buffer_unordered(POSITIONS_MAX).try_collect().await?;
            if moved.contains(&true) {
                return Ok(true);
            }
        }
        if horizons.is_empty() {
            return Ok(false);
        }
        let is_deleted =
            |done: SequenceNumber| horizons.get(&(done.shard(), done.created_secs())) > Some(&done.raft_index());
        for table in saved_tables {
            if tables::has_moved_lease(&self.outage.impatient(self.client), self.store, table, &is_deleted).await {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The index at which a restored shard would begin, if records have been deleted since its `old` entry was saved.
fn raised_horizon(old: &ShardContent, saved: &StreamContent, copy: &StreamContent) -> Option<u64> {
    let stream = &copy.definition;
    // Compaction alone removes no value that a reader needs.
    let before =
        old.horizon.filter(|_| saved.stream_id == copy.stream_id && !stream.settings.kafka.forbids_deletion())?;
    let new = copy.shards.binary_search_by_key(&old.shard, |shard| shard.shard).ok().map(|at| &copy.shards[at]);
    if new.is_some_and(|new| new.complete_until_ms.is_some()) {
        return None;
    }
    let Some((new, horizon)) = new.and_then(|new| Some((new, new.horizon?))) else {
        // The whole shard is gone.
        return before.arrived.map(|_| u64::MAX);
    };
    // A restored stream completes a trim that the shard has not carried out yet.
    let awaits_trim = stream.trimmed_until > saved.definition.trimmed_until
        && !horizon.is_tiered()
        && horizon.arrived.is_some_and(|arrived| arrived < stream.trimmed_until);
    Some(if awaits_trim { new.next_index } else { horizon.index }).filter(|index| *index > before.index)
}

/// Whether a reader has moved on from an `old` position below the horizon. Positions that are unreadable may have.
async fn has_moved(
    source: &StreamSource<'_>,
    copy: &StreamContent,
    old: &ShardContent,
    horizon: u64,
) -> Result<bool, BackupError> {
    if horizon == u64::MAX {
        let cursors = old.positions.iter().chain(old.jobs.iter().map(|job| &job.cursor));
        return Ok(cursors.filter(|cursor| cursor.finished).count() < readers(copy).count());
    }
    let shard = source.shard(old.shard).await;
    let mut new = group_positions(&shard).await?;
    new.jobs = shard.job_positions(copy.jobs.as_deref().unwrap_or_default()).await?.unwrap_or_default();
    let offsets = if new.commits == old.commits { None } else { shard.offsets_at(horizon).await };
    Ok(shard.is_lost() || Deleted { index: horizon, offsets: offsets.as_ref() }.was_read_between(old, &new))
}
