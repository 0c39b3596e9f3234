//! Slows down callers whose signatures fail, so that guessing a secret takes long.
//!
//! Only the refusal is delayed, never a request with a valid signature. So no caller can lock out another one that has
//! the right secret, also not behind the same address. Holds: the memory for callers is bounded, and so is the number of
//! refusals that wait.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_types::Backoff;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// Most callers that are remembered.
const CALLERS_MAX: usize = 4_096;
/// Failures that are refused at once: a new key may not have reached this node yet.
const FREE_FAILURES: u32 = 10;
const FIRST_DELAY: Duration = Duration::from_millis(50);
const DELAY_MAX: Duration = Duration::from_secs(2);
/// A caller is forgotten after this time without a failure.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);
/// Most refusals that wait at the same time. Beyond it they are sent at once, so that they do not take connections
/// from others.
const WAITING_MAX: usize = 1_024;

/// The number of recent failures and the time of the last one, by source address and the hash of the access key.
type Callers = HashMap<(Option<IpAddr>, u64), (u32, Instant)>;

/// The recent failures of each source address and access key.
pub(crate) struct FailedSignatures {
    callers: Mutex<Callers>,
    waiting: Semaphore,
}

impl Default for FailedSignatures {
    fn default() -> FailedSignatures {
        FailedSignatures { callers: Mutex::default(), waiting: Semaphore::new(WAITING_MAX) }
    }
}

impl FailedSignatures {
    /// Counts a failure, and returns when it may be answered.
    pub(crate) async fn slow_down(&self, source: Option<IpAddr>, key: &str) {
        let delay = self.count(source, key, Instant::now());
        if delay > Duration::ZERO
            && let Ok(_waiting) = self.waiting.try_acquire()
        {
            tokio::time::sleep(delay).await;
        }
    }

    fn count(&self, source: Option<IpAddr>, key: &str, now: Instant) -> Duration {
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        let caller = (source, hasher.finish());
        let mut callers = self.callers.lock();
        if callers.len() >= CALLERS_MAX && !callers.contains_key(&caller) {
            callers.retain(|_, (_, last)| now.duration_since(*last) < FORGOTTEN_AFTER);
            if callers.len() >= CALLERS_MAX {
                // Too many callers fail at once for a count of each.
                return delay_after(u32::MAX);
            }
        }
        let (failures, last) = callers.entry(caller).or_insert((0, now));
        *failures = if now.duration_since(*last) < FORGOTTEN_AFTER { failures.saturating_add(1) } else { 1 };
        *last = now;
        delay_after(*failures)
    }
}

fn delay_after(failures: u32) -> Duration {
    match failures.checked_sub(FREE_FAILURES + 1) {
        None => Duration::ZERO,
        Some(more) => Backoff::new(FIRST_DELAY, DELAY_MAX).pause(more),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_caller_that_goes_on_failing_waits_longer_and_others_do_not() {
        let failed = FailedSignatures::default();
        let (attacker, other) = (Some("192.0.2.1".parse().unwrap()), Some("192.0.2.2".parse().unwrap()));
        let delays: Vec<Duration> = (0..20).map(|_| failed.count(attacker, "key", Instant::now())).collect();
        assert!(delays[..10].iter().all(Duration::is_zero) && delays.is_sorted());
        assert_eq!((delays[10], delays[19]), (FIRST_DELAY, DELAY_MAX));
        assert_eq!(failed.count(other, "key", Instant::now()), Duration::ZERO);
        assert_eq!(failed.count(attacker, "other", Instant::now()), Duration::ZERO);
        tokio::time::advance(FORGOTTEN_AFTER).await;
        assert_eq!(failed.count(attacker, "key", Instant::now()), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn invented_keys_take_no_more_memory_than_the_bound() {
        let failed = FailedSignatures::default();
        for key in 0..3 * CALLERS_MAX {
            failed.count(None, &key.to_string(), Instant::now());
        }
        assert_eq!(failed.callers.lock().len(), CALLERS_MAX);
        assert_eq!(failed.count(None, "one more", Instant::now()), DELAY_MAX);
    }
}
