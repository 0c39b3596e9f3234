//! A process that computes the windows of all schedules, beside any number of others.
//!
//! Holds: the windows of a schedule are done in order. A worker takes the schedules that are due in turns, one window each, so
//! a schedule that catches up delays no other for long.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use futures::stream::{FuturesUnordered, StreamExt};
use thalweg_client::internal::UncompactedTail;
use thalweg_client::{Client, Reason, UnixMillis};
use thalweg_input::time;
use thalweg_schedules::{Begun, Counts, Cuts, LEASE_MS, ShardTimes};
use thalweg_types::Clock;

use super::computing::{WindowProcesses, WindowRequest};
use super::{Missed, Progress, ScheduleError, Schedules, Stored, results, window};
use crate::SqlError;
use crate::log::Log;

/// How soon a worker notices a new schedule, or one that another worker has left.
const LOOK_INTERVAL_MS: u64 = 1_000;
/// Consecutive refused calls after which a worker exits. A single one may come from a node that does not know the key yet.
/// The client retries each call, and the node delays repeated refusals, so one call can take ten seconds.
const REFUSALS_MAX: u32 = 3;
const RENEW_INTERVAL: Duration = Duration::from_millis(LEASE_MS / 3);

/// Computes windows.
pub struct Worker {
    /// What `describe` calls it.
    pub name: String,
    /// Computes the queries.
    pub processes: WindowProcesses,
    /// Reads and writes.
    pub client: Client,
    /// Says when windows are due.
    pub clock: Arc<dyn Clock>,
    /// Windows that it computes at the same time.
    pub at_once: usize,
}

fn is_refused(error: &SqlError) -> bool {
    matches!(error, SqlError::Call(error) if matches!(error.reason(), Some(Reason::Unauthenticated | Reason::PermissionDenied)))
}

impl Worker {
    /// Works until `stop`, and then finishes the windows that it has begun. It ends by itself only if the cluster refuses its
    /// key at the start, or keeps refusing it later.
    pub async fn run(&self, stop: impl Future<Output = ()>) -> Result<(), SqlError> {
        let schedules = Schedules::of(&self.client);
        if let Err(error) = schedules.list().await.map_err(SqlError::from)
            && is_refused(&error)
        {
            return Err(error);
        }
        let (mut running, mut names) = (FuturesUnordered::new(), BTreeSet::new());
        let mut last_taken = BTreeMap::new();
        let (mut stop, mut pause) = (std::pin::pin!(stop), Duration::ZERO);
        loop {
            tokio::select! {
                () = &mut stop => break,
                Some(name) = running.next() => {
                    names.remove(&name);
                    pause = Duration::ZERO;
                }
                waiting = self.look(&schedules, pause), if names.len() < self.at_once => {
                    let mut waiting = waiting?;
                    let now = self.clock.now();
                    let mut next = now.0 + LOOK_INTERVAL_MS;
                    let listed: BTreeSet<_> = waiting.iter().map(|stored| &stored.schedule.name).collect();
                    last_taken.retain(|name, _| listed.contains(name));
                    waiting.sort_by_key(|stored| last_taken.get(&stored.schedule.name).copied());
                    for stored in waiting.into_iter().filter(|stored| !stored.is_paused) {
                        let free_at = stored.progress.free_at(&stored.schedule.timing);
                        if free_at > now {
                            next = next.min(free_at.0);
                        } else if names.len() < self.at_once && names.insert(stored.schedule.name.clone()) {
                            last_taken.insert(stored.schedule.name.clone(), now);
                            running.push(self.attempt(&schedules, stored));
                        }
                    }
                    pause = Duration::from_millis(next - now.0);
                }
            }
        }
        running.for_each(async |_| ()).await;
        Ok(())
    }

    /// The schedules, after a pause. Fails if the access key no longer works, for example after a rotation, so that the
    /// worker is restarted with its new credentials.
    async fn look(&self, schedules: &Schedules, pause: Duration) -> Result<Vec<Stored>, SqlError> {
        tokio::time::sleep(pause).await;
        let mut refusals = 0;
        let listed = loop {
            let error = match schedules.list().await {
                Ok(listed) => break listed,
                Err(error) => SqlError::from(error),
            };
            tracing::warn!("{error}");
            if !is_refused(&error) {
                break Vec::new();
            }
            refusals += 1;
            if refusals == REFUSALS_MAX {
                return Err(error);
            }
            tokio::time::sleep(Duration::from_millis(LOOK_INTERVAL_MS)).await;
        };
        Ok(listed.into_iter().filter_map(|stored| stored.inspect_err(|error| tracing::warn!("{error}")).ok()).collect())
    }

    /// Returns the name of the schedule.
    async fn attempt(&self, schedules: &Schedules, stored: Stored) -> String {
        let name = stored.schedule.name.clone();
        if let Err(error) = self.own_window(schedules, stored).await {
            tracing::warn!(schedule = name, %error, "cannot save the progress; the window will be retried");
            tokio::time::sleep(Duration::from_millis(LOOK_INTERVAL_MS)).await;
        }
        name
    }

