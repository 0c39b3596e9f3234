//! Fences the old epochs of idempotent producers. Pure.
//!
//! A producer that has given up on a batch raises its epoch, and sends the batches behind that one again. If their first
//! attempts were still written, they would be stored twice. The shards know each epoch as a producer of its own. So a node
//! remembers the raised epochs that it has seen, and asks the shards about the next epoch when it has not heard from a
//! producer for a while.

use std::collections::BTreeMap;

use thalweg_types::{Partition, StreamId};

use crate::failure::{Code, Failure, Result};

const REMEMBERED_MAX: usize = 16_384;

/// The highest epoch of each producer in each partition, unless it is the first.
#[derive(Default)]
pub(crate) struct Epochs(BTreeMap<(i64, StreamId, Partition), i16>);

impl Epochs {
    /// Fails if the producer has already used a later epoch in this partition.
    pub(super) fn admit(&mut self, (id, epoch): (i64, i16), stream: StreamId, partition: Partition) -> Result<()> {
        let key = (id, stream, partition);
        let highest = self.0.get(&key).copied().unwrap_or(0);
        if epoch > highest {
            if self.0.len() >= REMEMBERED_MAX {
                self.0.pop_first();
            }
            self.0.insert(key, epoch);
        }
        if epoch.max(0) < highest { Err(fenced(id, epoch)) } else { Ok(()) }
    }
}

pub(super) fn fenced(id: i64, epoch: i16) -> Failure {
    Code::InvalidProducerEpoch.because(format!(
        "epoch {epoch} of producer {id} is fenced, because the producer has written with a later epoch"
    ))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_an_epoch_below_the_highest_of_its_partition_is_fenced(
            batches in prop::collection::vec((0i64..2, 0i16..4, 0..2 as Partition), 0..30),
        ) {
            let mut epochs = Epochs::default();
            for (nth, &(id, epoch, partition)) in batches.iter().enumerate() {
                let is_old = batches[..nth].iter().any(|it| (it.0, it.2) == (id, partition) && it.1 > epoch);
                prop_assert_eq!(epochs.admit((id, epoch), StreamId(1), partition).is_err(), is_old);
            }
        }
    }
}
