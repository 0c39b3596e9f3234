//! Reads how far the schedules of SQL are, from the lease table in which their workers keep that.
//!
//! A node does this, and not a worker, because the likeliest fault of a schedule is that no worker runs.

use std::time::Duration;

use thalweg_catalog::Catalog;
use thalweg_proto::v1::ReaderKind;
use thalweg_schedules::{Progress, Schedule, ScheduleError, Schedules, Stored, Timing};
use thalweg_types::{ReaderCounts, ReaderError, StreamName, Tally, UnixMillis, visible};

use crate::Health;
use crate::assess::Observation;

const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// A worker that catches up takes the next window within this time after the last one.
const BETWEEN_WINDOWS_MS: u64 = 10_000;

impl Health {
    /// All schedules. The error is a text for operators.
    pub(crate) async fn schedules(&self, catalog: &Catalog) -> Result<Vec<Observation>, String> {
        if catalog.stream(&StreamName::of_lease_tables()).is_none() {
            return Ok(Vec::new());
        }
        match tokio::time::timeout(READ_TIMEOUT, self.read_schedules(catalog)).await {
            Ok(read) => read.map_err(|error| format!("cannot list the schedules: {error}")),
            Err(_) => Err("cannot list the schedules: the leader of the lease tables is not responding".to_owned()),
        }
    }

    async fn read_schedules(&self, catalog: &Catalog) -> Result<Vec<Observation>, ScheduleError> {
        let listed = Schedules::in_tables(self.tables.clone()).list().await?;
        let now = self.node.clock.now();
        let observe = |stored| match stored {
            Ok(Stored { schedule, progress, is_paused, .. }) => {
                Ok(of_schedule(schedule, progress, is_paused, catalog, now))
            }
            Err(ScheduleError::Unreadable { name, .. }) => {
                let unknown = Some("it is damaged, or was created by a newer version".to_owned());
                Ok(Observation { kind: ReaderKind::Schedule, name, unknown, ..Observation::default() })
            }
            Err(error) => Err(error),
        };
        listed.into_iter().map(observe).collect()
    }
}

pub(crate) fn of_schedule(
    schedule: Schedule,
    progress: Progress,
    is_paused: bool,
    catalog: &Catalog,
    now: UnixMillis,
) -> Observation {
    let Timing { every_ms, over_ms, delay_ms, .. } = schedule.timing;
    let millis_behind = now.minus_ms(delay_ms).0.saturating_sub(progress.end.0);
    let oldest_needed = progress.end.minus_ms(over_ms).minus_ms(delay_ms);
    let needed_age_ms = now.0.saturating_sub(oldest_needed.0);
    let retention_ms = schedule
        .tables
        .keys()
        .filter_map(|name| catalog.stream(name))
        .filter(|stream| !stream.has_unlimited_retention())
        .map(|stream| stream.retention_ms())
        .min();
    let done_at = progress.done_at.unwrap_or(progress.end.minus_ms(every_ms));
    Observation {
        kind: ReaderKind::Schedule,
        name: schedule.name,
        is_paused,
        stream: schedule.into.to_string(),
        read_streams: schedule.tables.keys().map(ToString::to_string).collect(),
        oldest_needed,
        reads_uncompacted_tail: (schedule.tables.keys().filter_map(|name| catalog.stream(name)))
            .any(|stream| stream.settings.kafka.is_compacted()),
        // A window may take until the next one is due.
        gathers_ms: every_ms,
        millis_behind,
        records_behind: millis_behind.div_ceil(every_ms.max(1)),
        millis_to_loss: retention_ms.filter(|_| millis_behind > 0).map(|kept| kept.saturating_sub(needed_age_ms)),
        counts: ReaderCounts {
            done: Tally::new(progress.windows, done_at),
            expired: Tally::new(progress.expired_windows, progress.expired_at.unwrap_or_default()),
            error: progress.last_error.map(|(at, text)| ReaderError::new(&text, at)),
            ..ReaderCounts::default()
        },
        problem: progress.problem.map(|problem| visible(&problem).to_string()),
        lacks_workers: progress.owner.map_or(done_at, |owner| owner.until) < now.minus_ms(BETWEEN_WINDOWS_MS),
        ..Observation::default()
    }
}
