//! Splits and merges shards of on-demand streams according to their measured traffic.
//!
//! ```text
//!   part of what a shard is meant to take
//!   0 %         20 %                50 %                    100 %
//!   ├─ merge ────┤  ·· as it is ··   ├─ split ───────────────►
//!     two neighbours together,         one shard, for `split_after`
//!     their peaks of `merge_after`
//! ```
//! Holds while the traffic of every key stays the same: a range that was split is never merged again,
//! because its halves together carry the traffic that made it hot. A range that was merged is never
//! split again, because it is cold. So the series of steps ends. A shard with a few busy keys is not
//! halved for ever, because nothing narrower than [`narrowest_split`] is split. This module reads no
//! clock: [`MeasuredTraffic`] contains the measurements and their durations.

mod traffic;

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use thalweg_types::limits::{RETENTION_HOURS_UNLIMITED, SHARDS_PER_STREAM_MAX};
use thalweg_types::{ShardId, StreamName, UnixMillis};

use crate::{
    Catalog, Command, ReshardCause, ReshardKind, Rules, Shard, Stream, StreamSettings, WriteRate, placement, reshard,
};

pub use traffic::{MeasuredTraffic, ShardTraffic};

/// The narrowest range that may be split is this many times narrower than the mean range. If a narrower
/// one is still hot, the cause is a few keys, and a split would not spread them.
const NARROWER_THAN_MEAN_MAX: u128 = 16;
/// MiB per second that one shard counts for when warm throughput is requested.
const WARM_MIB_PER_SHARD: u32 = 1;
/// The capacity of one shard, as in Kinesis.
pub const SHARD_CAPACITY: WriteRate = WriteRate { bytes_per_s: 1024 * 1024, records_per_s: 1_000 };
/// A shard is hot from this part of its capacity on, in percent.
pub const SPLIT_PERCENT: u64 = 50;
/// Two adjacent shards are cold if they use less than this part of one shard's capacity together, in percent.
const MERGE_PERCENT: u64 = 20;
/// Streams with this many open shards or fewer are not merged. Kinesis starts with this number.
pub const SHARDS_MIN: u32 = 4;
/// Most reshards of one stream that run at the same time.
const RUNNING_MAX: usize = 4;
/// A stream with this many closed shards fills a third of the catalog. It is not merged until some have expired.
const CLOSED_SHARDS_MAX: usize = 20_000;

/// The parameters of these rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScalingParameters {
    /// How long a shard has to be hot before it is split. Default 3 min.
    pub split_after: Duration,
    /// How long two adjacent shards have to be cold before they are merged. New shards are not merged
    /// for this long either. Default 30 min; at least `split_after`.
    pub merge_after: Duration,
    /// Most steps that the cluster starts within a minute. Default 30.
    pub steps_per_minute_max: usize,
}

impl Default for ScalingParameters {
    fn default() -> ScalingParameters {
        ScalingParameters {
            split_after: Duration::from_secs(180),
            merge_after: Duration::from_secs(1_800),
            steps_per_minute_max: 30,
        }
    }
}

/// Whether this rate makes a shard hot.
pub fn is_hot(rate: WriteRate) -> bool {
    rate.permille_of(SHARD_CAPACITY) >= SPLIT_PERCENT * 10
}

/// Whether this combined rate of two adjacent shards makes them cold.
pub fn is_cold(rate: WriteRate) -> bool {
    rate.permille_of(SHARD_CAPACITY) < MERGE_PERCENT * 10
}

/// The fewest open shards of a stream, whatever its traffic.
fn fewest_shards(stream: &Stream) -> u32 {
    SHARDS_MIN.max(warm_shards(&stream.settings)).min(SHARDS_PER_STREAM_MAX)
}

/// Width minus one of the narrowest range that is split in a stream with this traffic.
pub fn narrowest_split(stream: &Stream, traffic: WriteRate) -> u128 {
    let needed = traffic.permille_of(SHARD_CAPACITY).div_ceil(SPLIT_PERCENT * 10);
    let needed = u128::from(needed).max(fewest_shards(stream).into());
    u128::MAX / (NARROWER_THAN_MEAN_MAX * needed)
}

/// Why the cluster started a split or merge by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ScalingReason {
    /// The shard was hot.
    Hot {
        /// Its rate when the step started.
        rate: WriteRate,
        /// How long it was hot, in milliseconds.
        held_ms: u64,
    },
    /// The adjacent shards were cold.
    Cold {
        /// The sum of their peaks.
        peak: WriteRate,
        /// For how long this was measured, in milliseconds.
        held_ms: u64,
    },
    /// The stream has to be ready for this warm throughput.
    Warm {
        /// MiB a second.
        mibps: u32,
    },
}

