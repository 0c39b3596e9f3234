//! How long a peer may take to answer a ping before it counts as down.
//!
//! Holds:
//! * A peer that has answered slowly of late is allowed a multiple of that time. So a slow machine is not
//!   taken for a dead one again and again.
//! * A peer that is new or was silent is allowed the maximum until it has answered a ping that was sent
//!   after the silence. So a network that is always slow causes one false alarm at most.
//! * A silence longer than the maximum means that the peer was halted, not slow. It does not extend what
//!   the peer is allowed.

use std::time::Duration;

use tokio::time::Instant;

use crate::options::Timing;

/// A peer is allowed this many times its slowest recent answer.
const SLOWEST_FACTOR: u32 = 4;
/// The slowest answer counts for at least one period of this length, and two at most.
const PERIOD: Duration = Duration::from_secs(300);

/// How quickly one peer has answered of late.
pub(super) struct PingTimeout {
    shortest: Duration,
    longest: Duration,
    slowest: Duration,
    slowest_before: Duration,
    period_began: Instant,
    /// When the first ping without an answer was sent.
    silent_since: Option<Instant>,
    /// Whether no ping that was sent after the last silence has been answered yet.
    is_unproven: bool,
}

impl PingTimeout {
    pub(super) fn new(timing: &Timing, now: Instant) -> PingTimeout {
        PingTimeout {
            shortest: timing.ping_timeout_min.min(timing.ping_timeout),
            longest: timing.ping_timeout,
            slowest: Duration::ZERO,
            slowest_before: Duration::ZERO,
            period_began: now,
            silent_since: None,
            is_unproven: true,
        }
    }

    /// How long the next ping may stay unanswered.
    pub(super) fn current(&self) -> Duration {
        let recent = self.slowest.max(self.slowest_before) * SLOWEST_FACTOR;
        if self.is_unproven { self.longest } else { recent.clamp(self.shortest, self.longest) }
    }

    /// The ping that was sent at `asked` was answered.
    pub(super) fn on_answer(&mut self, asked: Instant, now: Instant) {
        if now >= self.period_began + PERIOD {
            self.slowest_before = std::mem::take(&mut self.slowest);
            self.period_began = now;
        }
        self.is_unproven = self.silent_since.is_some();
        let after = now - self.silent_since.take().unwrap_or(asked);
        if after <= self.longest {
            self.slowest = self.slowest.max(after);
        }
    }

    /// The ping that was sent at `asked` was not answered in the time that was allowed.
    pub(super) fn on_expiry(&mut self, asked: Instant) {
        self.silent_since.get_or_insert(asked);
        self.is_unproven = true;
    }

    /// The connection broke. How long the next answer takes does not show whether the peer is slow.
    pub(super) fn on_disconnect(&mut self) {
        self.silent_since = None;
        self.is_unproven = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEAST: Duration = Duration::from_millis(400);
    const MOST: Duration = Duration::from_millis(1_500);

    /// A simulated peer, and its present time.
    struct Peer {
        ping_timeout: PingTimeout,
        now: Instant,
    }

    impl Peer {
        fn new() -> Peer {
            let (now, timing) =
                (Instant::now(), Timing { ping_timeout_min: LEAST, ping_timeout: MOST, ..Timing::default() });
            Peer { ping_timeout: PingTimeout::new(&timing, now), now }
        }

        /// Pings once, with an answer that takes `ms`. Returns whether the answer came in time.
        fn ping(&mut self, ms: u64) -> bool {
            let (asked, takes, timeout) = (self.now, Duration::from_millis(ms), self.ping_timeout.current());
            self.now += takes.min(timeout);
            if takes <= timeout {
                self.ping_timeout.on_answer(asked, self.now);
            } else {
                self.ping_timeout.on_expiry(asked);
            }
            self.now += Duration::from_millis(200);
            takes <= timeout
        }
    }

    #[test]
    fn a_peer_that_was_slow_gets_more_time_for_a_while() {
        let mut peer = Peer::new();
        assert!(peer.ping(1));
        assert_eq!(peer.ping_timeout.current(), LEAST);
        assert!(peer.ping(150));
        assert_eq!(peer.ping_timeout.current(), Duration::from_millis(600));
        peer.now += PERIOD;
        assert!(peer.ping(1) && peer.ping_timeout.current() > LEAST, "not forgotten yet");
        peer.now += PERIOD;
        assert!(peer.ping(1));
        assert_eq!(peer.ping_timeout.current(), LEAST);
    }

    #[test]
    fn a_network_that_is_always_slow_causes_one_false_alarm_at_most() {
        for ms in [500, 1_200] {
            let mut peer = Peer::new();
            assert!((0..10).all(|_| peer.ping(ms)), "{ms} ms from the start");
            let mut peer = Peer::new();
            assert!(peer.ping(1) && !peer.ping(ms));
            assert!((0..10).all(|_| peer.ping(ms)), "{ms} ms from one moment on");
        }
    }

    #[test]
    fn a_peer_that_was_halted_gets_no_more_time_than_before() {
        let mut peer = Peer::new();
        assert!(peer.ping(1) && !peer.ping(60_000) && !peer.ping(60_000));
        assert!(peer.ping(1) && peer.ping(1));
        assert_eq!(peer.ping_timeout.current(), LEAST);
    }
}
