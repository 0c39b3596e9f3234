//! Reads how far the schedules of SQL are, from the lease table in which their workers keep that.
//!
//! A node does this, and not a worker, because the likeliest fault of a schedule is that no worker runs.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use thalweg_catalog::{Catalog, SCHEDULE_PAUSED, SCHEDULES_TABLE};
use thalweg_client::tables::{Operation, RefusalKind, TableError};
use thalweg_proto::v1::ReaderKind;
use thalweg_types::{ReaderCounts, ReaderError, StreamName, Tally, UnixMillis, visible};

use crate::Health;
use crate::assess::Observation;

const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// A worker that catches up takes the next window within this time after the last one.
const BETWEEN_WINDOWS_MS: u64 = 10_000;

/// The parts of the stored formats that matter here. `thalweg-sql` defines them.
#[derive(Deserialize)]
struct Schedule {
    into: String,
    timing: Timing,
    tables: BTreeMap<StreamName, IgnoredAny>,
}

#[derive(Deserialize)]
struct Timing {
    every_ms: u64,
    over_ms: u64,
    delay_ms: u64,
}

#[derive(Deserialize)]
struct Progress {
    end: UnixMillis,
    owner: Option<Owner>,
    problem: Option<String>,
    windows: u64,
    expired_windows: u64,
    done_at: Option<UnixMillis>,
    expired_at: Option<UnixMillis>,
    last_error: Option<(UnixMillis, String)>,
}

#[derive(Deserialize)]
struct Owner {
    until: UnixMillis,
}

impl Health {
    /// All schedules. The error is a text for operators.
    pub(crate) async fn schedules(&self, catalog: &Catalog) -> Result<Vec<Observation>, String> {
        if catalog.stream(&StreamName::of_lease_tables()).is_none() {
            return Ok(Vec::new());
        }
        match tokio::time::timeout(READ_TIMEOUT, self.read_schedules(catalog)).await {
            Ok(Err(error)) if error.kind() == Some(RefusalKind::ResourceNotFound) => Ok(Vec::new()),
            Ok(read) => read.map_err(|error| format!("schedules are not listed: {error}")),
            Err(_) => Err("schedules are not listed: the leader of the lease tables does not answer".to_owned()),
        }
    }

    async fn read_schedules(&self, catalog: &Catalog) -> Result<Vec<Observation>, TableError> {
        let mut all = Vec::new();
        let mut scan = json!({"TableName": SCHEDULES_TABLE});
        loop {
            let mut page = self.tables.call_json(Operation::Scan, &scan).await?;
            let now = self.node.clock.now();
            all.extend(page["Items"].as_array().into_iter().flatten().map(|item| of_item(item, catalog, now)));
            let Some(last) = page.get_mut("LastEvaluatedKey") else { return Ok(all) };
            scan["ExclusiveStartKey"] = last.take();
        }
    }
}

fn of_item(item: &Value, catalog: &Catalog, now: UnixMillis) -> Observation {
    let text = |name: &str| item[name]["S"].as_str().unwrap_or_default();
    let seen = match (serde_json::from_str(text("schedule")), serde_json::from_str(text("progress"))) {
        (Ok(schedule), Ok(progress)) => of_schedule(schedule, progress, catalog, now),
        _ => Observation { unknown: Some("it is damaged, or of a newer version".to_owned()), ..Default::default() },
    };
    let is_paused = item[SCHEDULE_PAUSED]["BOOL"] == true;
    Observation { kind: ReaderKind::Schedule, name: text("name").to_owned(), is_paused, ..seen }
}

fn of_schedule(schedule: Schedule, progress: Progress, catalog: &Catalog, now: UnixMillis) -> Observation {
    let Timing { every_ms, over_ms, delay_ms } = schedule.timing;
    let millis_behind = now.minus_ms(delay_ms).0.saturating_sub(progress.end.0);
    let oldest_needed = progress.end.minus_ms(over_ms).minus_ms(delay_ms);
    let needed_age_ms = now.0.saturating_sub(oldest_needed.0);
    let retention_ms = schedule.tables.keys().filter_map(|name| Some(catalog.stream(name)?.retention_ms())).min();
    let done_at = progress.done_at.unwrap_or(progress.end.minus_ms(every_ms));
    Observation {
        stream: schedule.into,
        read_streams: schedule.tables.keys().map(ToString::to_string).collect(),
        oldest_needed,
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
