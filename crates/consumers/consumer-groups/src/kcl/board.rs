//! The sums of the reports, by application and shard. Pure.
//!
//! Holds: there are at most [`ROWS_MAX`] rows and as many workers, and each ends [`ROW_AGE_MAX`] after its last report.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_proto::v1::KclReport;
use thalweg_types::ShardId;
use tokio::time::Instant;

/// Twice what ten applications on 1,000 shards need.
const ROWS_MAX: usize = 20_000;
/// That of a namespace in CloudWatch. The names of streams are shorter.
const NAME_BYTES_MAX: usize = 255;
const ROW_AGE_MAX: Duration = Duration::from_secs(15 * 60);
/// The KCL reports every ten seconds. An older lag is that of a shard which is finished or which no worker reads.
const LAG_AGE_MAX: Duration = Duration::from_secs(2 * 60);
/// How often reports make the board look for rows that have ended.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// What a report is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KclSubject {
    /// The namespace of the application's metrics.
    pub application: String,
    /// Empty unless the application reads several streams.
    pub stream: String,
    /// `None` for what concerns no single shard.
    pub shard: Option<ShardId>,
}

/// What was reported about a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KclProgress {
    /// The newest lag, unless it is too old to mean anything.
    pub millis_behind: Option<u64>,
    /// Records that were processed.
    pub records: u64,
    /// Operations that failed.
    pub failures: u64,
    /// The age of the newest report.
    pub silent: Duration,
}

impl KclProgress {
    /// The progress in several shards together.
    #[must_use]
    pub fn with(self, other: KclProgress) -> KclProgress {
        KclProgress {
            millis_behind: self.millis_behind.max(other.millis_behind),
            records: self.records.saturating_add(other.records),
            failures: self.failures.saturating_add(other.failures),
            silent: self.silent.min(other.silent),
        }
    }
}

struct Row {
    lag: Option<(u64, Instant)>,
    records: u64,
    failures: u64,
    reported: Instant,
}

#[derive(Default)]
pub(super) struct Board {
    rows: BTreeMap<KclSubject, Row>,
    /// When each worker last reported that it holds leases, by its identifier and its application. Such a report is no row,
    /// because a worker renews its leases even while its record processors hang.
    workers: BTreeMap<(String, String), Instant>,
    swept: Option<Instant>,
    dropped: u64,
}

impl Board {
    /// Adds reports. A full board keeps the rows that it has.
    pub(super) fn add(&mut self, reports: &[KclReport], now: Instant) {
        if self.swept.is_none_or(|swept| now >= swept + SWEEP_INTERVAL) {
            self.sweep(now);
        }
        for report in reports {
            if !report.worker.is_empty() {
                self.add_worker(report, now);
                continue;
            }
            let (application, stream) = (report.application.clone(), report.stream.clone());
            let subject = KclSubject { application, stream, shard: report.shard.map(ShardId) };
            let is_too_long = subject.application.len().max(subject.stream.len()) > NAME_BYTES_MAX;
            if is_too_long || self.rows.len() >= ROWS_MAX && !self.rows.contains_key(&subject) {
                self.dropped += 1;
                continue;
            }
            let row = self.rows.entry(subject).or_insert(Row { lag: None, records: 0, failures: 0, reported: now });
            row.lag = report.millis_behind.map(|millis| (millis, now)).or(row.lag);
            row.records = row.records.saturating_add(report.records);
            row.failures = row.failures.saturating_add(report.failures);
            row.reported = now;
        }
    }

    fn add_worker(&mut self, KclReport { application, worker, .. }: &KclReport, now: Instant) {
        let key = (worker.clone(), application.clone());
        let is_too_long = application.len().max(worker.len()) > NAME_BYTES_MAX;
        if is_too_long || self.workers.len() >= ROWS_MAX && !self.workers.contains_key(&key) {
            self.dropped += 1;
            return;
        }
        self.workers.insert(key, now);
    }

    /// The applications that have a worker with this identifier.
    pub(super) fn applications_of(&self, worker: &str) -> Vec<String> {
        let from = self.workers.range((worker.to_owned(), String::new())..);
        from.take_while(|((own, _), _)| own == worker).map(|((_, application), _)| application.clone()).collect()
    }

    fn sweep(&mut self, now: Instant) {
        self.workers.retain(|_, reported| now < *reported + ROW_AGE_MAX);
        self.rows.retain(|_, row| now < row.reported + ROW_AGE_MAX);
        self.swept = Some(now);
    }

