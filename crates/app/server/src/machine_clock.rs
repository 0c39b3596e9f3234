//! The clocks of the machine on which a node runs.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use thalweg_types::{Clock, SystemClock, UnixMillis};

/// The wall clock of the machine, with the time for which the machine was suspended.
#[derive(Clone, Copy, Debug, Default)]
pub struct MachineClock;

impl Clock for MachineClock {
    fn now(&self) -> UnixMillis {
        SystemClock.now()
    }

    /// `CLOCK_BOOTTIME` counts suspension, and `CLOCK_MONOTONIC` does not.
    fn suspended(&self) -> Duration {
        let since_boot = |clock| Duration::try_from(clock_gettime(clock)).unwrap_or_default();
        // In this order the difference is never negative.
        let running = since_boot(ClockId::Monotonic);
        since_boot(ClockId::Boottime).saturating_sub(running)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_that_runs_is_not_suspended_meanwhile() {
        let (before, since) = (MachineClock.suspended(), std::time::Instant::now());
        while since.elapsed() < Duration::from_millis(5) {
            std::hint::spin_loop();
        }
        // The two clocks are read one after the other, and a busy machine may pause between them.
        let more = MachineClock.suspended().saturating_sub(before);
        assert!(more <= since.elapsed(), "{more:?} of {:?}", since.elapsed());
    }
}