    async fn own_window(&self, schedules: &Schedules, read: Stored) -> Result<(), ScheduleError> {
        let earlier = read.progress.begun.as_ref().map(|begun| begun.at);
        let (progress, problem) = match self.begin(&read).await {
            Ok(progress) => (progress, None),
            Err(error) => (read.progress.clone(), Some(error)),
        };
        if problem.is_none() && progress.begun.is_none() {
            return schedules.save(&read, Progress { owner: None, ..progress }).await.map(drop);
        }
        let Some(mut held) = schedules.save(&read, progress.owned_by(&self.name, self.clock.now())).await? else {
            return Ok(());
        };
        let claimed = held.clone();
        let mut computing = std::pin::pin!(async {
            if let Some(error) = problem { Err(error) } else { self.compute(&claimed, earlier).await }
        });
        let outcome = loop {
            if let Ok(outcome) = tokio::time::timeout(RENEW_INTERVAL, &mut computing).await {
                break outcome;
            }
            let renewed = held.progress.clone().owned_by(&self.name, self.clock.now());
            let Some(renewed) = schedules.save(&held, renewed).await? else { return Ok(()) };
            held = renewed;
        };
        let (schedule, end) = (&held.schedule, time::format(held.progress.end));
        let progress = match outcome {
            Ok(counts) => {
                tracing::info!(schedule = schedule.name, end, rows = counts.rows, "window completed");
                if counts.missed != Missed::default() {
                    let Missed { late_rows, early_rows, untimed_rows } = counts.missed;
                    tracing::warn!(
                        schedule = schedule.name,
                        end,
                        late_rows,
                        early_rows,
                        untimed_rows,
                        "rows arrived outside their windows; check --by and --delay"
                    );
                }
                held.progress.clone().done(&schedule.timing, counts, self.clock.now())
            }
            Err(error) => {
                tracing::warn!(schedule = schedule.name, end, %error, "window failed and will be retried");
                held.progress.clone().failed(&error.to_string(), self.clock.now())
            }
        };
        schedules.save(&held, progress).await.map(drop)
    }

    /// The progress with the cuts of the next window; without them if all windows that are due have expired.
    async fn begin(&self, stored: &Stored) -> Result<Progress, SqlError> {
        let (timing, now) = (&stored.schedule.timing, self.clock.now());
        let logs = try_join_all(stored.schedule.tables.keys().map(|stream| Log::open(&self.client, stream))).await?;
        let retention_ms = logs.iter().map(Log::retention_ms).min().unwrap_or(0);
        window::check_streams(timing, &logs).await?;
        super::check_output_not_compacted(&stored.schedule, &self.client).await?;
        let oldest = now.minus_ms(retention_ms).max(self.trimmed_until(stored).await?);
        let mut progress = stored.progress.clone().without_expired(timing, oldest, now);
        if timing.due(progress.end) > now {
            return Ok(progress);
        }
        // Rows of this window may have been written since then, also if its cuts have to be found again.
        let begun_at = progress.begun.as_ref().map_or(now, |begun| begun.at);
        progress = progress.in_history(&shard_times(&logs).await?);
        let arrivals = timing.arrivals(progress.end);
        if progress.starts.is_none() {
            progress.starts = Some(cuts(&logs, arrivals.start).await?);
        }
        if progress.begun.is_none() {
            progress.begun = Some(Begun { at: begun_at, ends: cuts(&logs, arrivals.end).await? });
        }
        Ok(progress)
    }

    /// The time before which a trim, a size limit, compaction or a deletion has removed records of the schedule's streams.
    async fn trimmed_until(&self, stored: &Stored) -> Result<UnixMillis, SqlError> {
        let backups = self.client.backups();
        let sources = try_join_all(stored.schedule.tables.keys().map(|stream| backups.source(stream))).await?;
        let mut compacted_until = UnixMillis(0);
        for source in &sources {
            if source.definition.settings.kafka.is_compacted() {
                let tail = UncompactedTail::of(&self.client, &source.definition.name).await?;
                compacted_until = compacted_until.max(tail.start);
            }
        }
        let made_again =
            sources.iter().map(|source| source.definition.created_at).filter(|at| *at > stored.schedule.created);
        Ok(sources
            .iter()
            .map(|source| source.definition.trimmed_until)
            .chain(made_again)
            .fold(compacted_until, Ord::max))
    }

    async fn compute(&self, claimed: &Stored, earlier: Option<UnixMillis>) -> Result<Counts, SqlError> {
        let Progress { end, starts, begun, windows, .. } = claimed.progress.clone();
        let cuts = (starts.unwrap_or_default(), begun.map(|begun| begun.ends).unwrap_or_default());
        let request = WindowRequest { schedule: claimed.schedule.clone(), end, cuts, is_first: windows == 0 };
        let (rows, counts) = self.processes.compute(&request, &self.client).await?;
        if self.trimmed_until(claimed).await? > claimed.schedule.timing.arrivals(end).start {
            return Err(SqlError::Failed("records of the window were trimmed while it was read".to_owned()));
        }
        results::write(&self.client, &claimed.schedule, (end, earlier), &rows).await?;
        Ok(counts)
    }
}

async fn shard_times(logs: &[Log]) -> Result<ShardTimes, SqlError> {
    let mut times = ShardTimes::new();
    for log in logs {
        let shards = log.shards().await?;
        times.insert(log.stream.id.0, shards.iter().map(|shard| (shard.id.0, shard.created)).collect());
    }
    Ok(times)
}

async fn cuts(logs: &[Log], time: UnixMillis) -> Result<Cuts, SqlError> {
    let cuts = try_join_all(logs.iter().map(|log| log.cut(time))).await?;
    Ok(logs.iter().map(|log| log.stream.id.0).zip(cuts).collect())
}
