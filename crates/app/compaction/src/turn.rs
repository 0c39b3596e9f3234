//! One time slice of a shard: begins or resumes its round, advances it, and closes the base if the round is complete.
//!
//! Holds: a round takes its settings from a catalog that the controller has confirmed, so a longer retention or lag that was
//! acknowledged before the round began applies to it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use thalweg_catalog::{Catalog, ReplicaSpec, Stream};
use thalweg_marks::Point;
use thalweg_memory::{Purpose, Reservation};
use thalweg_shard::{BaseError, Bases, CursorStart, LedLog, Replica, StartOffsets};
use thalweg_types::{BaseBuilder, BaseCut, UnixMillis};
use tokio::time::Instant;

use crate::due::{BaseContents, Contents, HOUR_MS, Terms};
use crate::error::{CALL_TIMEOUT, CompactionError, in_time};
use crate::key_map::KeyMap;
use crate::round::{Allowance, Round};
use crate::shard_log::{Cursor, ShardLog};
use crate::sightings::Sightings;
use crate::survival::{Offsets, Survival};
use crate::{Compaction, ancestors};

/// After about this time, a round pauses for the other shards of the node.
const TIME_SLICE: Duration = Duration::from_secs(20);
/// A page and a batch, each encrypted, compressed and plain.
const BUFFER_BYTES: usize = 4 << 20;
/// Every batch lists the positions of all partitions, which must not outweigh its records.
const BATCH_BYTES_PER_PARTITION: usize = 64;
/// The memory for keys if replicated state has used up the budget.
const KEY_BYTES_MIN: usize = 1 << 20;
/// The sets of superseded records of all rounds together may use this fraction of the memory for keys.
const SUPERSEDED_FRACTION: usize = 8;

/// An open shard of a compacted topic that this node leads.
#[derive(Clone)]
pub(crate) struct LedShard {
    pub(crate) compaction: Arc<Compaction>,
    pub(crate) log: LedLog,
    pub(crate) replica: Arc<Replica>,
    pub(crate) stream: Arc<Stream>,
    pub(crate) terms: Terms,
}

/// How a time slice ended.
pub(crate) enum Outcome {
    Done,
    /// The work has to wait for the window or for a reader.
    Deferred,
    Paused(Box<StartedRound>),
}

/// A round between two time slices.
pub(crate) struct StartedRound {
    log: ShardLog,
    round: Round<Cursor>,
    /// An upper bound of the number of uncompacted keys.
    keys_max: u64,
    memory: Reservation,
}

/// A time that was reached at an instant. It continues to advance if the wall clock jumps back.
#[derive(Clone, Copy)]
pub(crate) struct Reached(pub(crate) UnixMillis, pub(crate) Instant);

impl Reached {
    pub(crate) fn now(self) -> UnixMillis {
        UnixMillis(self.0.0 + self.1.elapsed().as_millis() as u64)
    }
}

impl LedShard {
    pub(crate) fn of(
        compaction: &Arc<Compaction>,
        catalog: &Catalog,
        log: LedLog,
        seen: Sightings,
    ) -> Option<LedShard> {
        let replica = log.replica()?.clone();
        let stream = catalog.stream_by_id(log.spec().stream_id)?.clone();
        let spec = ReplicaSpec::of(catalog, &stream, stream.shards.get(log.spec().shard)?);
        let seen = replica.bases().current.map_or(seen, |closed| seen.with(&closed.closing));
        let terms = Terms::of(&spec, compaction.options, (compaction.node.time_lower_bound)(), seen)?;
        stream.serves().then(|| LedShard { compaction: compaction.clone(), log, replica, stream, terms })
    }

    /// The time by the steady clock. It fails while nothing may be removed by time.
    pub(crate) fn steady_time(&self) -> Result<UnixMillis, CompactionError> {
        self.compaction.host.steady_clock().now().map_err(|error| CompactionError::Clock(error.to_string()))
    }

    pub(crate) async fn contents(&self, cutoff: UnixMillis) -> Result<Contents, CompactionError> {
        let oldest_uncompacted = in_time(self.replica.oldest_arrival()).await?;
        let ahead_ms = oldest_uncompacted.unwrap_or_default().0.saturating_sub(self.steady_time()?.0);
        if ahead_ms > HOUR_MS {
            return Err(CompactionError::FutureRecords { hours: ahead_ms.div_ceil(HOUR_MS) });
        }
        let bases = self.replica.bases();
        let starts = self.replica.start_offsets();
        let base = bases.current.as_ref().map(|closed| BaseContents {
            bytes: closed.base.bytes,
            closed_at: closed.closing.at,
            oldest: closed.base.oldest,
            mark: closed.closing.mark,
            has_deleted: closed
                .closing
                .bounds
                .iter()
                .any(|(partition, at)| starts.get(*partition).min(at.end) > at.start),
        });
        let old_bytes: u64 =
            self.log.byte_spans().iter().filter(|span| span.since < cutoff).map(|span| span.bytes).sum();
        let parents = self.stream.parents_of(self.log.spec().shard);
        Ok(Contents {
            base,
            oldest_uncompacted,
            uncompacted_bytes: old_bytes.saturating_sub(bases.bytes()),
            parents_closed_at: parents.iter().filter_map(|parent| parent.closed_at()).max(),
            has_topic_parent: parents.iter().any(|parent| self.stream.layout_of(parent).is_some()),
            is_being_loaded: self.stream.groups.values().any(|group| self.replica.is_loading_base(group)),
        })
    }

