//! A moment on a clock that never jumps and also counts the time for which the machine is suspended.

use std::time::Duration;

use thalweg_types::Clock;
use tokio::time::Instant;

/// The timer of the runtime stands still while the machine is suspended, so the time of the suspension is added.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    monotonic: Instant,
    suspended: Duration,
}

impl Moment {
    pub(super) fn now(clock: &dyn Clock) -> Moment {
        Moment { monotonic: Instant::now(), suspended: clock.suspended() }
    }

    /// The time since this moment, by the same clock.
    pub(super) fn elapsed(self, clock: &dyn Clock) -> Duration {
        self.monotonic.elapsed() + clock.suspended().saturating_sub(self.suspended)
    }
}
