//! Tells one node at a time of new records. Pure: time is an argument.
//!
//! All nodes with waiting receives watch a shard. If each heard of a record, each would ask for it, and all but one in vain.
//!
//! Holds: the others hear of visible records at most [`OFFER_TIME`] after the end of the last take that had room for all.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// How long a node may need to ask for the records. It may also have no receive left that waits.
const OFFER_TIME: Duration = Duration::from_millis(10);

/// The offers of the queues of a shard, by generation.
#[derive(Debug, Default)]
pub(crate) struct Offers {
    ends: BTreeMap<u64, Instant>,
    /// The number of takes in progress that have room for all visible records. The records remain visible until such a take
    /// is committed, which may take longer than an offer lasts.
    holds: BTreeMap<u64, usize>,
}

impl Offers {
    /// For how long the records of a queue are still offered to a node.
    pub(crate) fn time_left(&self, generation: u64, now: Instant) -> Option<Duration> {
        if self.holds.contains_key(&generation) {
            return Some(OFFER_TIME);
        }
        self.ends.get(&generation).filter(|end| **end > now).map(|end| *end - now)
    }

    /// Begins an offer, unless one is open.
    pub(crate) fn try_begin(&mut self, generation: u64, now: Instant) -> bool {
        let is_free = self.time_left(generation, now).is_none();
        if is_free {
            self.renew(generation, now);
        }
        is_free
    }

    /// A node has taken all records, and knows of newer ones.
    pub(crate) fn renew(&mut self, generation: u64, now: Instant) {
        self.ends.retain(|_, end| *end > now);
        self.ends.insert(generation, now + OFFER_TIME);
    }

    pub(crate) fn end(&mut self, generation: u64) {
        self.ends.remove(&generation);
    }

    /// Keeps the offer open until [`Offers::release`] is called.
    pub(crate) fn hold(&mut self, generation: u64) {
        *self.holds.entry(generation).or_default() += 1;
    }

    pub(crate) fn release(&mut self, generation: u64) {
        let left = self.holds.remove(&generation).unwrap_or(0).saturating_sub(1);
        self.holds.extend((left > 0).then_some((generation, left)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_node_hears_of_records_only_if_the_first_does_not_take_them() {
        let (mut offers, now) = (Offers::default(), Instant::now());
        assert_eq!([7, 7, 8].map(|queue| offers.try_begin(queue, now)), [true, false, true]);
        assert!(offers.try_begin(7, now + OFFER_TIME));
        assert_eq!(offers.ends.len(), 1);
    }

    #[test]
    fn a_second_node_does_not_hear_of_records_whose_take_commits_slowly() {
        let (mut offers, now) = (Offers::default(), Instant::now());
        let late = now + 10 * OFFER_TIME;
        assert!(offers.try_begin(7, now));
        offers.hold(7);
        offers.hold(7);
        offers.release(7);
        assert_eq!([7, 8].map(|queue| offers.try_begin(queue, late)), [false, true]);
        offers.release(7);
        assert!(offers.try_begin(7, late));
        assert!(offers.holds.is_empty());
    }
}
