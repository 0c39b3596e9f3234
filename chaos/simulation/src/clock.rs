//! Simulated wall clocks, which may differ, drift and jump. They are based on the time of the simulation.

use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_types::{Clock, UnixMillis};

/// Wall clock time at the start of a simulation: 2026-01-01.
const EPOCH_MS: u64 = 1_767_225_600_000;

/// The time of the simulation. The director sets it before every step.
#[derive(Clone, Debug, Default)]
pub struct SimTime(Arc<Mutex<Told>>);

#[derive(Debug, Default)]
struct Told {
    now_ms: u64,
    /// Additional time that has passed while all nodes were off.
    slept_ms: u64,
    /// Milliseconds by which all clocks are ahead.
    leapt_ms: u64,
    /// When time last passed while all nodes were off, or all clocks were last ahead.
    moved_at: Option<u64>,
    /// When time first passed while all nodes were off.
    slept_first_at: Option<u64>,
    /// The latest time that any clock without an error of its own has shown.
    shown_max_ms: u64,
    /// The most that any single clock was ahead, and behind, when it was read.
    ahead_max_ms: i64,
    behind_max_ms: i64,
}

impl Told {
    fn shown_ms(&self) -> u64 {
        EPOCH_MS + self.now_ms + self.slept_ms + self.leapt_ms
    }
}

impl SimTime {
    /// Milliseconds since the start of the simulation.
    pub fn now_ms(&self) -> u64 {
        self.0.lock().now_ms
    }

    /// Sets the time of the simulation.
    pub fn set_ms(&self, now: u64) {
        let mut told = self.0.lock();
        told.now_ms = now;
        if told.leapt_ms > 0 {
            told.moved_at = Some(now);
        }
        told.shown_max_ms = told.shown_max_ms.max(told.shown_ms());
    }

    /// Lets time pass while all nodes are off. Only wall clocks show it.
    pub fn sleep_ms(&self, ms: u64) {
        let mut told = self.0.lock();
        told.slept_ms += ms;
        let now = told.now_ms;
        told.moved_at = Some(now);
        told.slept_first_at.get_or_insert(now);
    }

    /// When time first passed while all nodes were off, in milliseconds since the start.
    pub fn slept_first_at(&self) -> Option<u64> {
        self.0.lock().slept_first_at
    }

    /// Puts all clocks ahead by `by` milliseconds; 0 ends it.
    pub fn leap_ms(&self, by: u64) {
        let mut told = self.0.lock();
        told.leapt_ms = by;
        if by > 0 {
            told.moved_at = Some(told.now_ms);
        }
    }

    /// Whether wall clocks ever showed more time than the simulation has taken.
    pub fn was_moved(&self) -> bool {
        self.moved_at_ms().is_some()
    }

    /// When they last did so. A record that was sent later cannot expire.
    pub fn moved_at_ms(&self) -> Option<u64> {
        self.0.lock().moved_at
    }

    /// Whether all clocks have been far ahead and are back, so that logs may contain times in the future.
    pub fn has_leapt(&self) -> bool {
        self.shown_max() > self.calendar()
    }

    /// The largest possible error of a duration that was measured with any two readings of the machines' clocks.
    pub fn error_spread_ms(&self) -> u64 {
        let told = self.0.lock();
        (told.ahead_max_ms + told.behind_max_ms).unsigned_abs()
    }

    /// The correct wall clock time.
    pub fn calendar(&self) -> UnixMillis {
        let told = self.0.lock();
        UnixMillis(EPOCH_MS + told.now_ms + told.slept_ms)
    }

    /// The latest time that most clocks have agreed on. The time in a log does not go back when the clocks do.
    pub fn shown_max(&self) -> UnixMillis {
        UnixMillis(self.0.lock().shown_max_ms)
    }
}

/// The wall clock of one machine. A crash does not change its error.
#[derive(Clone, Debug)]
pub struct SimClock {
    time: SimTime,
    error: Arc<Mutex<Error>>,
}

/// The error of a clock.
#[derive(Clone, Copy, Debug, Default)]
struct Error {
    /// Milliseconds by which the clock was ahead at `since`.
    ahead_ms: i64,
    since: u64,
    /// Speed error in millionths; positive if the clock is too fast.
    drift_ppm: i64,
}

impl Error {
    fn at(&self, now: u64) -> i64 {
        self.ahead_ms + (now.saturating_sub(self.since)) as i64 * self.drift_ppm / 1_000_000
    }
}

impl SimClock {
    /// A correct clock.
    pub fn new(time: SimTime) -> SimClock {
        SimClock { time, error: Arc::default() }
    }

    /// Moves the clock by `by` milliseconds.
    pub fn jump_ms(&self, by: i64) {
        self.error.lock().ahead_ms += by;
    }

    /// Makes the clock too fast or too slow from now on.
    pub fn drift_ppm(&self, ppm: i64) {
        let now = self.time.now_ms();
        let mut error = self.error.lock();
        *error = Error { ahead_ms: error.at(now), since: now, drift_ppm: ppm };
    }

    /// Corrects the clock.
    pub fn set_right(&self) {
        *self.error.lock() = Error::default();
    }
}

impl Clock for SimClock {
    fn now(&self) -> UnixMillis {
        let now = self.time.now_ms();
        let error_ms = self.error.lock().at(now);
        let mut told = self.time.0.lock();
        told.ahead_max_ms = told.ahead_max_ms.max(error_ms);
        told.behind_max_ms = told.behind_max_ms.max(-error_ms);
        UnixMillis(told.shown_ms().saturating_add_signed(error_ms))
    }
}
