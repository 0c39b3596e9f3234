//! How fast a round writes to the record store while the write-ahead log needs the same disk.
//!
//! A round writes its entries in slices and pauses after each, so that the log's syncs do not queue behind all of them.
//!
//! Holds:
//! - A round pauses only as far as it will end long before the writer has to wait for the mover. So the log absorbs a
//!   burst at the speed of the disk, and the store gets it afterwards.
//! - A pause lasts at most [`PAUSES_MAX`] times as long as its slice took, and at most [`PAUSE_MAX`], so every round
//!   ends.

use std::time::{Duration, Instant};

const MIB: u64 = 1024 * 1024;
/// How long the disk may be busy with a slice, while a sync has to wait.
const SLICE_SECONDS: f64 = 0.02;
/// Each slice becomes a file. So it has this many bytes at least, ...
const SLICE_BYTES_MIN: u64 = 2 * MIB;
/// ... and this fraction of the store, so that the number of files grows only slowly. The record store also writes
/// whenever its buffer is full.
const SLICES_MAX: u64 = 1 << 13;
/// The longest pause, in units of the time that the slice before it took.
const PAUSES_MAX: f64 = 6.0;
/// The longest pause. Without it, one write that hangs would stop the mover for much longer.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// The most bytes that may be appended during a round, as a share of those that may wait. The next round begins with
/// them, and must end in time although as many are appended again.
const APPENDED_SHARE_MAX: f64 = 0.4;
/// From this fullness on there are no pauses.
const FULLNESS_MAX: f64 = 0.9;
/// The log's speed is measured over this time at least.
const WINDOW: Duration = Duration::from_millis(100);
/// How much of an earlier speed still counts in the next window. Writes come in waves.
const REMEMBERED: f64 = 0.8;

/// The speed at which the write-ahead log grows.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogSpeed {
    last: Option<(Instant, u64)>,
    bytes_per_second: f64,
}

impl LogSpeed {
    /// Bytes a second, if `bytes` were appended in all until `now`.
    pub(crate) fn at(&mut self, now: Instant, bytes: u64) -> f64 {
        let Some((then, before)) = self.last else {
            self.last = Some((now, bytes));
            return 0.0;
        };
        let elapsed = now.saturating_duration_since(then);
        if elapsed >= WINDOW {
            let latest = bytes.saturating_sub(before) as f64 / elapsed.as_secs_f64();
            self.bytes_per_second = latest.max(self.bytes_per_second * REMEMBERED);
            self.last = Some((now, bytes));
        }
        self.bytes_per_second
    }
}

/// A round that is under way, and the log that grows meanwhile.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    /// What the round has still to write.
    pub(crate) left_bytes: u64,
    /// How fast the record store wrote the last slice; 0 if that is not known.
    pub(crate) store_bytes_per_second: u64,
    pub(crate) log_bytes_per_second: f64,
    /// How much waited for the mover when the round began: 1 is as much as may wait.
    pub(crate) fullness_before: f64,
    /// How much waits now.
    pub(crate) fullness: f64,
    /// The most bytes that may wait. The writer waits for the mover then.
    pub(crate) waiting_bytes_max: u64,
}

impl Progress {
    /// The time that the round can lose, in units of the time that it takes without pauses.
    fn slack(self) -> f64 {
        let needed = match self.store_bytes_per_second {
            // Not known before the first slice.
            0 => 0.0,
            speed => self.left_bytes as f64 / speed as f64,
        };
        let room = (self.fullness_before + APPENDED_SHARE_MAX).min(FULLNESS_MAX) - self.fullness;
        let available = room * self.waiting_bytes_max as f64 / self.log_bytes_per_second.max(1.0);
        (available / needed.max(1e-3) - 1.0).clamp(0.0, PAUSES_MAX)
    }
}

/// Bytes after which a round has the record store write. `bytes_per_second` is how fast it wrote the last slice; 0 if
/// that is not known.
pub(crate) fn slice_bytes(bytes_per_second: u64, store_bytes: u64) -> u64 {
    ((bytes_per_second as f64 * SLICE_SECONDS) as u64).max(SLICE_BYTES_MIN).max(file_bytes_min(store_bytes))
}

/// The size that new files should have in a store of `store_bytes`.
pub(crate) fn file_bytes_min(store_bytes: u64) -> u64 {
    store_bytes / SLICES_MAX
}

/// Whether a round can lose time.
pub(crate) fn may_pause(progress: Progress) -> bool {
    progress.slack() > 0.0
}

