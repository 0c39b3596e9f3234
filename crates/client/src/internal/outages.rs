//! Decides which failures have lasted long enough to be reported, and when they are over. Pure: time is an argument.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

#[derive(Debug)]
struct Outage {
    /// From the first failure. Later errors differ in details, and clients log every change.
    problem: String,
    first: Instant,
    last: Instant,
}

/// Series of failures, one for each key.
#[derive(Debug)]
pub struct Outages<K> {
    report_after: Duration,
    over_after: Duration,
    series: BTreeMap<K, Outage>,
}

impl<K: Ord> Outages<K> {
    /// A series is reported from its first failure, and ends after this time without one.
    pub fn over_after(over_after: Duration) -> Self {
        Outages { report_after: Duration::ZERO, over_after, series: BTreeMap::new() }
    }

    /// Does not report shorter series.
    #[must_use]
    pub fn reported_after(self, report_after: Duration) -> Self {
        Outages { report_after, ..self }
    }

    /// Notes a failure.
    pub fn note(&mut self, key: K, problem: String, now: Instant) {
        self.series.retain(|_, outage| now < outage.last + self.over_after);
        self.series.entry(key).or_insert(Outage { problem, first: now, last: now }).last = now;
    }

    /// Ends a series, because an attempt has succeeded.
    pub fn end(&mut self, key: &K) {
        self.series.remove(key);
    }

    /// The problems to report.
    pub fn lasting(&self, now: Instant) -> impl Iterator<Item = String> {
        let lasts = move |outage: &&Outage| {
            outage.last >= outage.first + self.report_after && now < outage.last + self.over_after
        };
        self.series.values().filter(lasts).map(|outage| outage.problem.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_failures_are_reported_and_only_while_they_last() {
        let start = Instant::now();
        let second = Duration::from_secs(1);
        let mut outages = Outages::over_after(8 * second).reported_after(2 * second);
        outages.note(0, "an election".to_owned(), start);
        outages.note(1, "no quorum".to_owned(), start);
        outages.note(1, "timed out".to_owned(), start + 2 * second);
        assert_eq!(outages.lasting(start + 2 * second).collect::<Vec<_>>(), ["no quorum"]);
        assert_eq!(outages.lasting(start + 10 * second).count(), 0);
    }
}