    /// Works on the shard's round for one time slice.
    pub(crate) async fn compact(
        &self,
        paused: Option<Box<StartedRound>>,
        reached: Reached,
    ) -> Result<Outcome, CompactionError> {
        in_time(self.log.confirm()).await?;
        let bases = self.replica.bases();
        let started = match paused.filter(|paused| paused.continues(&bases)) {
            Some(paused) => Some(paused),
            None => self.start(&bases).await?,
        };
        let Some(mut started) = started else { return Ok(Outcome::Deferred) };
        Point::RoundDue.pause().await;
        if !started.advance(&bases).await? {
            return Ok(Outcome::Paused(started));
        }
        let StartedRound { log, round, .. } = *started;
        // Tombstones age from this time, so it must not be too early.
        let now = self.steady_time()?.max(reached.now());
        let mark = round.survival.next_mark(now);
        let starts: StartOffsets = round.survival.starts.0.into_iter().filter(|(_, start)| *start > 0).collect();
        in_time(self.replica.close_base(log.cut, round.batches as u32, &starts, mark, now)).await?;
        Point::BaseClosed.pause().await;
        let report = &self.compaction.report;
        report.rounds.fetch_add(1, Ordering::Relaxed);
        report.removed_records.fetch_add(round.removed_records, Ordering::Relaxed);
        tracing::info!(stream = %self.stream.name, shard = %self.log.spec().shard, removed = round.removed_records, "compacted a shard");
        Ok(Outcome::Done)
    }

    async fn start(&self, bases: &Bases) -> Result<Option<Box<StartedRound>>, CompactionError> {
        // A confirmation costs an entry in the controller's log, so the local catalog is consulted first.
        if self.cut(bases).await?.is_none() {
            return Ok(None);
        }
        // Without the key, the round would read the whole log and then fail at its first batch.
        self.replica.check_write_key().await.map_err(|error| BaseError::Append(error.into()))?;
        // The size of the new base is not known yet. The uncompacted bytes would overstate it when space matters most.
        let expected_bytes = bases.current.as_ref().map_or(0, |closed| closed.base.bytes);
        let written_bytes = bases.growing.as_ref().map_or(0, |base| base.bytes);
        self.compaction.check_disk_space(&self.replica, expected_bytes.saturating_sub(written_bytes))?;
        let catalog = in_time(self.compaction.node.confirmed_catalog()).await?;
        let Some(confirmed) = LedShard::of(&self.compaction, &catalog, self.log.clone(), self.terms.seen) else {
            return Ok(None);
        };
        let Some(cut) = confirmed.cut(bases).await? else { return Ok(None) };
        Ok(Some(Box::new(confirmed.prepare(bases, cut).await?)))
    }

    /// The cut of the unfinished round, or else of a new round if one is due and possible.
    async fn cut(&self, bases: &Bases) -> Result<Option<BaseCut>, CompactionError> {
        if let Some(growing) = &bases.growing {
            return Ok(Some(growing.cut));
        }
        let cutoff = in_time(self.held_cutoff()).await?;
        if !self.terms.is_due(&self.contents(cutoff).await?, cutoff) {
            return Ok(None);
        }
        in_time(self.replica.cut_before(cutoff)).await
    }

    /// The cutoff that spares the records which native groups, queues and jobs have yet to handle.
    async fn held_cutoff(&self) -> Result<UnixMillis, CompactionError> {
        let shard = self.log.spec().shard;
        let mut cutoff = self.terms.cutoff();
        for group in self.stream.groups.values() {
            let Some(hold_ms) = group.compaction_hold_ms() else { continue };
            let start = CursorStart { after: group.starts_after(shard), since: group.since };
            let backlog =
                self.replica.waiting(&group.name, group.generation_in(shard), start, group.created_at).await?;
            if let Some(oldest) = backlog.oldest {
                cutoff = cutoff.min(self.terms.held_cutoff(oldest, hold_ms));
            }
            // The dead letters of a queue are not in its backlog, but they refer to records in the log.
            if group.is_queue() && self.replica.unhandled(group, cutoff, 0).await?.records > 0 {
                cutoff = cutoff.min(self.terms.held_cutoff(UnixMillis(0), hold_ms));
            }
        }
        Ok(cutoff)
    }