/// How long a round pauses after a slice that took the store `took` to write. If nothing is appended, nothing profits
/// from a pause.
pub(crate) fn pause(progress: Progress, took: Duration) -> Duration {
    if progress.log_bytes_per_second < 1.0 {
        return Duration::ZERO;
    }
    took.min(PAUSE_MAX).mul_f64(progress.slack()).min(PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Options;

    /// A round that needs a second without pauses, and must end in `seconds`.
    fn due_in(seconds: f64) -> Progress {
        Progress {
            left_bytes: 50_000_000,
            store_bytes_per_second: 50_000_000,
            log_bytes_per_second: 10e6,
            fullness_before: 0.0,
            fullness: 0.0,
            waiting_bytes_max: (seconds * 10e6 / APPENDED_SHARE_MAX) as u64,
        }
    }

    #[test]
    fn the_sooner_a_round_must_end_the_shorter_its_pauses() {
        let pause = |seconds| pause(due_in(seconds), Duration::from_millis(20)).as_millis();
        assert_eq!([1000.0, 7.0, 4.0, 2.0, 1.0, 0.0].map(pause), [120, 120, 60, 20, 0, 0]);
        assert!(may_pause(due_in(1.1)) && !may_pause(due_in(0.9)));
    }

    #[test]
    fn nothing_pauses_for_a_log_to_which_nothing_is_appended() {
        let idle = Progress { log_bytes_per_second: 0.0, ..due_in(1000.0) };
        assert_eq!(pause(idle, Duration::from_millis(20)), Duration::ZERO);
    }

    /// Otherwise the speed would never be measured.
    #[test]
    fn a_round_of_unknown_speed_begins_with_a_slice() {
        let unknown = Progress { store_bytes_per_second: 0, left_bytes: 1 << 40, ..due_in(1.0) };
        assert!(may_pause(unknown) && !may_pause(Progress { fullness: 1.0, ..unknown }));
    }

    #[test]
    fn a_write_that_hangs_makes_no_long_pause() {
        assert_eq!(pause(due_in(1000.0), Duration::from_secs(30)), PAUSE_MAX);
    }

    #[test]
    fn a_slice_takes_a_fiftieth_of_a_second_unless_the_store_would_consist_of_too_many() {
        assert_eq!([0, 1_000_000, 500_000_000].map(|speed| slice_bytes(speed, 0)), [2 * MIB, 2 * MIB, 10_000_000]);
        assert_eq!([34, 36, 39].map(|bits| slice_bytes(0, 1 << bits)), [2 * MIB, 8 * MIB, 64 * MIB]);
    }

    #[test]
    fn a_wave_of_writes_is_remembered_for_a_while() {
        let (mut speed, start) = (LogSpeed::default(), Instant::now());
        let mut at = |millis, bytes| speed.at(start + Duration::from_millis(millis), bytes).round();
        assert_eq!([at(0, 5000), at(100, 15_000), at(150, 90_000)], [0.0, 100_000.0, 100_000.0]);
        assert_eq!([at(200, 15_000), at(1200, 15_000)], [80_000.0, 64_000.0]);
    }

    /// The most bytes that wait in a log that gets `ingest` bytes a second, on a disk that writes `disk`.
    fn most_waiting(options: &Options, ingest: f64, disk: f64) -> f64 {
        let (mut waiting, mut most) = (0.0, 0.0_f64);
        for _round in 0..20 {
            let mut left = f64::max(waiting, options.move_bytes as f64);
            waiting = left;
            let moved = left;
            while left > 0.0 {
                let limit = options.movable_bytes_max();
                let now = Progress {
                    left_bytes: left as u64,
                    store_bytes_per_second: (disk - ingest) as u64,
                    log_bytes_per_second: ingest,
                    fullness_before: moved / limit as f64,
                    fullness: waiting / limit as f64,
                    waiting_bytes_max: limit,
                };
                let is_slice = may_pause(now);
                let bytes = if is_slice { left.min(slice_bytes(disk as u64, 0) as f64) } else { left };
                let took = Duration::from_secs_f64(bytes / (disk - ingest));
                let pause = if is_slice && bytes < left { pause(now, took) } else { Duration::ZERO };
                waiting += ingest * (took + pause).as_secs_f64();
                left -= bytes;
                most = most.max(waiting);
            }
            waiting -= moved;
        }
        most
    }

    proptest! {
        #[test]
        fn nothing_pauses_when_the_log_is_nearly_full(
            left_bytes: u64, waiting_bytes_max: u64, log_bytes_per_second in 0.0..1e12, fullness_before in 0.0..2.0, more in 0.0..1.0
        ) {
            let fullness = FULLNESS_MAX + more;
            let full = Progress { left_bytes, log_bytes_per_second, fullness_before, fullness, waiting_bytes_max, ..due_in(1.0) };
            prop_assert_eq!(pause(full, Duration::from_secs(1)), Duration::ZERO);
        }

        /// Each byte is written twice, so a disk takes at most half as many as it writes.
        #[test]
        fn what_a_disk_can_take_never_waits_for_the_mover(
            move_mib in 0..20_000_u64, hot_tail_mib in 0..20_000_u64, disk in 1e6..1e10_f64, share in 0.0..0.5_f64
        ) {
            let set = Options { move_bytes: move_mib << 20, hot_tail_bytes: hot_tail_mib << 20, ..Options::new("") };
            let options = set.consistent();
            let most = most_waiting(&options, disk * share, disk);
            prop_assert!(most < options.movable_bytes_max() as f64, "{} of {}", most, options.movable_bytes_max());
        }
    }
}
