//! Warns of a disk that is nearly full, that [will be full](super::disk_forecast), or that keeps damaging entries.
//!
//! Holds: the texts name no stream, because every access key may read them. Their figures are coarse, because each change
//! is logged and sent to the controller.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::{Catalog, Stream};
use thalweg_controller::Topic;
use thalweg_shard::LedLog;
use thalweg_storage::Stats;
use thalweg_types::{StreamId, StreamName, UnixMillis};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::disk_forecast::{DAY, HOUR, Records, Span, seconds_until_full};
use crate::core::Core;
use crate::wiring::rest_after;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const NEARLY_FULL_PERCENT: u64 = 90;
/// While the log copies kept segments, their records take space twice, for less than this time.
const COPY_TIME_MAX: Duration = Duration::from_secs(60);
/// A node with less data has ample room with this much, however full other programs have made the disk.
const AMPLE_BYTES: u64 = 16 << 30;
/// In a smaller store, fixed costs would pass for the overhead per byte.
const OVERHEAD_FROM_BYTES: f64 = 4e9;
/// Storage uses up to twice the size of its records.
const OVERHEAD_MAX: f64 = 2.0;
const WARNED_WITHIN: f64 = 30.0 * DAY;
/// The reported time stays until the forecast differs from it by this share.
const FORECAST_TOLERANCE: f64 = 0.1;
const MANY_REPAIRS: u64 = 10;
/// Repairs are forgotten after this time without another one.
const REPAIRS_REMEMBERED: Duration = Duration::from_secs(7 * 86_400);

const REMEDY: &str = "Enlarge the disk, add nodes, or store less with `thalweg stream change` (retention, size limit, \
                      tiering) or `thalweg stream trim`. `thalweg stream ls` shows the sizes";

/// Keeps the warnings and `seconds_left` up to date while the node runs.
pub(crate) fn watch(core: &Core, seconds_left: watch::Sender<f64>) -> impl Future<Output = ()> + use<> {
    let host = core.host().clone();
    let groups = core.groups().clone();
    let catalog = core.controller().catalog();
    let problems = core.controller().problems();
    let clock = core.clock();
    let of_node = |text: Option<String>| text.map(|text| (None, text)).into_iter();
    async move {
        let mut repairs = Repairs::default();
        let mut shortage = Shortage::default();
        let mut reported = None;
        loop {
            let began = Instant::now();
            let stats = groups.node_log().stats();
            problems.set_warnings(Topic::DiskSpace, of_node(shortage.warning(&stats, began)));
            problems.set_warnings(Topic::DiskDamage, of_node(repairs.warning(groups.repair_counts().repaired, began)));
            let logs = host.logs().await;
            let catalog = Arc::clone(&catalog.borrow());
            let now = clock.now();
            let project = move || Forecast::of(&stats, &catalog, &logs, now);
            let Ok(forecast) = tokio::task::spawn_blocking(project).await else { return };
            seconds_left.send_replace(forecast.seconds_left.unwrap_or(f64::INFINITY));
            reported = forecast.seconds_left.map(|left| {
                reported.filter(|earlier: &f64| (earlier - left).abs() <= left * FORECAST_TOLERANCE).unwrap_or(left)
            });
            let oversized = forecast.oversized.map(|stream| (Some(stream), oversized_shard()));
            problems.set_warnings(Topic::DiskForecast, of_node(reported.and_then(full_soon)).chain(oversized));
            sleep(CHECK_INTERVAL.max(rest_after(began.elapsed()))).await;
        }
    }
}

/// Since when the disk has been nearly full.
#[derive(Default)]
struct Shortage {
    since: Option<Instant>,
}

impl Shortage {
    /// Withholds the warning for as long as a running copy could explain it.
    fn warning(&mut self, stats: &Stats, now: Instant) -> Option<String> {
        let warning = nearly_full(stats);
        self.since = warning.as_ref().map(|_| self.since.unwrap_or(now));
        let after_copy = Stats { free_bytes: stats.free_bytes + stats.kept_bytes, ..stats.clone() };
        let is_certain = now - self.since? >= COPY_TIME_MAX || nearly_full(&after_copy).is_some();
        warning.filter(|_| is_certain)
    }
}