    /// All rows, in order of their subjects.
    pub(super) fn progress(&mut self, now: Instant) -> Vec<(KclSubject, KclProgress)> {
        self.sweep(now);
        self.progress_where(now, |_| true)
    }

    /// The rows with the wanted subjects.
    fn progress_where(&self, now: Instant, is_wanted: impl Fn(&KclSubject) -> bool) -> Vec<(KclSubject, KclProgress)> {
        let progress = |row: &Row| KclProgress {
            millis_behind: row.lag.filter(|(_, at)| now < *at + LAG_AGE_MAX).map(|(millis, _)| millis),
            records: row.records,
            failures: row.failures,
            silent: now - row.reported,
        };
        let wanted = self.rows.iter().filter(|(subject, row)| is_wanted(subject) && now < row.reported + ROW_AGE_MAX);
        wanted.map(|(subject, row)| (subject.clone(), progress(row))).collect()
    }

    /// The rows of the applications that name this stream, or that are known to read it.
    pub(super) fn of_readers(
        &self,
        now: Instant,
        stream: &str,
        is_known: impl Fn(&str) -> bool,
    ) -> Vec<(KclSubject, KclProgress)> {
        let naming = self.rows.keys().filter(|subject| subject.stream == stream);
        let naming = BTreeSet::from_iter(naming.map(|subject| &subject.application));
        self.progress_where(now, |subject| naming.contains(&subject.application) || is_known(&subject.application))
    }

    pub(super) fn dropped(&self) -> u64 {
        self.dropped
    }

    /// One report for each row and each worker.
    pub(super) fn into_reports(self) -> Vec<KclReport> {
        let report = |(KclSubject { application, stream, shard }, Row { lag, records, failures, .. })| {
            let (shard, millis_behind) = (shard.map(|shard| shard.0), lag.map(|(millis, _)| millis));
            KclReport { application, stream, shard, millis_behind, records, failures, worker: String::new() }
        };
        let of_worker = |(worker, application)| KclReport { application, worker, ..KclReport::default() };
        self.rows.into_iter().map(report).chain(self.workers.into_keys().map(of_worker)).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn report(shard: usize, millis_behind: Option<u64>, records: u64) -> KclReport {
        let (application, shard) = ("billing".to_owned(), Some(shard as _));
        KclReport { application, shard, millis_behind, records, ..KclReport::default() }
    }

    #[test]
    fn a_lag_ends_before_its_row_does() {
        let (mut board, start) = (Board::default(), Instant::now());
        board.add(&[report(0, Some(900), 2), report(0, Some(40), 0), report(0, None, 3)], start);
        let mut seen = |age| board.progress(start + age).first().map(|(_, row)| (row.millis_behind, row.records));
        assert_eq!(seen(Duration::ZERO), Some((Some(40), 5)));
        assert_eq!(seen(LAG_AGE_MAX), Some((None, 5)));
        assert_eq!(seen(ROW_AGE_MAX), None);
    }

    #[test]
    fn a_full_board_keeps_its_rows_and_has_room_again_when_they_end() {
        let (mut board, start) = (Board::default(), Instant::now());
        board.add(&(0..=ROWS_MAX).map(|shard| report(shard, None, 1)).collect::<Vec<_>>(), start);
        board.add(&[report(0, None, 1)], start);
        assert_eq!((board.rows.len(), board.dropped(), board.progress(start)[0].1.records), (ROWS_MAX, 1, 2));
        board.add(&[report(ROWS_MAX, None, 1)], start + ROW_AGE_MAX);
        assert_eq!((board.rows.len(), board.dropped()), (1, 1));
    }

    #[test]
    fn a_worker_is_passed_on_but_is_no_sign_of_progress() {
        let (mut here, mut there, now) = (Board::default(), Board::default(), Instant::now());
        here.add(&[KclReport { worker: "host-1".to_owned(), ..report(0, None, 0) }], now);
        there.add(&here.into_reports(), now);
        assert_eq!(there.applications_of("host-1"), ["billing"]);
        assert!(there.applications_of("host").is_empty() && there.progress(now).is_empty());
    }

    proptest! {
        #[test]
        fn another_node_learns_the_same_from_the_sums(all in prop::collection::vec((0..3usize, any::<Option<u64>>(), any::<u64>()), 0..12)) {
            let reports: Vec<_> = all.into_iter().map(|(shard, lag, records)| report(shard, lag, records)).collect();
            let (mut here, mut there, now) = (Board::default(), Board::default(), Instant::now());
            here.add(&reports, now);
            let expected = here.progress(now);
            there.add(&here.into_reports(), now);
            prop_assert_eq!(there.progress(now), expected);
        }
    }
}
