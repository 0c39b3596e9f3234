//! Writes the batches of a backup into the logs of shards that are being restored.
//!
//! The catalog marks such a shard as loading, and its group is not opened until all records are there. Each
//! batch gets the log index that it had, so that its records keep their sequence numbers. Indexes that had
//! no batch get blank entries. The positions of consumer groups and jobs follow the last batch.
//!
//! Base batches are applied as at their source, so a closing batch trims the log. A base that lacks a batch is never closed,
//! and [`ShardHost::loaded_cut`] lets the caller find that out.
//!
//! Holds: a batch is checked before it enters the log, as at an append, because applying must not fail. A
//! repeated request writes nothing twice. Loading needs no key, so only the envelope of an encrypted batch is checked.

mod activity;
pub(crate) mod loading_log;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_catalog::{FeatureLevel, ReplicaSpec};
use thalweg_raft::{CLOCK_TOLERANCE, LoadError as LogError, LogLoader, OpenError, Payload};
use thalweg_types::{
    BaseCut, BatchError, Envelope, GroupId, HashRange, RecordBatch, ShardId, StreamId, TopicBatch, UnixMillis, is_base,
    is_encrypted,
};
use tokio::sync::{OwnedMappedMutexGuard, OwnedMutexGuard};
use tokio::time::Instant;

use crate::command::{EntryFacts, NotUpgraded, ShardCommand};
use crate::cursor::CursorChange;
use crate::cursor::codec;
use crate::host::{Host, ShardHost};
use crate::queue::QueueChange;
use crate::replica::machine::{ShardMachine, SharedState};
use crate::state::ReplicatedState;
use crate::topic::starts::StartOffsets;
use loading_log::LoadingLog;

/// Most indexes without a batch in one page. A log has few entries without records, so more of them mean that
/// batches are missing.
const GAPS_MAX: u64 = 1 << 18;

/// One batch and its place in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadedBatch {
    /// Its log index.
    pub index: u64,
    /// When it arrived.
    pub arrived: UnixMillis,
    /// The batch as its source stored it.
    pub batch: Bytes,
}

/// Consecutive batches of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoadedPage {
    /// The index at which the log begins.
    pub first_index: u64,
    /// In ascending order of their indexes.
    pub batches: Vec<LoadedBatch>,
    /// Set with the last page: when the shard was closed.
    pub closed: Option<UnixMillis>,
    /// Set with the last page: where the consumer groups continue.
    pub cursors: Vec<CursorChange>,
    /// Set with the last page: the changes that bring the queues back.
    pub queues: Vec<QueueChange>,
    /// The offsets below which records were deleted; stored with the last page. If there are any, the log drops its
    /// batches below `first_index`, as the source has.
    pub start_offsets: StartOffsets,
    /// The index of the next batch, if the backup lacks the batches before it.
    pub continue_at: Option<u64>,
}

/// Why batches were not loaded. None of those of the request that the answer did not confirm need to exist.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The catalog of this node has no replica of the shard here. It may be outdated.
    #[error("{shard} is not placed on this node")]
    NotPlaced {
        /// The shard.
        shard: ShardId,
    },
    /// The shard was not restored from a backup, or its restore has ended.
    #[error("{shard} is not being restored on this node")]
    NotLoading {
        /// The shard.
        shard: ShardId,
    },
    /// A batch is damaged.
    #[error("index {index}: {error}")]
    Batch {
        /// Its index.
        index: u64,
        /// What is wrong with it.
        error: BatchError,
    },
    /// A batch cannot have been at this place of the shard.
    #[error("index {index}: {problem}")]
    Misplaced {
        /// Its index.
        index: u64,
        /// Why not.
        problem: String,
    },
    /// A node of the cluster could not read an entry.
    #[error(transparent)]
    NotUpgraded(#[from] NotUpgraded),
    /// The log takes no entries.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The log cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
}

/// One log that is being written.
struct Load {
    loader: LogLoader,
    state: Arc<SharedState>,
}

/// A place for one log; the lock lets in one request at a time.
type Slot = Arc<tokio::sync::Mutex<Option<Load>>>;

/// The logs that are being written on this node.
#[derive(Default)]
pub(crate) struct Loads {
    slots: Mutex<BTreeMap<GroupId, Slot>>,
    activity: activity::Activity,
}

impl Loads {
    fn slot(&self, group: GroupId) -> Slot {
        self.slots.lock().entry(group).or_default().clone()
    }

    /// Closes the log of a group after the request that is being written. Later requests are refused, because the
    /// spec that the host has by then does not say that the shard is loading.
    pub(crate) async fn end(&self, group: GroupId) {
        let slot = self.slots.lock().remove(&group);
        if let Some(slot) = slot {
            slot.lock().await.take();
        }
    }
}

