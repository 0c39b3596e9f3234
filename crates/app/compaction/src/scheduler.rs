//! Finds the shards of this node that have work, gives them time slices in turn, and reports those that fail or fall behind.
//!
//! Holds: one shard works at a time, and the one that has waited longest is next. The search continues meanwhile, so the node
//! reports its backlog even while a round hangs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use thalweg_catalog::{Catalog, FeatureLevel};
use thalweg_types::{Backoff, GroupId, UnixMillis};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};

use crate::Compaction;
use crate::error::CompactionError;
use crate::sightings::Sightings;
use crate::turn::{LedShard, Outcome, Reached, StartedRound};

/// The shards are checked this often per window, within the bounds below.
const CHECKS_PER_WINDOW: u32 = 4;
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(250);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(10);
const RETRIES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// Fewer failures in a row, as during an election, are not a problem for operators.
const FAILURES_SHOWN: u32 = 4;
const OVERDUE_HOURS: u64 = 6;
const PROBLEMS_MAX: usize = 3;

/// The kinds of work wait and fail separately, so that a reader in an ancestor does not stop the rounds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    Round,
    Release { absorbed_at: UnixMillis },
}

type Key = (GroupId, Work);

/// Work that is due.
struct Task {
    shard: LedShard,
    due_since: Instant,
    /// Not before this time. It also orders the tasks.
    ready_at: Instant,
    paused: Option<Box<StartedRound>>,
    failures: u32,
    /// Set once the failures are a problem.
    error: Option<String>,
}

struct Scheduler {
    compaction: Arc<Compaction>,
    tasks: BTreeMap<Key, Task>,
    running: JoinSet<Result<Outcome, CompactionError>>,
    running_key: Option<Key>,
    reached: Reached,
    seen: BTreeMap<GroupId, Sightings>,
}

fn has_compacted_topic(catalog: &Arc<Catalog>) -> bool {
    catalog.feature_level() >= FeatureLevel::OWNERSHIP
        && catalog.streams().any(|stream| stream.settings.kafka.is_compacted())
}

pub(crate) async fn run(compaction: Arc<Compaction>) {
    let mut catalog = compaction.node.catalog.clone();
    if catalog.wait_for(has_compacted_topic).await.is_err() {
        return;
    }
    let interval = (compaction.options.window / CHECKS_PER_WINDOW).clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX);
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let reached = Reached(UnixMillis(0), Instant::now());
    let mut scheduler = Scheduler {
        compaction,
        tasks: BTreeMap::new(),
        running: JoinSet::new(),
        running_key: None,
        reached,
        seen: BTreeMap::new(),
    };
    loop {
        tokio::select! {
            biased;
            Some(joined) = scheduler.running.join_next() => {
                let outcome = joined.map_err(|error| error.to_string());
                scheduler.finish(outcome.and_then(|outcome| outcome.map_err(|error| error.to_string())));
            }
            _ = ticks.tick() => scheduler.check().await,
        }
        scheduler.start();
        scheduler.report();
    }
}

/// An error makes a round due, so that it is retried and reported like the errors of rounds.
async fn is_round_due(shard: &LedShard) -> bool {
    let cutoff = shard.terms.cutoff();
    shard.replica.bases().growing.is_some()
        || shard.contents(cutoff).await.ok().is_none_or(|contents| shard.terms.is_due(&contents, cutoff))
}

