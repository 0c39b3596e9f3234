//! The shards whose leaders keep failing the calls of one member. Pure: time is an argument.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_types::ShardId;
use tokio::time::Instant;

/// Shorter series of failures are normal during elections and splits.
const REPORT_AFTER: Duration = Duration::from_secs(2);
/// Failed calls are repeated, and fail again within this time unless the outage is over.
const OVER_AFTER: Duration = Duration::from_secs(8);

struct Outage {
    /// From the first failure. Later errors differ in details, and clients log every change.
    problem: String,
    first: Instant,
    last: Instant,
}

#[derive(Default)]
pub(super) struct Outages(BTreeMap<ShardId, Outage>);

impl Outages {
    pub(super) fn note(&mut self, shard: ShardId, problem: String, now: Instant) {
        self.0.retain(|_, outage| now < outage.last + OVER_AFTER);
        self.0.entry(shard).or_insert(Outage { problem, first: now, last: now }).last = now;
    }

    pub(super) fn lasting(&self, now: Instant) -> impl Iterator<Item = String> {
        let lasts =
            move |outage: &&Outage| outage.last >= outage.first + REPORT_AFTER && now < outage.last + OVER_AFTER;
        self.0.values().filter(lasts).map(|outage| outage.problem.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_failures_are_reported_and_only_while_they_last() {
        let start = Instant::now();
        let later = start + REPORT_AFTER;
        let mut outages = Outages::default();
        outages.note(ShardId(0), "an election".to_owned(), start);
        outages.note(ShardId(1), "no quorum".to_owned(), start);
        outages.note(ShardId(1), "timed out".to_owned(), later);
        assert_eq!(outages.lasting(later).collect::<Vec<_>>(), ["no quorum"]);
        assert_eq!(outages.lasting(later + OVER_AFTER).count(), 0);
    }
}