impl fmt::Display for ScalingReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ScalingReason::Hot { rate, held_ms } => write!(f, "{rate} for {}", Span(*held_ms)),
            ScalingReason::Cold { peak, held_ms } => {
                write!(f, "combined traffic of at most {peak} for {}", Span(*held_ms))
            }
            ScalingReason::Warm { mibps } => write!(f, "warm throughput of {mibps} MiB/s"),
        }
    }
}

/// A duration in milliseconds, displayed roughly.
struct Span(u64);

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 / 1000 {
            secs @ 0..100 => write!(f, "{secs} s"),
            secs @ 100..5_400 => write!(f, "{} min", secs / 60),
            secs => write!(f, "{} h", secs / 3_600),
        }
    }
}

/// A split or merge that is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NextStep {
    /// The stream.
    pub stream: StreamName,
    /// The split or merge, and its shards.
    pub kind: ReshardKind,
    /// Why.
    pub why: ScalingReason,
    /// The priority. Splits are ordered by how hot the shard is; merges come after all splits.
    pub weight: u64,
}

impl NextStep {
    /// The command that starts the step, with a placement for `catalog`. `seed` varies the placement
    /// among equal choices.
    pub fn command(&self, catalog: &Catalog, seed: u64, now: UnixMillis) -> Command {
        let replication = catalog.stream(&self.stream).map_or(1, |stream| stream.replication);
        Command::PlanReshard {
            stream: self.stream.clone(),
            kind: self.kind,
            cause: ReshardCause::OnDemand(self.why),
            placement: placement::place(catalog, self.kind.child_count(), replication, seed),
            rules: Rules::Free,
            now,
        }
    }
}

/// The steps that may start now in all streams: at most one for each stream, by priority, within the
/// budget in `measured`. `at` is the time of the last measurement.
pub fn due(
    catalog: &Catalog,
    measured: &MeasuredTraffic,
    at: Duration,
    parameters: &ScalingParameters,
) -> Vec<NextStep> {
    let mut steps: Vec<NextStep> =
        catalog.streams().filter_map(|stream| next_step(catalog, stream, measured, at, parameters)).collect();
    steps.sort_by_key(|step| std::cmp::Reverse(step.weight));
    steps.truncate(parameters.steps_per_minute_max.saturating_sub(measured.begun_within_a_minute(at)));
    // Steps that start together share the remaining number of shards below the limit.
    let mut room = room(catalog);
    steps.retain(|step| match step.kind {
        ReshardKind::Merge { .. } | ReshardKind::Replace { .. } => true,
        ReshardKind::Split { .. } => {
            let fits = room > 0;
            room = room.saturating_sub(1);
            fits
        }
    });
    steps
}

/// The most important step of a stream, if there is one. Splits of hot shards come first, then splits
/// for warm throughput, then merges of cold shards.
pub fn next_step(
    catalog: &Catalog,
    stream: &Stream,
    measured: &MeasuredTraffic,
    at: Duration,
    parameters: &ScalingParameters,
) -> Option<NextStep> {
    let settled = stream.serves() && stream.scaling.is_none();
    if !settled || !stream.is_on_demand() || stream.reshards.len() >= RUNNING_MAX {
        return None;
    }
    let watched = Watched { catalog, stream, measured, at, parameters };
    let count = shards_to_be(catalog, stream);
    let may_split = count < SHARDS_PER_STREAM_MAX && room(catalog) > 0;
    let split = || watched.hottest().or_else(|| watched.widest().filter(|_| count < warm_shards(&stream.settings)));
    let closed = stream.shards.len() - stream.shards.open_count();
    // If closed shards are never deleted, a merge only adds a shard. The number of partitions then bounds the splits.
    let deletes_closed = stream.retention_hours != RETENTION_HOURS_UNLIMITED || stream.settings.kafka.is_compacted();
    let may_merge = deletes_closed && count > fewest_shards(stream) && closed < CLOSED_SHARDS_MAX;
    let merge = || watched.coldest().filter(|_| may_merge);
    let split = may_split.then(split).flatten().filter(|_| catalog.check_quota(&stream.name, 1).is_ok());
    let (kind, why, weight) = split.or_else(merge)?;
    Some(NextStep { stream: stream.name.clone(), kind, why, weight })
}

