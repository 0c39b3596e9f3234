//! A wall clock that notices when it has jumped ahead. Data expires only by this clock.
//!
//! Holds: if there are other nodes, the clock returns no time until a majority of the cluster agrees on
//! it. From then on it is ahead of the monotonic clock by a fixed bound at most. That clock counts the time for which
//! the machine is suspended.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_types::{Agreement, Clock, UnixMillis};

use super::moment::Moment;

/// A wall clock that is compared with the monotonic clock. The comparison starts at the first time that
/// the clocks of other nodes confirm, or at the own time if this node is alone.
///
/// If the clock jumped ahead, all records would look expired at once. A jump back only keeps records
/// longer.
pub struct SteadyClock {
    clock: Arc<dyn Clock>,
    anchor: Mutex<Option<Anchor>>,
    jump_max: Duration,
}

/// The same moment on both clocks.
#[derive(Clone, Copy)]
struct Anchor {
    wall: UnixMillis,
    monotonic: Moment,
    /// Whether only the node's own clock vouches for the time.
    alone: bool,
}

/// Why the time is not known well enough to delete anything by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeUncertain {
    /// Most other nodes' clocks are unknown, or differ.
    #[error("it is not yet confirmed that the clocks of a majority of nodes agree")]
    NotAgreed,
    /// The wall clock is further ahead of the monotonic clock than it can be.
    #[error("the wall clock jumped ahead; correct it, or restart the node if the clock is right")]
    JumpedAhead,
}

impl SteadyClock {
    /// `clock` may be ahead of the monotonic clock by up to `jump_max`.
    pub fn new(clock: Arc<dyn Clock>, jump_max: Duration) -> SteadyClock {
        SteadyClock { clock, anchor: Mutex::default(), jump_max }
    }

    /// Starts the comparison if the time is known well enough. Call this whenever that may have become
    /// so, because a jump before the start is not noticed.
    pub fn start_comparison(&self) {
        self.anchor(self.clock.agreement(), self.clock.now());
    }

    /// The present time. Call this only once there are replicas: by then it is known whether there are
    /// other nodes.
    pub fn now(&self) -> Result<UnixMillis, TimeUncertain> {
        let agreement = self.clock.agreement();
        let now = self.clock.now();
        let anchor = self.anchor(agreement, now).ok_or(TimeUncertain::NotAgreed)?;
        let passed = anchor.monotonic.elapsed(&self.clock);
        let latest = anchor.wall.0.saturating_add((passed + self.jump_max).as_millis() as u64);
        if now.0 <= latest { Ok(now) } else { Err(TimeUncertain::JumpedAhead) }
    }

    /// A time that has certainly been reached: the wall clock without its jumps ahead. Until the nodes agree on the time,
    /// it is the start of the epoch.
    pub fn lower_bound(&self) -> UnixMillis {
        let now = self.clock.now();
        let Some(anchor) = self.anchor(self.clock.agreement(), now) else { return UnixMillis(0) };
        let passed = anchor.monotonic.elapsed(&self.clock);
        now.min(UnixMillis(anchor.wall.0.saturating_add(passed.as_millis() as u64)))
    }

