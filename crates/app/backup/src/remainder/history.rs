//! Decides where the remainder of each shard begins, by comparing the source with the standby's copy of it.
//!
//! Normally the copy is a prefix of the source's log, and the remainder begins where the standby's notes end. After a
//! rollback of its disks, the source reuses log indexes and stream ids for other records. These form a *fork*, which the
//! standby tracks like a separate stream of the source.
//!
//! Holds: once a record of a fork has been noted, later calls continue that fork without comparing again.

use std::collections::BTreeMap;
use std::ops::Range;

use futures::StreamExt;
use thalweg_client::standby::SourceStream;
use thalweg_client::{Client, Reason, ShardId, StreamId, StreamName, UnixMillis};

use super::SHARDS_MAX;
use super::offsets::Received;
use crate::manifest::FIRST_INDEX;
use crate::source::StreamSource;
use crate::{BackupError, set_back};

/// Marks the id under which the standby notes the progress of a fork. No cluster assigns ids this high.
const FORK_BIT: u64 = 1 << 48;

/// Where the remainder of a shard begins.
#[derive(Clone, Copy)]
pub(super) struct Start {
    /// The stream id under which its progress is noted.
    pub(super) noted_as: StreamId,
    /// `None` for the oldest record.
    pub(super) index: Option<u64>,
}

/// How a stream of the source relates to the standby's stream of the same name.
pub(super) struct History {
    /// For every shard of the source.
    pub(super) starts: BTreeMap<ShardId, Start>,
    /// Whether the standby's stream is the copy of a different stream that had the same name.
    pub(super) is_recreated: bool,
    /// The shards that could not be compared. They are assumed to have no fork.
    pub(super) uncompared: Vec<(ShardId, BackupError)>,
    /// For a compacted topic: the offsets that the standby has.
    pub(super) received: Received,
}

impl History {
    /// `known` is what the standby has noted about all streams of the source.
    pub(super) async fn compare(
        source: &StreamSource<'_>,
        standby: &Client,
        known: &[SourceStream],
    ) -> Result<History, BackupError> {
        let (stream, id) = (source.definition(), source.stream_id());
        let namesake = namesake(standby, &stream.name).await?;
        let followed = namesake.as_ref().and_then(|copy| {
            Some((copy, known.iter().find(|notes| was_followed(notes) && notes.stream_id == copy.stream_id().0)?))
        });
        let copy = followed.filter(|(copy, notes)| {
            (notes.source_stream_id, copy.definition().created_at) == (id.0, stream.created_at)
        });
        let is_recreated = followed.is_some() && copy.is_none();

        let notes_of = |id: StreamId| known.iter().find(|notes| notes.source_stream_id == id.0);
        let is_id_reused = match notes_of(id) {
            Some(notes) if notes.name != stream.name.as_str() => true,
            Some(notes) if was_followed(notes) && copy.is_none() => {
                standby.standby().describe().await?.is_some_and(|it| it.loaded_backup_ms < stream.created_at.0)
            }
            _ => false,
        };
        let noted = |noted_as, shard: ShardId| {
            let index = notes_of(noted_as).and_then(|notes| notes.ends.get(&shard.0).copied());
            Start { noted_as, index }
        };
        let fork_id = StreamId(id.0 | FORK_BIT);
        let mut history = History {
            starts: BTreeMap::new(),
            is_recreated,
            uncompared: Vec::new(),
            received: Received::noted(id, known),
        };
        let mut comparisons = Vec::new();
        for shard in stream.shards.iter().map(|shard| shard.id) {
            let is_fork = is_id_reused || noted(fork_id, shard).index.is_some();
            history.starts.insert(shard, noted(if is_fork { fork_id } else { id }, shard));
            if let Some((copy, notes)) = copy.filter(|_| !is_fork)
                && shard.0 < notes.first_own_shard
                && copy.definition().shards.binary_search_by_key(&shard, |shard| shard.id).is_ok()
            {
                let noted_end = noted(id, shard).index;
                comparisons.push(async move { (shard, find_fork(source, copy, shard, noted_end).await) });
            }
        }
        for (shard, fork) in futures::stream::iter(comparisons).buffered(SHARDS_MAX).collect::<Vec<_>>().await {
            match fork {
                Ok(None) => {}
                Ok(index) => history.starts.extend([(shard, Start { noted_as: fork_id, index })]),
                // The loss of a site's tiering storage must not keep its local records from being saved.
                Err(error) => history.uncompared.push((shard, error)),
            }
        }
        // A fork may reuse the offsets of the records that the standby has loaded.
        let has_fork = history.starts.values().any(|start| start.noted_as == fork_id);
        if has_fork {
            history.received = Received::noted(fork_id, known);
        }
        if let Some((copy, notes)) = copy.filter(|_| stream.settings.kafka.is_compacted()) {
            let loaded_ms = standby.standby().describe().await?.map_or(0, |it| it.loaded_backup_ms);
            history.received.add_backup(UnixMillis(loaded_ms));
            if !has_fork {
                history.received.add_loaded(copy.definition(), notes.first_own_shard);
            }
        }
        Ok(history)
    }
}