/// A disk without any room is reported as an [outage](super::outages).
fn nearly_full(stats: &Stats) -> Option<String> {
    let room = stats.room_bytes();
    let percent = (stats.disk_bytes.saturating_sub(room) * 100).checked_div(stats.disk_bytes)?;
    let is_short = room > 0 && room < AMPLE_BYTES.max(stats.store_bytes);
    (is_short && percent >= NEARLY_FULL_PERCENT)
        .then(|| format!("the disk is nearly full: {percent}% of it is used or reserved. {REMEDY}"))
}

fn full_soon(seconds: f64) -> Option<String> {
    let time = match seconds {
        _ if seconds <= 0.0 || seconds > WARNED_WITHIN => return None,
        _ if seconds < 600.0 => "less than 10 minutes".to_owned(),
        _ if seconds < 2.0 * HOUR => format!("{:.0} minutes", seconds / 60.0),
        _ if seconds < 2.0 * DAY => format!("{:.0} hours", seconds / HOUR),
        _ => format!("{:.0} days", seconds / DAY),
    };
    Some(format!("the disk will be full in {time} at the current write rates and retention. {REMEDY}"))
}

fn oversized_shard() -> String {
    "a single shard will outgrow this node's whole disk at its write rate and retention, so adding nodes is not enough. \
     Split it with `thalweg stream scale`, or store less with `thalweg stream change`. `thalweg stream ls` shows the sizes"
        .to_owned()
}

#[derive(Default)]
struct Forecast {
    seconds_left: Option<f64>,
    /// A stream with a shard that will outgrow the disk.
    oversized: Option<(StreamId, StreamName)>,
}

impl Forecast {
    fn of(stats: &Stats, catalog: &Catalog, logs: &[LedLog], now: UnixMillis) -> Forecast {
        if stats.disk_bytes == 0 {
            return Forecast::default();
        }
        // A stream's shards are summed, so that its rate carries over a split or merge.
        let mut streams: BTreeMap<StreamId, Records> = BTreeMap::new();
        let mut oversized = None;
        for log in logs {
            let spec = log.spec();
            let Some(stream) = catalog.stream_by_id(spec.stream_id) else { continue };
            let mut shard = records_of(stream, log, now);
            let open_shards = stream.shards.open_count().max(1) as f64;
            shard.bytes_max = if spec.closed { 0.0 } else { shard.bytes_max / open_shards };
            if shard.level_bytes() > stats.disk_bytes as f64 {
                oversized = oversized.max(Some((stream.id, stream.name.clone())));
            }
            let empty = Records { spans: Vec::new(), lifetimes: shard.lifetimes, bytes_max: 0.0 };
            let sum = streams.entry(stream.id).or_insert(empty);
            sum.spans.append(&mut shard.spans);
            sum.bytes_max += shard.bytes_max;
        }
        let streams = Vec::from_iter(streams.into_values());
        let bytes = streams.iter().map(Records::bytes).sum::<f64>();
        let overhead = (stats.store_bytes as f64 / bytes.max(OVERHEAD_FROM_BYTES)).clamp(1.0, OVERHEAD_MAX);
        let seconds_left = match stats.room_bytes() {
            0 => Some(0.0),
            room => seconds_until_full(&streams, room as f64 / overhead),
        };
        Forecast { seconds_left, oversized }
    }
}

