//! Finds the shards of this node whose records are due, and tiers them, those first that have waited longest.
//!
//! Holds: finding them needs no storage, so the node knows how far it is behind also while the storage hangs.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use thalweg_backup::tiered::ShardKey;
use thalweg_catalog::Catalog;
use thalweg_memory::Purpose;
use thalweg_shard::LedLog;
use thalweg_shard::read::ReadError;
use thalweg_shard::state::TierChange;
use thalweg_types::{Backoff, UnixMillis};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, timeout};

use crate::Tiering;
use crate::due::{self, Local};
use crate::report::Topic;
use crate::storage::TierError;
use crate::upload::{self, key_of};

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Shards that are worked on at the same time. The memory for tiering may allow fewer.
const SHARDS_MAX: usize = 4;
/// More than the largest object takes on a slow line. It ends the wait for a shard that has no majority.
const WORK_TIMEOUT: Duration = Duration::from_secs(600);
const PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
/// A single failure, such as a change of the leader, is no problem for operators.
const FAILURES_SHOWN: u32 = 2;

/// What the node remembers of a shard while it leads it.
#[derive(Default)]
struct Watched {
    /// The index from which the log was read, and when the first batch there arrived.
    oldest: Option<(u64, UnixMillis)>,
    is_running: bool,
    failures: u32,
    retry_at: Option<Instant>,
    error: Option<String>,
}

#[derive(Clone, Copy)]
enum Work {
    /// Tiers the records that arrived before this time.
    Tier(UnixMillis),
    /// Notes how many of the tiered bytes have expired.
    Count,
    /// Makes the shard reject objects at the locations before this generation.
    Relocate(u32),
}

enum Done {
    Tiered { has_more: bool },
    Counted { horizons: Range<u64> },
    Relocated,
}

struct Uploader {
    tiering: Arc<Tiering>,
    watched: BTreeMap<ShardKey, Watched>,
    waiting: VecDeque<(LedLog, Work)>,
    running: JoinSet<(LedLog, Result<Done, String>)>,
}

pub(crate) async fn run(tiering: &Arc<Tiering>) {
    let (watched, waiting) = (BTreeMap::new(), VecDeque::new());
    let mut uploader = Uploader { tiering: tiering.clone(), watched, waiting, running: JoinSet::new() };
    let mut ticks = tokio::time::interval(LOOK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => uploader.look().await,
            Some(Ok((log, done))) = uploader.running.join_next() => uploader.finish(log, done).await,
        }
        uploader.start();
    }
}

/// A lower retention hides records only after they are tiered, so during its grace period they are tiered sooner.
fn keep_local(catalog: &Catalog, log: &LedLog, now: UnixMillis) -> Option<Duration> {
    let stream = catalog.stream_by_id(log.spec().stream_id)?;
    let is_in_grace = stream.tiering.grace.is_some_and(|grace| grace.runs_at(now));
    let retention = is_in_grace.then(|| Duration::from_millis(stream.retention_ms()));
    stream.settings.keep_local_secs.map(Duration::from_secs).into_iter().chain(retention).min()
}

impl Uploader {
    async fn look(&mut self) {
        let catalog = self.tiering.storages.catalog();
        let mut logs = self.tiering.host.led_logs().await;
        let is_tiered =
            |log: &LedLog| catalog.stream_by_id(log.spec().stream_id).is_some_and(|stream| stream.is_tiered());
        logs.retain(|log| is_tiered(log) || log.extent().tiered.is_some());
        let mut earlier = std::mem::take(&mut self.watched);
        let (mut due_since, mut found) = (BTreeMap::new(), Vec::new());
        for log in logs {
            let shard = key_of(&log);
            let mut watched = earlier.remove(&shard).unwrap_or_default();
            match next_work(&self.tiering, &catalog, &log, &mut watched).await {
                Ok(Some((work, since))) => {
                    due_since.extend(since.map(|since| (shard, since)));
                    found.push((since, log, work));
                }
                Ok(None) => (watched.failures, watched.error) = (0, None),
                Err(error) => watched.fail(error.to_string()),
            }
            self.watched.insert(shard, watched);
        }
        self.watched.extend(earlier.into_iter().filter(|(_, watched)| watched.is_running));
        found.sort_by_key(|(since, ..)| *since);
        self.waiting = found.into_iter().map(|(_, log, work)| (log, work)).collect();
        self.tiering.report.set_due(due_since);
        self.tiering.report.retain_counted(|shard| self.watched.contains_key(shard));
        let error = self.watched.values().find_map(|watched| watched.error.as_ref());
        let problem = error.map(|error| format!("records cannot be tiered, and stay on the disks: {error}"));
        self.tiering.report.set_problem(Topic::Uploads, problem);
    }

