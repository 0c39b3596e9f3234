//! Tells one node at a time of new records. Pure: time is an argument.
//!
//! All nodes with waiting receives watch a shard. If each heard of a record, each would ask for it, and all but one in vain.
//!
//! Holds: the others hear of visible records at most [`OFFER_TIME`] after the last take that left none behind.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// How long a node may need to ask for the records. It may also have no receive left that waits.
const OFFER_TIME: Duration = Duration::from_millis(10);

/// When the offer of each queue ends, by generation.
#[derive(Debug, Default)]
pub(crate) struct Offers(BTreeMap<u64, Instant>);

impl Offers {
    /// For how long the records of a queue are still offered to a node.
    pub(crate) fn time_left(&self, generation: u64, now: Instant) -> Option<Duration> {
        self.0.get(&generation).filter(|end| **end > now).map(|end| *end - now)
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
        self.0.retain(|_, end| *end > now);
        self.0.insert(generation, now + OFFER_TIME);
    }

    pub(crate) fn end(&mut self, generation: u64) {
        self.0.remove(&generation);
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
        assert_eq!(offers.0.len(), 1);
    }
}