fn records_of(stream: &Stream, log: &LedLog, now: UnixMillis) -> Records {
    let spec = log.spec();
    let age = |time: UnixMillis| now.0.saturating_sub(time.0) as f64 / 1e3;
    let retention = f64::from(spec.retention_hours) * HOUR;
    let held = spec.holds.iter().map(|hold| retention + hold.hold_ms as f64 / 1e3);
    let local = stream.settings.keep_local_secs.map(|seconds| seconds as f64);
    let spans = if spec.compaction.is_some() {
        // A compacted topic grows with its keys, not its writes. Most keys are new at first, so a young topic shows no trend.
        let base = log.replica().and_then(|replica| replica.bases().current);
        let oldest = age(stream.created_at).min(retention);
        let base = base.filter(|_| oldest >= DAY);
        Vec::from_iter(base.map(|closed| Span { oldest, newest: 0.0, bytes: closed.base.bytes as f64 }))
    } else {
        let spans = log.byte_spans();
        let ends = spans.iter().skip(1).map(|span| span.since).chain(log.extent().last.map(|last| last.arrived));
        let spans = spans.iter().zip(ends);
        spans.map(|(span, end)| Span { oldest: age(span.since), newest: age(end), bytes: span.bytes as f64 }).collect()
    };
    Records {
        spans,
        lifetimes: held.chain(local).chain([retention]).collect(),
        bytes_max: spec.size_limit.map_or(f64::INFINITY, |limit| limit.bytes as f64),
    }
}

/// The repairs of damaged entries since the node started.
#[derive(Default)]
struct Repairs {
    total: u64,
    forgotten: u64,
    last_at: Option<Instant>,
}

impl Repairs {
    fn warning(&mut self, total: u64, now: Instant) -> Option<String> {
        if self.last_at.is_some_and(|last| now - last >= REPAIRS_REMEMBERED) {
            self.forgotten = self.total;
        }
        if total > self.total {
            self.total = total;
            self.last_at = Some(now);
        }
        let recent = total - self.forgotten;
        (recent >= MANY_REPAIRS).then(|| {
            let rounded = recent - recent % 10_u64.pow(recent.ilog10());
            format!(
                "at least {rounded} damaged entries on the disk were repaired from intact copies. The disk may be failing: \
                 check it, and replace it while the other nodes are healthy"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_nearly_full_unless_it_still_has_ample_room_for_this_node() {
        let warning = |disk_gib: u64, free_gib: u64, own_gib: u64| {
            let [disk_bytes, free_bytes, store_bytes] = [disk_gib, free_gib, own_gib].map(|gib| gib << 30);
            nearly_full(&Stats { disk_bytes, free_bytes, store_bytes, ..Stats::default() })
        };
        assert!(warning(4_000, 160, 3_800).unwrap().contains("96%"));
        assert!(warning(100, 4, 0).is_some());
        assert_eq!(
            [warning(4_000, 160, 1), warning(100, 11, 89), warning(100, 0, 99), warning(0, 0, 1)],
            [const { None }; 4]
        );
    }

    #[test]
    fn a_shortage_that_a_copy_may_cause_is_reported_once_it_lasts() {
        let stats = |kept_bytes| Stats { disk_bytes: 100, free_bytes: 8, kept_bytes, ..Stats::default() };
        let mut shortage = Shortage::default();
        let start = Instant::now();
        assert!(shortage.warning(&stats(1), start).is_some());
        assert!(shortage.warning(&stats(20), start).is_none());
        assert!(shortage.warning(&stats(20), start + COPY_TIME_MAX).is_some());
    }

    #[test]
    fn only_the_next_month_is_forecast() {
        assert!(full_soon(9.2 * DAY).unwrap().starts_with("the disk will be full in 9 days"));
        assert_eq!([full_soon(0.0), full_soon(31.0 * DAY)], [None, None]);
    }

    #[test]
    fn many_repairs_are_reported_until_the_disk_has_been_quiet_for_a_week() {
        let mut repairs = Repairs::default();
        let start = Instant::now();
        assert_eq!(repairs.warning(9, start), None);
        assert!(repairs.warning(95, start).unwrap().starts_with("at least 90 damaged"));
        assert!(repairs.warning(95, start + REPAIRS_REMEMBERED / 2).is_some());
        assert_eq!(repairs.warning(96, start + REPAIRS_REMEMBERED), None);
    }
}
