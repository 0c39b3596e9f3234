//! What a running import has done, and how much remains.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_types::ShardId;
use tokio::time::Instant;

use crate::rules::forecast::{Forecast, Sample, TimeLeft};

/// How long a failure is shown. It exceeds the longest pause between attempts.
const TROUBLE_SHOWN: Duration = Duration::from_secs(7);

/// The progress of one run, which its tasks update and its command displays.
pub struct Progress {
    warn: Box<dyn Fn(&str) + Send + Sync>,
    began: Instant,
    counts: Mutex<Counts>,
}

#[derive(Default)]
struct Counts {
    step: &'static str,
    records: u64,
    bytes: u64,
    /// The records that the step will read, if that is known, and since when.
    expected: Option<(u64, Instant)>,
    /// The shards that are being read. A lag is unknown before the first page.
    lags: BTreeMap<ShardId, Option<Duration>>,
    forecast: Forecast,
    trouble: Option<(String, Instant)>,
}

/// The progress at one moment.
#[derive(Clone, Debug)]
pub struct Status {
    /// What the run is doing, such as `copying`.
    pub step: &'static str,
    /// The records of this step.
    pub records: u64,
    /// The records that the step will read, if that is known.
    pub expected_records: Option<u64>,
    /// The data and keys that were read.
    pub bytes: u64,
    /// The recent rate.
    pub bytes_per_second: u64,
    /// The number of shards that are being read.
    pub shards: usize,
    /// The age of the oldest unread record, if it is known.
    pub lag: Option<Duration>,
    /// When the lag will be zero, or the expected records will have been read.
    pub time_left: TimeLeft,
    /// A failure that is being retried, or a response that is overdue.
    pub trouble: Option<String>,
}

impl Progress {
    /// `warn` receives sentences that the user must see.
    pub fn new(warn: impl Fn(&str) + Send + Sync + 'static) -> Progress {
        let counts = Counts { step: "connecting", ..Counts::default() };
        Progress { warn: Box::new(warn), began: Instant::now(), counts: Mutex::new(counts) }
    }

    /// The current progress. Each call adds a sample to the forecast.
    pub fn status(&self) -> Status {
        let mut counts = self.counts.lock();
        let lag = counts.lags.values().copied().max().flatten();
        let sample = lag.map(|lag| Sample { at: self.began.elapsed(), lag, bytes: counts.bytes });
        let (time_left, bytes_per_second) = sample.map_or((TimeLeft::Unknown, 0), |it| counts.forecast.add(it));
        let trouble = counts.trouble.clone().filter(|(_, at)| at.elapsed() < TROUBLE_SHOWN).map(|(text, _)| text);
        let Counts { step, records, bytes, expected, .. } = *counts;
        let time_left = expected.map_or(time_left, |(all, since)| TimeLeft::of_count(records, all, since.elapsed()));
        let expected_records = expected.map(|(all, _)| all);
        let shards = counts.lags.len();
        Status { step, records, expected_records, bytes, bytes_per_second, shards, lag, time_left, trouble }
    }

    pub(crate) fn begin(&self, step: &'static str) {
        *self.counts.lock() = Counts { step, ..Counts::default() };
    }

    pub(crate) fn expect(&self, records: u64) {
        self.counts.lock().expected = Some((records, Instant::now()));
    }

    pub(crate) fn warn(&self, text: &str) {
        (self.warn)(text);
    }

    pub(crate) fn count(&self, records: usize, bytes: usize) {
        let mut counts = self.counts.lock();
        counts.records += records as u64;
        counts.bytes += bytes as u64;
    }

    pub(crate) fn note_lag(&self, shard: ShardId, lag: Option<Duration>) {
        self.counts.lock().lags.insert(shard, lag);
    }

    pub(crate) fn note_end(&self, shard: ShardId) {
        self.counts.lock().lags.remove(&shard);
    }

    pub(crate) fn note_trouble(&self, text: &str) {
        let cause = text.lines().next().unwrap_or_default().to_owned();
        self.counts.lock().trouble = Some((cause, Instant::now()));
    }
}
