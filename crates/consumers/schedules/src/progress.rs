//! How far a schedule is, and the steps from one window to the next. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use thalweg_client::UnixMillis;

use crate::{Missed, Timing};

/// How long a window stays with a worker that is silent. Clocks only decide who works, and never what is written.
pub const LEASE_MS: u64 = 15_000;
const PROBLEM_CHARS_MAX: usize = 500;
/// Notices share an item of 64 KiB with the cuts, so a schedule over very many shards keeps none.
const NOTICE_SHARDS_MAX: usize = 800;
const NOTICES_MAX: usize = 4;
const NOTICE_BYTES_MAX: usize = 400;

/// A log index in each shard of a stream.
pub type Cut = BTreeMap<u32, u64>;
/// A cut of each stream, by its incarnation.
pub type Cuts = BTreeMap<u64, Cut>;
/// The creation time of each shard of each stream, by the incarnation of the stream.
pub type ShardTimes = BTreeMap<u64, BTreeMap<u32, UnixMillis>>;

/// How far a schedule is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The end of the first window that is not done.
    pub end: UnixMillis,
    /// The worker that computes this window, or has failed to.
    pub owner: Option<Owner>,
    /// Why it failed.
    pub problem: Option<String>,
    /// Windows that are done.
    pub windows: u64,
    /// Windows that were passed over, because retention had dropped some of their records.
    pub expired_windows: u64,
    /// Rows that were written.
    pub rows: u64,
    /// Rows of the streams in which a column was null because the record did not fit.
    pub unfit_rows: u64,
    /// Rows of the streams that windows by event time have missed.
    #[serde(default)]
    pub missed: Missed,
    /// When a window was last done.
    pub done_at: Option<UnixMillis>,
    /// When one was last passed over.
    pub expired_at: Option<UnixMillis>,
    /// The last problem, with its time.
    pub last_error: Option<(UnixMillis, String)>,
    /// Where the next window begins.
    pub starts: Option<Cuts>,
    /// Where it ends, once a worker has taken it.
    pub begun: Option<Begun>,
    /// The id and the creation time of the newest shard of each stream when the cuts were last checked. They identify the
    /// history in which the log indexes are valid. Empty if a worker of an earlier version has saved the progress.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub newest_shards: BTreeMap<u64, (u32, UnixMillis)>,
    /// The first notices of the last window that has written rows or had any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<String>,
}

/// The worker that has a window.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// Its name.
    pub name: String,
    /// Other workers wait until then.
    pub until: UnixMillis,
}

/// A window of which rows may have been written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Begun {
    /// When it was first taken.
    pub at: UnixMillis,
    /// Where it ends.
    pub ends: Cuts,
}

/// What one window adds to the counts of its schedule.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Counts {
    /// Rows that it has written.
    pub rows: u64,
    /// Rows whose record did not fit the columns.
    pub unfit_rows: u64,
    /// Rows that have missed their windows.
    pub missed: Missed,
    /// What may make its result differ from what the user expects.
    pub notices: Vec<String>,
}

impl Progress {
    /// Before the window with this end.
    pub fn new(end: UnixMillis) -> Progress {
        let (windows, expired_windows, rows, unfit_rows) = (0, 0, 0, 0);
        Progress {
            end,
            owner: None,
            problem: None,
            windows,
            expired_windows,
            rows,
            unfit_rows,
            missed: Missed::default(),
            done_at: None,
            expired_at: None,
            last_error: None,
            starts: None,
            begun: None,
            newest_shards: BTreeMap::new(),
            notices: Vec::new(),
        }
    }

    /// When a worker may take the next window.
    pub fn free_at(&self, timing: &Timing) -> UnixMillis {
        self.owner.as_ref().map_or(timing.due(self.end), |owner| owner.until)
    }

    /// With a new lease of this worker.
    pub fn owned_by(self, worker: &str, now: UnixMillis) -> Progress {
        Progress { owner: Some(Owner { name: worker.to_owned(), until: UnixMillis(now.0 + LEASE_MS) }), ..self }
    }

    /// Passes over the windows that would lack records, because the streams have none from before `oldest`.
    pub fn without_expired(self, timing: &Timing, oldest: UnixMillis, now: UnixMillis) -> Progress {
        let end = timing.first_whole_end(oldest);
        if end <= self.end {
            return self;
        }
        let expired_windows = self.expired_windows + (end.0 - self.end.0) / timing.every_ms;
        Progress { end, expired_windows, expired_at: Some(now), starts: None, begun: None, ..self }
    }

    /// Drops cuts that were made in another history of the streams, so that the worker finds them again by the times of
    /// the window. A restored stream may have another id, and its shards may have other records at the same indexes.
    ///
    /// Two histories that share a shard share all older shards too, so the newest one identifies a history. A time for
    /// every shard would not fit into the item of a large schedule.
    pub fn in_history(self, streams: &ShardTimes) -> Progress {
        let is_same = |stream: &u64, shards: &BTreeMap<u32, UnixMillis>| {
            self.newest_shards.get(stream).is_none_or(|(id, created)| shards.get(id) == Some(created))
        };
        let is_valid =
            |cuts: &Cuts| streams.iter().all(|(stream, shards)| cuts.contains_key(stream) && is_same(stream, shards));
        let starts = self.starts.filter(is_valid);
        let begun = self.begun.filter(|begun| is_valid(&begun.ends));
        let newest = streams.iter().filter_map(|(stream, shards)| {
            let (id, created) = shards.last_key_value()?;
            Some((*stream, (*id, *created)))
        });
        Progress { starts, begun, newest_shards: newest.collect(), ..self }
    }

