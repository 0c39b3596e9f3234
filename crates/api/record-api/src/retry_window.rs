//! How far back a retry looks for the shards that an earlier attempt may have reached. Pure.
//!
//! Holds: a jump of the wall clock while the node runs never shortens the window. A window that is too long costs requests
//! to closed shards, whereas one that is too short stores records twice.

use thalweg_types::UnixMillis;
use tokio::time::Instant;

/// How long ago an earlier attempt of a request may have been sent.
const RETRIES_WITHIN_MS: u64 = 15 * 60 * 1_000;

/// The wall clock and the monotonic clock when the node started.
pub(crate) struct RetryWindow {
    wall: UnixMillis,
    monotonic: Instant,
}

impl RetryWindow {
    pub(crate) fn new(wall: UnixMillis, monotonic: Instant) -> RetryWindow {
        RetryWindow { wall, monotonic }
    }

    /// The earliest time of an earlier attempt, given the present time of both clocks.
    pub(crate) fn start(&self, wall: UnixMillis, monotonic: Instant) -> UnixMillis {
        let without_jumps = self.wall.0 + monotonic.duration_since(self.monotonic).as_millis() as u64;
        UnixMillis(wall.0.min(without_jumps).saturating_sub(RETRIES_WITHIN_MS))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_jump_of_the_wall_clock_does_not_shorten_the_window() {
        let minute = |minutes: u64| UnixMillis(minutes * 60_000);
        let started = Instant::now();
        let window = RetryWindow::new(minute(100), started);
        let an_hour_later = started + Duration::from_secs(3_600);
        let starts = [160, 9_000, 50].map(|wall| window.start(minute(wall), an_hour_later));
        assert_eq!(starts, [145, 145, 35].map(minute));
    }
}