impl ShardHost {
    /// Writes a page into a shard that is being restored. Returns the index of the next batch.
    pub async fn load(&self, stream: StreamId, shard: ShardId, page: LoadedPage) -> Result<u64, LoadError> {
        let host = self.host();
        let spec = loading_spec(host, stream, shard)?;
        host.loads.activity.note_request(stream, Instant::now());
        if !page.start_offsets.is_empty() && page.closed.is_none() {
            let log = LoadingLog::open(self.shared(), spec.clone()).await?;
            if let Err(error) = log.trim_below(page.first_index).await {
                tracing::warn!(group = %spec.group, %error, "cannot trim deleted records; trying again with the next backup");
            }
        }
        Load::lock(host, &spec).await?.write(&spec, page, host.node.feature_level()).await
    }

    /// The cut of the newest complete base in a shard that is being restored.
    pub async fn loaded_cut(&self, stream: StreamId, shard: ShardId) -> Result<Option<BaseCut>, LoadError> {
        let spec = loading_spec(self.host(), stream, shard)?;
        Ok(Load::lock(self.host(), &spec).await?.state.with(|state| state.bases().cut))
    }
}

fn loading_spec(host: &Host, stream: StreamId, shard: ShardId) -> Result<Arc<ReplicaSpec>, LoadError> {
    let spec = host.find_spec(stream, shard).ok_or(LoadError::NotPlaced { shard })?;
    if spec.loading { Ok(spec) } else { Err(LoadError::NotLoading { shard }) }
}

impl Load {
    /// The log of a shard, for one caller at a time.
    async fn lock(host: &Host, spec: &ReplicaSpec) -> Result<OwnedMappedMutexGuard<Option<Load>, Load>, LoadError> {
        let check = || host.is_loading(spec.group).then_some(()).ok_or(LoadError::NotLoading { shard: spec.shard });
        check()?;
        let mut slot = host.loads.slot(spec.group).lock_owned().await;
        // The restore may have ended, or the stream may have been deleted, while this caller waited.
        check()?;
        let load = match slot.take() {
            Some(load) => load,
            None => Load::open(host, spec).await?,
        };
        Ok(OwnedMutexGuard::map(slot, |slot| slot.insert(load)))
    }

    async fn open(host: &Host, spec: &ReplicaSpec) -> Result<Load, LoadError> {
        let state = host.node.new_state();
        host.hold(spec.group);
        let loader = host.groups.load(spec.group, Box::new(ShardMachine(state.clone()))).await?;
        Ok(Load { loader, state })
    }

    async fn write(&mut self, spec: &ReplicaSpec, page: LoadedPage, level: FeatureLevel) -> Result<u64, LoadError> {
        let next = match self.loader.next_index() {
            Some(next) => next,
            None => self.begin(spec, &page, level).await?,
        };
        if self.state.with(|state| state.sealed().is_some()) {
            // Not the end of the log, which has the positions and the seal.
            return Ok(self.state.with(ReplicatedState::last_stored_index) + 1);
        }
        let new: Vec<LoadedBatch> = page.batches.into_iter().filter(|batch| batch.index >= next).collect();
        let checked = check(spec, next, self.state.with(ReplicatedState::last), new, level)?;
        let horizon = self.state.with(ReplicatedState::horizon);
        if !checked.is_empty() {
            self.loader.append(checked).await?;
        }
        if self.state.with(ReplicatedState::horizon) > horizon {
            // A closing batch has moved the horizon, and no group is running that would free the entries before it.
            self.loader.shorten(&self.no_change(level)?).await?;
        }
        let mut next = self.loader.next_index().unwrap_or(next);
        if let Some(last) = page.continue_at.and_then(|at| at.checked_sub(1)).filter(|last| *last >= next) {
            next = self.pass_over(next, last, level).await?;
        }
        if let Some(at) = page.closed {
            // The clock of the old cluster may have been ahead.
            let at = self.state.with(ReplicatedState::last).map_or(at, |last| last.arrived.max(at));
            let cursors = codec::entries(page.cursors).into_iter().map(|changes| ShardCommand::Cursors { changes, at });
            let queues = page.queues.into_iter().map(|change| ShardCommand::Queues { change, at });
            let commands = cursors
                .chain(queues)
                .chain(page.start_offsets.commands(at))
                .chain([ShardCommand::Seal { reshard: 0, at }]);
            let payloads = commands.map(|command| command.to_payload(Bytes::new(), level));
            let payloads: Vec<Payload> = payloads.collect::<Result<_, _>>()?;
            self.loader.append((next..).zip(payloads).collect()).await?;
        }
        Ok(next)
    }

    /// Fills the log up to `last` without batches. Many lost batches take several calls, because each index takes memory.
    async fn pass_over(&self, next: u64, last: u64, level: FeatureLevel) -> Result<u64, LoadError> {
        let last = last.min(next + GAPS_MAX / 2 - 1);
        // A log needs an entry at its end.
        self.loader.append(vec![(last, self.no_change(level)?)]).await?;
        Ok(last + 1)
    }

    /// A command that changes nothing, and that every version knows.
    fn no_change(&self, level: FeatureLevel) -> Result<Payload, NotUpgraded> {
        let at = self.state.with(ReplicatedState::last).map_or(UnixMillis(0), |last| last.arrived);
        ShardCommand::Place { placement: 0, at }.to_payload(Bytes::new(), level)
    }