    /// The owner stays, so that the window is tried again when its lease has ended.
    pub fn failed(self, problem: &str, now: UnixMillis) -> Progress {
        let problem: String = problem.chars().take(PROBLEM_CHARS_MAX).collect();
        Progress { last_error: Some((now, problem.clone())), problem: Some(problem), ..self }
    }

    /// Before the next window.
    pub fn done(self, timing: &Timing, counts: Counts, now: UnixMillis) -> Progress {
        let mut notices = if counts.rows == 0 && counts.notices.is_empty() { self.notices } else { counts.notices };
        let shards: usize = self.begun.iter().flat_map(|begun| begun.ends.values()).map(Cut::len).sum();
        notices.truncate(if shards > NOTICE_SHARDS_MAX { 0 } else { NOTICES_MAX });
        notices.iter_mut().for_each(|notice| notice.truncate(notice.floor_char_boundary(NOTICE_BYTES_MAX)));
        Progress {
            notices,
            windows: self.windows + 1,
            expired_windows: self.expired_windows,
            rows: self.rows + counts.rows,
            unfit_rows: self.unfit_rows + counts.unfit_rows,
            missed: self.missed + counts.missed,
            done_at: Some(now),
            expired_at: self.expired_at,
            last_error: self.last_error,
            starts: self.begun.map(|begun| begun.ends).filter(|_| timing.tiles()),
            newest_shards: self.newest_shards,
            ..Progress::new(UnixMillis(self.end.0 + timing.every_ms))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTES: Timing = Timing { every_ms: 60_000, over_ms: 60_000, by: None, delay_ms: 0 };

    fn begun() -> Progress {
        let begun = Some(Begun { at: UnixMillis(0), ends: Cuts::from([(1, Cut::from([(0, 7)]))]) });
        Progress { begun, ..Progress::new(UnixMillis(120_000)) }.owned_by("a", UnixMillis(121_000))
    }

    #[test]
    fn only_a_window_that_tiles_begins_at_the_ends_of_the_last_one() {
        let next = begun().done(&MINUTES, Counts::default(), UnixMillis(122_000));
        assert_eq!(
            (next.starts.as_ref(), next.free_at(&MINUTES)),
            (begun().begun.map(|begun| begun.ends).as_ref(), UnixMillis(181_000))
        );
        assert_eq!(
            begun().done(&Timing { over_ms: 120_000, ..MINUTES }, Counts::default(), UnixMillis(122_000)).starts,
            None
        );
    }

    /// One stream with the ids and the creation times of its shards.
    fn history(stream: u64, shards: &[(u32, u64)]) -> ShardTimes {
        ShardTimes::from([(stream, shards.iter().map(|(id, created)| (*id, UnixMillis(*created))).collect())])
    }

    #[test]
    fn cuts_stay_valid_only_in_the_history_in_which_they_were_made() {
        let checked = begun().in_history(&history(1, &[(0, 1_000), (9, 5_000)]));
        assert_eq!(checked.begun, begun().begun, "cuts without a creation time are trusted");
        let next = checked.clone().done(&MINUTES, Counts::default(), UnixMillis(122_000));
        for (streams, is_kept, why) in [
            (history(1, &[(0, 1_000), (9, 5_000)]), true, "nothing has changed"),
            (history(1, &[(9, 5_000), (125_000_000, 9_000)]), true, "a shard has expired, and one is new"),
            (history(1, &[(0, 1_000), (9, 8_000)]), false, "another restore has given the same id"),
            (history(1, &[(0, 1_000), (125_000_000, 9_000)]), false, "the newest shard was lost"),
            (history(2, &[(0, 1_000), (9, 5_000)]), false, "the stream was restored under another id"),
        ] {
            assert_eq!(checked.clone().in_history(&streams).begun.is_some(), is_kept, "{why}");
            assert_eq!(next.clone().in_history(&streams).starts.is_some(), is_kept, "{why}");
        }
    }

    #[test]
    fn progress_of_an_earlier_version_is_read_and_loses_its_cuts_in_a_stream_with_another_id() {
        let stored = serde_json::to_string(&begun()).unwrap();
        assert!(!stored.contains("newest_shards"), "{stored}");
        let read: Progress = serde_json::from_str(&stored).unwrap();
        assert_eq!(read.in_history(&history(2, &[(0, 1_000)])).begun, None);
    }

    #[test]
    fn windows_that_have_lost_records_are_counted_and_not_computed() {
        assert_eq!(begun().without_expired(&MINUTES, UnixMillis(60_000), UnixMillis(160_000)), begun());
        let passed = begun().without_expired(&MINUTES, UnixMillis(120_001), UnixMillis(220_001));
        assert_eq!((passed.end, passed.expired_windows, passed.begun), (UnixMillis(240_000), 2, None));
    }

    #[test]
    fn notices_are_bounded_and_outlast_an_empty_window() {
        let done = |progress: Progress, rows, notices| {
            progress.done(&MINUTES, Counts { rows, notices, ..Counts::default() }, UnixMillis(0))
        };
        let noticed = done(done(begun(), 1, vec!["é".repeat(900); 9]), 0, Vec::new());
        assert_eq!(noticed.notices.concat().len(), NOTICES_MAX * NOTICE_BYTES_MAX);
        assert!(done(noticed, 1, Vec::new()).notices.is_empty());
    }
}