    fn start(&mut self) {
        while self.running.len() < SHARDS_MAX
            && let Some((log, work)) = self.waiting.pop_front()
        {
            let is_ready = |watched: &&mut Watched| !watched.is_running && watched.retry_at <= Some(Instant::now());
            let Some(watched) = self.watched.get_mut(&key_of(&log)).filter(is_ready) else { continue };
            watched.is_running = true;
            let tiering = self.tiering.clone();
            self.running.spawn(async move {
                let done = match timeout(WORK_TIMEOUT, perform(&tiering, &log, work)).await {
                    Ok(done) => done.map_err(|error| error.to_string()),
                    Err(_) => Err(format!("an object was not tiered within {WORK_TIMEOUT:?}")),
                };
                (log, done)
            });
        }
    }

    async fn finish(&mut self, log: LedLog, done: Result<Done, String>) {
        let shard = key_of(&log);
        self.waiting.retain(|(other, _)| key_of(other) != shard);
        let Some(watched) = self.watched.get_mut(&shard) else { return };
        watched.is_running = false;
        let done = match done {
            Ok(done) => done,
            Err(error) => {
                tracing::warn!(group = %log.spec().group, error, "cannot tier records yet; trying again");
                self.tiering.report.counts.write_errors.fetch_add(1, Ordering::Relaxed);
                return watched.fail(error);
            }
        };
        (watched.failures, watched.error) = (0, None);
        match done {
            Done::Counted { horizons } => self.tiering.report.set_counted(shard, horizons),
            Done::Tiered { has_more: false } | Done::Relocated => {}
            Done::Tiered { has_more: true } => {
                let next = next_work(&self.tiering, &self.tiering.storages.catalog(), &log, watched).await;
                self.waiting.extend(next.ok().flatten().map(|(work, _)| (log, work)));
            }
        }
    }
}

impl Watched {
    fn fail(&mut self, error: String) {
        self.retry_at = Some(Instant::now() + PAUSES.pause(self.failures));
        self.failures = self.failures.saturating_add(1);
        self.error = (self.failures >= FAILURES_SHOWN).then_some(error);
    }
}

/// What a shard needs, and since when its next object is due.
async fn next_work(
    tiering: &Tiering,
    catalog: &Catalog,
    log: &LedLog,
    watched: &mut Watched,
) -> Result<Option<(Work, Option<UnixMillis>)>, ReadError> {
    let extent = log.extent();
    let moving = catalog.tiering().filter(|settings| settings.moving_from.is_some());
    if let Some(generation) = moving.map(|settings| settings.generation).filter(|it| *it > extent.generation)
        && !log.awaits_first_batch()
    {
        return Ok(Some((Work::Relocate(generation), None)));
    }
    let now = tiering.node.clock.now();
    let from = extent.local_first();
    let is_uncounted = !extent.cold().is_empty() && !tiering.report.has_counted(key_of(log), extent.horizon());
    let count = is_uncounted.then_some((Work::Count, None));
    let newest = extent.last.filter(|last| last.index >= from);
    let Some((keep_local, newest)) = keep_local(catalog, log, now).zip(newest) else { return Ok(count) };
    if watched.oldest.is_none_or(|(index, _)| index != from) {
        watched.oldest = log.read(from, 1).await?.entries.first().map(|entry| (from, entry.facts.arrived));
    }
    let Some((_, oldest)) = watched.oldest else { return Ok(count) };
    let spans = log.byte_spans();
    let local = Local { oldest, sealed_after: extent.is_sealed.then_some(newest.arrived), spans: &spans };
    let object_bytes = due::object_bytes(tiering.host.memory().share(Purpose::Tiering).limit_bytes());
    let due_at = due::due_at(local, keep_local, object_bytes);
    if now <= due_at {
        return Ok(count);
    }
    // Counting comes first, because a busy shard may always be due. It must not keep records on the disks if it fails.
    let counts_first = is_uncounted && watched.failures == 0;
    let work = if counts_first { Work::Count } else { Work::Tier(due::cutoff(keep_local, now)) };
    Ok(Some((work, Some(due_at))))
}

async fn perform(tiering: &Tiering, log: &LedLog, work: Work) -> Result<Done, TierError> {
    match work {
        Work::Tier(cutoff) => Ok(Done::Tiered { has_more: upload::tier(tiering, log, cutoff).await? }),
        Work::Relocate(generation) => {
            log.change(TierChange::Relocate { generation }).await?;
            Ok(Done::Relocated)
        }
        Work::Count => {
            let extent = log.extent();
            let objects = tiering.storages.current()?.objects;
            let oldest = objects.page_after(key_of(log), extent.horizon(), 1).await?.pop();
            // The sweep reports a missing object.
            let Some(oldest) = oldest else { return Ok(Done::Counted { horizons: extent.cold() }) };
            let bytes = oldest.object.bytes_before;
            // A recall may have moved the horizon back during the listing.
            if extent.tiered.is_some_and(|tiered| tiered.expired_bytes < bytes)
                && log.extent().horizon() >= extent.horizon()
            {
                log.change(TierChange::Expire { bytes }).await?;
            }
            Ok(Done::Counted { horizons: extent.horizon()..oldest.object.next })
        }
    }
}