impl Scheduler {
    async fn check(&mut self) {
        let catalog = self.compaction.node.catalog.borrow().clone();
        let mut earlier = std::mem::take(&mut self.tasks);
        let seen = std::mem::take(&mut self.seen);
        for log in self.compaction.host.led_compacted_logs() {
            let group = log.spec().group;
            let seen = seen.get(&group).copied().unwrap_or_default();
            let Some(shard) = LedShard::of(&self.compaction, &catalog, log, seen) else { continue };
            self.seen.insert(group, shard.terms.seen);
            if shard.terms.now > self.reached.now() {
                self.reached = Reached(shard.terms.now, Instant::now());
            }
            // A known task finds out by itself if it is no longer due.
            let has_round = earlier.contains_key(&(group, Work::Round)) || is_round_due(&shard).await;
            let release = shard.release_due().map(|absorbed_at| Work::Release { absorbed_at });
            for work in has_round.then_some(Work::Round).into_iter().chain(release) {
                let shard = shard.clone();
                let now = Instant::now();
                let task = match earlier.remove(&(group, work)) {
                    Some(task) => Task { shard, ..task },
                    None => Task { shard, due_since: now, ready_at: now, paused: None, failures: 0, error: None },
                };
                self.tasks.insert((group, work), task);
            }
        }
    }

    fn start(&mut self) {
        if self.running_key.is_some() {
            return;
        }
        let next = self.tasks.iter_mut().min_by_key(|(_, task)| task.ready_at);
        let Some((&key, task)) = next.filter(|(_, task)| task.ready_at <= Instant::now()) else { return };
        let shard = task.shard.clone();
        let paused = task.paused.take();
        let reached = self.reached;
        self.running_key = Some(key);
        self.running.spawn(async move {
            shard.steady_time()?;
            match key.1 {
                Work::Round => shard.compact(paused, reached).await,
                Work::Release { absorbed_at } => shard.release(absorbed_at).await,
            }
        });
    }

    fn finish(&mut self, outcome: Result<Outcome, String>) {
        let Some((key, mut task)) = self.running_key.take().and_then(|key| self.tasks.remove_entry(&key)) else {
            return;
        };
        match outcome {
            Ok(Outcome::Done | Outcome::Deferred) => return,
            Err(_) if !task.shard.replica.is_leading() || task.shard.log.extent().is_sealed => return,
            // The failures stay, because a long round may fail at the same record each time.
            Ok(Outcome::Paused(round)) => {
                task.paused = Some(round);
                task.ready_at = Instant::now();
            }
            Err(error) => {
                tracing::warn!(shard = task.name(), error, "cannot compact a shard yet; trying again");
                self.compaction.report.failures.fetch_add(1, Ordering::Relaxed);
                task.ready_at = Instant::now() + RETRIES.pause(task.failures);
                task.failures = task.failures.saturating_add(1);
                task.error = (task.failures >= FAILURES_SHOWN).then_some(error);
            }
        }
        self.tasks.insert(key, task);
    }

    fn report(&self) {
        let rounds = || self.tasks.iter().filter(|((_, work), _)| *work == Work::Round).map(|(_, task)| task);
        let failing = || self.tasks.values().filter_map(|task| Some((task, task.error.as_ref()?)));
        let oldest = rounds().min_by_key(|task| task.due_since);
        let overdue_seconds = oldest.map_or(0, |task| task.due_since.elapsed().as_secs());
        let report = &self.compaction.report;
        report.due_shards.store(rounds().count() as u64, Ordering::Relaxed);
        report.overdue_seconds.store(overdue_seconds, Ordering::Relaxed);
        report.failing_shards.store(failing().count() as u64, Ordering::Relaxed);
        let failures = failing().map(|(task, error)| task.problem(&format!("is failing: {error}")));
        let overdue =
            oldest.filter(|task| task.error.is_none() && overdue_seconds >= OVERDUE_HOURS * 3_600).map(|task| {
                task.problem(&format!(
                    "has been due for more than {OVERDUE_HOURS} hours: add shards or nodes, or raise `memory_bytes` and \
                     `compaction_memory_bytes`"
                ))
            });
        (self.compaction.set_problems)(failures.take(PROBLEMS_MAX).chain(overdue).collect());
    }
}

impl Task {
    fn problem(&self, what: &str) -> crate::TopicProblem {
        (self.shard.stream.id, format!("compaction of {} {what}", self.name()))
    }

    fn name(&self) -> String {
        format!("{} of topic `{}`", self.shard.log.spec().shard, self.shard.stream.name)
    }
}
