//! The number of records per batch: it shrinks after a timeout, and stays small until calls are quick again.
//!
//! Holds: the limit is at least 1 and at most the configured batch size. One call at most doubles it.

use std::time::Duration;

use crate::Answer;

/// The handler often finishes a batch that has timed out, so each timeout causes duplicates. Halving would need twice as
/// many timeouts to find a size that fits.
const SHRINK_DIVISOR: usize = 4;
/// A call is quick if it takes at most a third of the timeout, so that twice as many records still leave a margin.
const QUICK_DIVISOR: u32 = 3;
/// A proxy that reports a timeout sooner than this has not waited for the handler.
const PROXY_TIMEOUT_MIN: Duration = Duration::from_millis(500);
/// A limit that has not changed for this long grows after a slow call too. Some handlers are slow with any batch size.
const RETEST_AFTER: Duration = Duration::from_secs(3_600);

#[derive(Debug)]
pub(crate) struct BatchLimit {
    configured: usize,
    records: usize,
    /// The duration of the last call that timed out. It is measured, because functions and proxies have their own timeouts.
    timeout: Duration,
    changed_at: Duration,
}

impl BatchLimit {
    pub(crate) fn new(configured: usize) -> BatchLimit {
        BatchLimit { configured, records: configured, timeout: Duration::MAX, changed_at: Duration::ZERO }
    }

    /// Notes that a call with `count` records has ended after `took`, and returns the new limit.
    pub(crate) fn after_call(&mut self, count: usize, answer: &Answer, took: Duration, now: Duration) -> usize {
        let may_grow = took <= self.timeout / QUICK_DIVISOR || now.saturating_sub(self.changed_at) >= RETEST_AFTER;
        let records = match answer {
            Answer::ProxyTimedOut { .. } if took < PROXY_TIMEOUT_MIN => self.records,
            Answer::TimedOut(_) | Answer::ProxyTimedOut { .. } if count > 1 => {
                self.timeout = took;
                self.records.min(count / SHRINK_DIVISOR).max(1)
            }
            Answer::Done if may_grow => (2 * count.min(self.records)).max(self.records).min(self.configured),
            _ => self.records,
        };
        if records != self.records {
            self.records = records;
            self.changed_at = now;
        }
        records
    }
}