    /// The start of the comparison. A start at the node's own time is valid only while the node is alone;
    /// one at an agreed time stays.
    fn anchor(&self, agreement: Agreement, now: UnixMillis) -> Option<Anchor> {
        let mut anchor = self.anchor.lock();
        let here = |alone| Anchor { wall: now, monotonic: Moment::now(&self.clock), alone };
        match (*anchor, agreement) {
            (None | Some(Anchor { alone: true, .. }), Agreement::Pending) => return None,
            (None | Some(Anchor { alone: true, .. }), Agreement::Reached) => *anchor = Some(here(false)),
            (None, Agreement::Alone) => *anchor = Some(here(true)),
            (Some(_), _) => {}
        }
        *anchor
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::ManualClock;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_jumps_ahead_is_not_used_until_it_is_back() {
        let wall = ManualClock::at(UnixMillis(1_000_000));
        let steady = SteadyClock::new(Arc::new(wall.clone()), Duration::from_secs(3_600));
        steady.start_comparison();
        wall.advance_ms(10 * 365 * 86_400_000);
        assert_eq!(steady.now(), Err(TimeUncertain::JumpedAhead));
        wall.set(UnixMillis(900_000));
        assert_eq!(steady.now(), Ok(UnixMillis(900_000)));
        tokio::time::advance(Duration::from_secs(7_200)).await;
        wall.set(UnixMillis(1_000_000 + 7_200_000 + 3_600_000));
        assert!(steady.now().is_ok());
    }

    /// A clock of a machine that has been suspended for as long as the test says.
    struct SuspendedClock(ManualClock, Arc<Mutex<Duration>>);

    impl Clock for SuspendedClock {
        fn now(&self) -> UnixMillis {
            self.0.now()
        }

        fn suspended(&self) -> Duration {
            *self.1.lock()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn records_expire_on_a_machine_that_was_suspended() {
        let (wall, suspended) = (ManualClock::at(NOW), Arc::new(Mutex::new(Duration::from_secs(60))));
        let clock = SuspendedClock(wall.clone(), suspended.clone());
        let steady = SteadyClock::new(Arc::new(clock), Duration::from_millis(HOUR_MS));
        assert_eq!(steady.now(), Ok(NOW));
        wall.advance_ms(48 * HOUR_MS);
        assert_eq!(steady.now(), Err(TimeUncertain::JumpedAhead));
        *suspended.lock() += Duration::from_millis(48 * HOUR_MS);
        assert_eq!(steady.now(), Ok(UnixMillis(NOW.0 + 48 * HOUR_MS)));
    }

    /// A clock whose agreement with others the test sets.
    #[derive(Clone)]
    struct PeerClock(ManualClock, Arc<Mutex<Agreement>>);

    impl Clock for PeerClock {
        fn now(&self) -> UnixMillis {
            self.0.now()
        }

        fn agreement(&self) -> Agreement {
            *self.1.lock()
        }
    }

    const HOUR_MS: u64 = 3_600_000;
    const NOW: UnixMillis = UnixMillis(500_000 * HOUR_MS);

    fn clock_with_peers(own: UnixMillis, agreement: Agreement) -> (PeerClock, SteadyClock) {
        let clock = PeerClock(ManualClock::at(own), Arc::new(Mutex::new(agreement)));
        (clock.clone(), SteadyClock::new(Arc::new(clock), Duration::from_millis(HOUR_MS)))
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_trimmed_before_the_clocks_of_the_cluster_agree() {
        let (clock, steady) = clock_with_peers(UnixMillis(NOW.0 + 87_600 * HOUR_MS), Agreement::Pending);
        assert_eq!(steady.now(), Err(TimeUncertain::NotAgreed));
        clock.0.set(NOW);
        *clock.1.lock() = Agreement::Reached;
        assert_eq!(steady.now(), Ok(NOW));
        clock.0.advance_ms(2 * HOUR_MS);
        assert_eq!(steady.now(), Err(TimeUncertain::JumpedAhead), "it is compared with the agreed time");
    }

    #[tokio::test(start_paused = true)]
    async fn the_lower_bound_ignores_a_wrong_start_and_jumps_ahead() {
        let (clock, steady) = clock_with_peers(UnixMillis(NOW.0 + 48 * HOUR_MS), Agreement::Pending);
        assert_eq!(steady.lower_bound(), UnixMillis(0));
        clock.0.set(NOW);
        *clock.1.lock() = Agreement::Reached;
        assert_eq!(steady.lower_bound(), NOW);
        tokio::time::advance(Duration::from_secs(1)).await;
        clock.0.advance_ms(HOUR_MS / 2);
        assert_eq!(steady.lower_bound(), UnixMillis(NOW.0 + 1_000));
        clock.0.set(NOW.minus_ms(HOUR_MS));
        assert_eq!(steady.lower_bound(), NOW.minus_ms(HOUR_MS));
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_starts_days_behind_expires_by_the_agreed_time() {
        let (clock, steady) = clock_with_peers(NOW.minus_ms(48 * HOUR_MS), Agreement::Pending);
        assert_eq!(steady.now(), Err(TimeUncertain::NotAgreed));
        clock.0.set(NOW);
        *clock.1.lock() = Agreement::Reached;
        assert_eq!(steady.now(), Ok(NOW));
        *clock.1.lock() = Agreement::Pending;
        assert_eq!(steady.now(), Ok(NOW), "agreement once reached lasts, within its bound");
    }

    #[tokio::test(start_paused = true)]
    async fn a_single_node_uses_its_own_clock_until_there_are_others() {
        let (clock, steady) = clock_with_peers(NOW.minus_ms(48 * HOUR_MS), Agreement::Alone);
        assert_eq!(steady.now(), Ok(NOW.minus_ms(48 * HOUR_MS)));
        *clock.1.lock() = Agreement::Pending;
        assert_eq!(steady.now(), Err(TimeUncertain::NotAgreed));
        clock.0.set(NOW);
        *clock.1.lock() = Agreement::Reached;
        assert_eq!(steady.now(), Ok(NOW));
    }
}