    /// Begins the log as if everything below the first index had been trimmed.
    async fn begin(&self, spec: &ReplicaSpec, page: &LoadedPage, level: FeatureLevel) -> Result<u64, LoadError> {
        let Some(before) = page.first_index.checked_sub(1).filter(|before| *before > 0) else {
            let problem = "a record's log index must be at least 2".to_owned();
            return Err(LoadError::Misplaced { index: page.first_index, problem });
        };
        // The first record may have arrived before the shard was created, by another clock.
        let arrived = spec.created_at.minus_ms(CLOCK_TOLERANCE.as_millis() as u64);
        let trimmed = EntryFacts { index: before, arrived, record_count: 0 };
        let state = ReplicatedState::trimmed_at(trimmed);
        let state = if level >= FeatureLevel::AGREEMENT { state.sound() } else { state };
        self.loader.begin_after(before, state.encode()).await?;
        Ok(page.first_index)
    }
}

/// The batches as commands, if they can follow the last one in this shard.
fn check(
    spec: &ReplicaSpec,
    mut next: u64,
    last: Option<EntryFacts>,
    batches: Vec<LoadedBatch>,
    level: FeatureLevel,
) -> Result<Vec<(u64, Payload)>, LoadError> {
    let mut arrived_last = last.map_or(UnixMillis(0), |last| last.arrived);
    let (mut checked, mut gaps) = (Vec::with_capacity(batches.len()), 0);
    for LoadedBatch { index, arrived, batch } in batches {
        let misplaced = |problem: String| Err(LoadError::Misplaced { index, problem });
        let damaged = |error| LoadError::Batch { index, error };
        if index < next {
            return misplaced("the batches are not in order".to_owned());
        }
        gaps += index - next;
        if gaps > GAPS_MAX {
            return misplaced(format!("batches are missing: the preceding batch has an index below {next}"));
        }
        next = index + 1;
        if is_base(&batch) {
            if spec.topic.is_none() {
                return misplaced("it has compacted records, but the shard has no partitions".to_owned());
            }
            if is_encrypted(&batch) {
                Envelope::checked(&batch).map_err(damaged)?;
            } else {
                TopicBatch::parse(batch.clone(), arrived).map_err(damaged)?;
            }
            checked.push((index, ShardCommand::Base { at: arrived }.to_payload(batch, level)?));
            continue;
        }
        let (record_count, keys) = check_batch(&batch).map_err(damaged)?;
        if arrived < arrived_last {
            return misplaced("its arrival time is earlier than that of the preceding batch".to_owned());
        }
        if !spec.range.covers(&keys) {
            return misplaced(format!("hash keys {keys} lie outside the shard's range {}", spec.range));
        }
        let command = ShardCommand::Append { arrived, record_count, tag: None };
        checked.push((index, command.to_payload(batch, level)?));
        arrived_last = arrived;
    }
    Ok(checked)
}

/// The record count and the hash keys of an appended batch, if it is intact.
fn check_batch(batch: &Bytes) -> Result<(u32, HashRange), BatchError> {
    if is_encrypted(batch) {
        return Envelope::checked(batch).map(|envelope| (envelope.record_count(), envelope.hash_range()));
    }
    RecordBatch::parse(batch.clone()).map(|batch| (batch.record_count() as u32, batch.hash_range()))
}

#[cfg(test)]
mod tests {
    use thalweg_types::{BatchBuilder, HashKey, HashRange, Record};

    use super::*;
    use crate::testing::spec;

    fn batch(index: u64, arrived: u64) -> LoadedBatch {
        let mut builder = BatchBuilder::with_capacity(0);
        builder.push(&Record { explicit_hash_key: Some(HashKey(7)), ..Record::new("k", "v") }).unwrap();
        let batch = builder.finish().unwrap().bytes().clone();
        LoadedBatch { index, arrived: UnixMillis(arrived), batch }
    }

    fn refusal(spec: &ReplicaSpec, batches: Vec<LoadedBatch>) -> String {
        let last = EntryFacts { index: 9, arrived: UnixMillis(50), record_count: 1 };
        check(spec, 10, Some(last), batches, FeatureLevel::CURRENT)
            .map_or_else(|error| error.to_string(), |taken| format!("{}", taken.len()))
    }

    #[test]
    fn only_batches_that_can_have_been_at_their_place_are_taken() {
        let spec = spec(1);
        assert_eq!(refusal(&spec, vec![batch(10, 50), batch(14, 51)]), "2");
        assert_eq!(refusal(&spec, vec![batch(12, 50), batch(12, 51)]), "index 12: the batches are not in order");
        assert!(refusal(&spec, vec![batch(10, 49)]).contains("earlier than that of the preceding batch"));
        assert!(refusal(&spec, vec![batch(11 + GAPS_MAX, 50)]).contains("batches are missing"));
        let mut damaged = batch(10, 50);
        damaged.batch = damaged.batch.slice(1..);
        assert!(refusal(&spec, vec![damaged]).starts_with("index 10: not a record batch"));
        let narrow = ReplicaSpec { range: HashRange::new(HashKey(8), HashKey(9)).unwrap(), ..spec };
        assert!(refusal(&narrow, vec![batch(10, 50)]).contains("outside the shard's range 8..=9"));
    }
}