    async fn prepare(self, bases: &Bases, cut: BaseCut) -> Result<StartedRound, CompactionError> {
        let horizon = self.log.extent().horizon();
        let contents = self.contents(self.terms.cutoff()).await?;
        let mut survival = Survival {
            expired_until: self.terms.expired_until,
            mark: contents.base.and_then(|base| base.mark),
            is_mark_due: self.terms.is_mark_due(&contents),
            has_topic_parent: contents.has_topic_parent,
            ..Survival::default()
        };
        let mut keys_max = 0_u64;
        let at_cut = in_time(self.replica.bounds_at(cut)).await?;
        for (partition, bounds) in at_cut {
            survival.starts.raise(partition, bounds.start);
            survival.ends.raise(partition, bounds.end);
            let compacted = bases.current.as_ref().and_then(|closed| closed.closing.bounds.get(&partition));
            keys_max = keys_max.saturating_add(bounds.end.saturating_sub(compacted.map_or(0, |bounds| bounds.end)));
        }
        // Another leader may have completed a round since the caller looked.
        if closing_index(&self.replica.bases()) != closing_index(bases) {
            return Err(CompactionError::Overtaken);
        }
        let LedShard { compaction, log, replica, stream, .. } = self;
        let calls = compaction.node.client.partitions(&stream.name, CALL_TIMEOUT);
        let ancestors = match bases.current {
            Some(_) => Vec::new(),
            None => ancestors::find(&calls, &stream, log.spec().shard, &mut survival.starts).await?,
        };
        let memory = compaction.host.memory().share(Purpose::Compaction).empty();
        let (base, starts) = (bases.current.clone(), survival.starts.clone());
        let log = ShardLog { compaction, log, replica, calls, base, ancestors, horizon, cut, starts };
        let positions = bases.growing.iter().flat_map(|base| &base.positions);
        let positions = Offsets(positions.map(|(partition, position)| (*partition, position.end)).collect());
        let batches = bases.growing.as_ref().map_or(0, |base| base.indexes.len());
        Ok(StartedRound { round: Round::new(survival, log.start(), batches, positions), log, keys_max, memory })
    }
}

fn closing_index(bases: &Bases) -> Option<u64> {
    bases.current.as_ref().map(|closed| closed.closing_index)
}

impl StartedRound {
    /// Whether no other leader has worked on the shard since the round paused.
    fn continues(&self, bases: &Bases) -> bool {
        let growing = bases.growing.as_ref().map(|base| (base.cut.index, base.indexes.len()));
        closing_index(bases) == self.log.base.as_ref().map(|closed| closed.closing_index)
            && growing == (self.round.batches > 0).then_some((self.log.cut.index, self.round.batches))
    }

    async fn advance(&mut self, bases: &Bases) -> Result<bool, CompactionError> {
        let allowance = self.allowance();
        // Only one round works at a time, and its allowance follows from the share, so there is nothing to wait for.
        self.memory.resize(BUFFER_BYTES + allowance.keys * KeyMap::KEY_BYTES + allowance.superseded_bytes);
        let positions = bases.growing.as_ref().map(|base| base.positions.clone()).unwrap_or_default();
        let builder = BaseBuilder::new(self.log.cut, self.round.batches as u32, positions);
        let is_complete = self.round.advance(&self.log, builder, allowance).await?;
        self.memory.resize(self.round.superseded.bytes());
        Ok(is_complete)
    }

    fn allowance(&self) -> Allowance {
        let Compaction { options, node, .. } = &*self.log.compaction;
        let share = self.memory.share();
        let bytes = share.limit_bytes().saturating_sub(BUFFER_BYTES).max(KEY_BYTES_MIN).min(options.memory_bytes);
        let superseded_bytes = bytes / SUPERSEDED_FRACTION;
        let of_paused_rounds = share.used_bytes().saturating_sub(self.memory.bytes());
        let keys = ((bytes - superseded_bytes) / KeyMap::KEY_BYTES) as u64;
        Allowance {
            keys: keys.min(self.keys_max) as usize,
            superseded_bytes: if keys < self.keys_max { superseded_bytes.saturating_sub(of_paused_rounds) } else { 0 },
            batch_bytes: options.batch_bytes.max(self.round.survival.ends.0.len() * BATCH_BYTES_PER_PARTITION),
            time: TIME_SLICE,
            salt: node.seed,
        }
    }
}
