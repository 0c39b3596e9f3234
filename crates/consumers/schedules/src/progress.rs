//! How far a schedule is, and the steps from one window to the next. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use thalweg_client::UnixMillis;

use crate::{Missed, Timing};

/// How long a window stays with a worker that is silent. Clocks only decide who works, and never what is written.
pub const LEASE_MS: u64 = 15_000;
const PROBLEM_CHARS_MAX: usize = 500;

/// A log index in each shard of a stream.
pub type Cut = BTreeMap<u32, u64>;
/// A cut of each stream, by its incarnation.
pub type Cuts = BTreeMap<u64, Cut>;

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
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Counts {
    /// Rows that it has written.
    pub rows: u64,
    /// Rows whose record did not fit the columns.
    pub unfit_rows: u64,
    /// Rows that have missed their windows.
    pub missed: Missed,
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

    /// The owner stays, so that the window is tried again when its lease has ended.
    pub fn failed(self, problem: &str, now: UnixMillis) -> Progress {
        let problem: String = problem.chars().take(PROBLEM_CHARS_MAX).collect();
        Progress { last_error: Some((now, problem.clone())), problem: Some(problem), ..self }
    }

    /// Before the next window.
    pub fn done(self, timing: &Timing, counts: Counts, now: UnixMillis) -> Progress {
        Progress {
            windows: self.windows + 1,
            expired_windows: self.expired_windows,
            rows: self.rows + counts.rows,
            unfit_rows: self.unfit_rows + counts.unfit_rows,
            missed: self.missed + counts.missed,
            done_at: Some(now),
            expired_at: self.expired_at,
            last_error: self.last_error,
            starts: self.begun.map(|begun| begun.ends).filter(|_| timing.tiles()),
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

    #[test]
    fn windows_that_have_lost_records_are_counted_and_not_computed() {
        assert_eq!(begun().without_expired(&MINUTES, UnixMillis(60_000), UnixMillis(160_000)), begun());
        let passed = begun().without_expired(&MINUTES, UnixMillis(120_001), UnixMillis(220_001));
        assert_eq!((passed.end, passed.expired_windows, passed.begun), (UnixMillis(240_000), 2, None));
    }
}