/// The number of open shards that the warm throughput requires; 0 if none is set.
pub(crate) fn warm_shards(settings: &StreamSettings) -> u32 {
    let mibps = settings.warm_mibps.unwrap_or(0);
    mibps.div_ceil(WARM_MIB_PER_SHARD).min(SHARDS_PER_STREAM_MAX)
}

/// The number of open shards after all running reshards.
pub(crate) fn shards_to_be(catalog: &Catalog, stream: &Stream) -> u32 {
    let running = stream.reshards.iter().filter_map(|id| catalog.reshard(*id));
    let change: i64 = running.map(|reshard| reshard.children.len() as i64 - reshard.parents.len() as i64).sum();
    stream.shards.open_count().saturating_add_signed(change as isize) as u32
}

/// The number of splits that the limit on open shards still allows.
fn room(catalog: &Catalog) -> u32 {
    let splitting = catalog.reshards().filter(|reshard| matches!(reshard.kind, ReshardKind::Split { .. })).count();
    catalog.shard_limit().saturating_sub(catalog.open_shard_count()).saturating_sub(splitting as u32)
}

type Choice = (ReshardKind, ScalingReason, u64);

/// A stream and the measurements of its traffic.
struct Watched<'a> {
    catalog: &'a Catalog,
    stream: &'a Stream,
    measured: &'a MeasuredTraffic,
    at: Duration,
    parameters: &'a ScalingParameters,
}

impl Watched<'_> {
    /// Whether a step with this shard may start. A reshard that can only be aborted would use up the
    /// budget of all streams.
    fn is_idle(&self, shard: &Shard) -> bool {
        reshard::can_begin(self.catalog, self.stream, shard)
    }

    fn traffic_of(&self, shard: &Shard) -> Option<&ShardTraffic> {
        self.measured.of(shard.group)
    }

    /// The hottest of the shards that have been hot for long enough, split in the middle.
    fn hottest(&self) -> Option<Choice> {
        let traffic = self.stream.open_shards().filter_map(|shard| self.traffic_of(shard));
        let traffic = traffic.fold(WriteRate::default(), |sum, load| sum.plus(load.rate()));
        let narrowest = narrowest_split(self.stream, traffic);
        let hot = |shard: &Shard| {
            let load = self.traffic_of(shard)?;
            let held = load.hot_for(self.at).filter(|held| *held >= self.parameters.split_after)?;
            let why = ScalingReason::Hot { rate: load.rate(), held_ms: held.as_millis() as u64 };
            Some((split(shard.id), why, 1 + load.rate().permille_of(SHARD_CAPACITY)))
        };
        let wide = |shard: &&Shard| {
            shard.range.width_minus_one() >= narrowest.max(4)
                && self.stream.has_inner_border(shard)
                && self.is_idle(shard)
        };
        self.stream.open_shards().filter(wide).filter_map(hot).max_by_key(|(_, _, weight)| *weight)
    }

    /// The shard with the most hash keys, split in the middle.
    fn widest(&self) -> Option<Choice> {
        let mibps = self.stream.settings.warm_mibps?;
        let idle = self.stream.open_shards().filter(|shard| self.is_idle(shard) && self.stream.has_inner_border(shard));
        let widest = idle.max_by_key(|shard| shard.range.width_minus_one())?;
        Some((split(widest.id), ScalingReason::Warm { mibps }, 1))
    }

    /// The coldest pair of adjacent shards, if it was cold for long enough.
    fn coldest(&self) -> Option<Choice> {
        let open: Vec<&Shard> = self.stream.open_shards().collect();
        let pairs = open.windows(2).filter_map(|pair| {
            let [lower, upper] = pair else { return None };
            let peak = self.peak(lower)?.plus(self.peak(upper)?);
            is_cold(peak).then_some((lower.id, upper.id, peak))
        });
        let (shard, adjacent, peak) = pairs.min_by_key(|(_, _, peak)| peak.permille_of(SHARD_CAPACITY))?;
        let held_ms = self.parameters.merge_after.as_millis() as u64;
        Some((ReshardKind::Merge { shard, adjacent }, ScalingReason::Cold { peak, held_ms }, 0))
    }

    /// The peak rate of a shard, if no reshard uses it and it was measured for long enough.
    fn peak(&self, shard: &Shard) -> Option<WriteRate> {
        if self.is_idle(shard) { self.traffic_of(shard)?.peak() } else { None }
    }
}

fn split(shard: ShardId) -> ReshardKind {
    ReshardKind::Split { shard, at: None }
}
