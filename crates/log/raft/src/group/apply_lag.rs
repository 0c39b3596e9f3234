//! How far a replica is behind the commit index that its leader has reported.
//!
//! A commit index covers everything that was acknowledged only if it is of the leader's own term. Before
//! that, a new leader does not know what its predecessors have committed. What a replica knows is the
//! leader's latest report, which is old if the message was held up.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::adapter::codec::{LogId, term_of};
use crate::timing::CAUGHT_UP_ENTRIES;

/// What one replica knows of its progress since it was opened.
pub(crate) struct ApplyLag {
    opened: Instant,
    /// The newest commit of a leader's own term that was reported.
    committed: Mutex<Option<LogId>>,
    has_caught_up: AtomicBool,
    timed: Mutex<TimedCommit>,
}

/// A reported commit whose delay is being measured. The next one is chosen when this one is applied.
struct TimedCommit {
    index: u64,
    reported: Instant,
    /// The last delay that was seen for this commit, and for the previous one.
    delay: Duration,
    previous_delay: Duration,
}

impl ApplyLag {
    pub(crate) fn new() -> ApplyLag {
        let opened = Instant::now();
        let timed = TimedCommit { index: 0, reported: opened, delay: Duration::ZERO, previous_delay: Duration::ZERO };
        ApplyLag {
            opened,
            committed: Mutex::new(None),
            has_caught_up: AtomicBool::new(false),
            timed: Mutex::new(timed),
        }
    }

    /// Measures how long reported commits wait until they are applied. Zero if none is waiting.
    pub(crate) fn measure_delay(&self, applied: u64) -> Duration {
        let index = self.committed.lock().map_or(0, |id| id.index);
        let mut timed = self.timed.lock();
        if applied >= timed.index {
            let previous_delay = if applied < index { timed.delay } else { Duration::ZERO };
            *timed = TimedCommit { index, reported: Instant::now(), delay: Duration::ZERO, previous_delay };
        } else {
            timed.delay = timed.reported.elapsed();
        }
        timed.delay.max(timed.previous_delay)
    }

    /// Notes what the leader of `term` reports as committed.
    pub(crate) fn note_committed(&self, term: u64, committed: Option<LogId>) {
        let mut known = self.committed.lock();
        if committed.is_some_and(|id| term_of(&id) == term) && committed > *known {
            *known = committed;
        }
    }

    /// Committed entries that are not applied yet; `None` if no leader of `term` has reported any.
    pub(crate) fn entries(&self, term: u64, applied: u64) -> Option<u64> {
        let committed = (*self.committed.lock()).filter(|id| term_of(id) == term)?;
        Some(committed.index.saturating_sub(applied))
    }

    /// Notes whether the replica is close to its leader.
    pub(crate) fn note_applied(&self, term: u64, applied: u64) {
        if !self.has_caught_up.load(Ordering::Relaxed)
            && self.entries(term, applied).is_some_and(|lag| lag <= CAUGHT_UP_ENTRIES)
        {
            self.has_caught_up.store(true, Ordering::Relaxed);
        }
    }

    /// Whether the replica has yet to catch up: it knows that its leader is ahead, or a leader may still
    /// send its first message, within `first_contact_timeout` of the opening. Without a leader there is nothing to
    /// catch up with.
    pub(crate) fn is_catching_up(&self, term: u64, applied: u64, first_contact_timeout: Duration) -> bool {
        self.note_applied(term, applied);
        let is_behind = || {
            self.entries(term, applied)
                .map_or(self.opened.elapsed() < first_contact_timeout, |lag| lag > CAUGHT_UP_ENTRIES)
        };
        !self.has_caught_up.load(Ordering::Relaxed) && is_behind()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adapter::codec::log_id;

    const NOW: Duration = Duration::ZERO;

    #[test]
    fn only_a_commit_of_the_leaders_own_term_shows_how_far_behind_a_replica_is() {
        let apply_lag = ApplyLag::new();
        apply_lag.note_committed(5, Some(log_id(4, 900)));
        assert_eq!(apply_lag.entries(5, 10), None);
        apply_lag.note_committed(5, Some(log_id(5, 1_000)));
        assert_eq!(apply_lag.entries(5, 10), Some(990));
        apply_lag.note_committed(5, Some(log_id(5, 950)));
        assert_eq!(apply_lag.entries(5, 1_000), Some(0), "an older report changes nothing");
        assert_eq!(apply_lag.entries(6, 1_000), None, "the next leader has reported nothing yet");
    }

    #[test]
    fn a_replica_that_was_close_once_has_caught_up_for_good() {
        let apply_lag = ApplyLag::new();
        apply_lag.note_committed(5, Some(log_id(5, 1_000)));
        assert!(apply_lag.is_catching_up(5, 10, NOW));
        assert!(!apply_lag.is_catching_up(5, 990, NOW));
        apply_lag.note_committed(5, Some(log_id(5, 5_000)));
        assert!(!apply_lag.is_catching_up(5, 1_000, NOW), "load does not change that");
    }

    #[tokio::test(start_paused = true)]
    async fn a_replica_that_advances_but_stays_behind_keeps_its_delay() {
        let second = Duration::from_secs(1);
        let apply_lag = ApplyLag::new();
        apply_lag.note_committed(5, Some(log_id(5, 100)));
        assert_eq!(apply_lag.measure_delay(90), Duration::ZERO);
        tokio::time::advance(second).await;
        apply_lag.note_committed(5, Some(log_id(5, 200)));
        assert_eq!([99, 150, 200].map(|applied| apply_lag.measure_delay(applied)), [second, second, Duration::ZERO]);
        tokio::time::advance(second).await;
        apply_lag.note_committed(5, Some(log_id(5, 201)));
        assert_eq!(apply_lag.measure_delay(200), Duration::ZERO, "idle time is not a delay");
    }

    #[tokio::test(start_paused = true)]
    async fn a_replica_waits_for_a_first_message_of_its_leader_but_not_for_ever() {
        let apply_lag = ApplyLag::new();
        assert!(apply_lag.is_catching_up(5, 10, Duration::from_secs(1)));
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(!apply_lag.is_catching_up(5, 10, Duration::from_secs(1)));
    }
}