/// The standby's stream of this name, if it has one.
pub(super) async fn namesake<'a>(
    standby: &'a Client,
    name: &'a StreamName,
) -> Result<Option<StreamSource<'a>>, BackupError> {
    match StreamSource::open(standby, name, false).await {
        Err(BackupError::Call(error)) if matches!(error.reason(), Some(Reason::StreamNotFound | Reason::InUse)) => {
            Ok(None)
        }
        opened => opened.map(Some),
    }
}

/// Whether the standby has loaded the stream from backups, rather than only received its remainder.
fn was_followed(notes: &SourceStream) -> bool {
    notes.first_own_shard > 0
}

/// The log index after the last batch that both sites have; `None` if the source has every batch of the copy.
///
/// Fails if only `noted_end` proves a rollback, because the start of the fork is then unknown.
async fn find_fork(
    source: &StreamSource<'_>,
    copy: &StreamSource<'_>,
    id: ShardId,
    noted_end: Option<u64>,
) -> Result<Option<u64>, BackupError> {
    let (source, copy) = (&source.shard(id).await, &copy.shard(id).await);
    let (source_end, sealed_at) = (source.end().await?.index, copy.end().await?.index);
    let is_past_batches = |index| async move { Ok(copy.first_in(index..sealed_at).await?.is_none()) };
    let copy_end = suffix_start(FIRST_INDEX..sealed_at, is_past_batches).await?;
    let is_rolled_back = |index| async move {
        let Some(batch) = copy.first_in(index..copy_end).await? else { return Ok(false) };
        let is_same = |arrived| arrived == batch.arrived;
        Ok(batch.index >= source_end || set_back::lacks_batch(source, batch.index, is_same).await?)
    };
    let fork = suffix_start(FIRST_INDEX..copy_end, is_rolled_back).await?;
    if fork == copy_end && noted_end.is_some_and(|end| end > source_end) {
        let what = "the source was rolled back: its log ends before the position that was already copied".to_owned();
        return Err(BackupError::Damaged { object: source.to_string(), what });
    }
    Ok((fork < copy_end).then_some(fork))
}

/// The first index for which `holds` is true, or the end of the range. It must then be true for all later indexes.
///
/// The search begins at the end and doubles its steps, so that a short suffix needs no reads of old records.
async fn suffix_start<F>(mut unknown: Range<u64>, holds: impl Fn(u64) -> F) -> Result<u64, BackupError>
where
    F: Future<Output = Result<bool, BackupError>>,
{
    let mut step = 1_u64;
    while !unknown.is_empty() {
        let index = unknown.end - step.min((unknown.end - unknown.start).div_ceil(2));
        if holds(index).await? {
            unknown.end = index;
        } else {
            unknown.start = index + 1;
        }
        step = step.saturating_mul(2);
    }
    Ok(unknown.end)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::FutureExt;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_cost_of_finding_a_suffix_depends_only_on_its_length(
            prefix in prop_oneof![0..4_u64, 0..1_u64 << 40],
            suffix in prop_oneof![0..4_u64, 0..1_u64 << 40],
        ) {
            let (start, probes) = (FIRST_INDEX + prefix, Cell::new(0));
            let holds = |index| {
                probes.set(probes.get() + 1);
                std::future::ready(Ok(index >= start))
            };
            prop_assert_eq!(suffix_start(FIRST_INDEX..start + suffix, holds).now_or_never().unwrap().unwrap(), start);
            prop_assert!(probes.get() <= 2 * (suffix + 1).ilog2() + 2);
        }
    }
}
