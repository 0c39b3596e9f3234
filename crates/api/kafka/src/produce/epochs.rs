//! Fences the old epochs of idempotent producers.
//!
//! A producer that has given up on a batch raises its epoch, and sends the batches behind that one again. If their first
//! attempts were still written, they would be stored twice. The shards know each epoch as a producer of its own. So a node
//! remembers the raised epochs that it has seen, and asks the shards about the next epoch when it has not heard from a
//! producer for a while.
//!
//! Epochs are raised rarely. Until the next one is, a connection that was admitted before does not take the table's lock.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use thalweg_types::{Partition, StreamId};

use crate::failure::{Code, Failure, Result};
use crate::fair_table::FairTable;

const REMEMBERED_MAX: usize = 16_384;

/// The raised epochs that a node has seen.
pub(crate) struct Epochs {
    /// The highest epoch of each producer in each partition, unless it is the first.
    highest: Mutex<FairTable<(i64, StreamId, Partition), i16>>,
    /// How often `highest` has changed. It is incremented under that lock.
    changes: AtomicU64,
}

/// Proves that an epoch was not fenced in one state of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Admission {
    stream: StreamId,
    changes: u64,
}

impl Default for Epochs {
    fn default() -> Epochs {
        Epochs { highest: Mutex::new(FairTable::new(REMEMBERED_MAX)), changes: AtomicU64::new(0) }
    }
}

impl Epochs {
    /// Fails if the producer has already used a later epoch in this partition. `earlier` must be for the same producer,
    /// epoch and partition.
    pub(super) fn admit(
        &self,
        tenant: &str,
        (id, epoch): (i64, i16),
        stream: StreamId,
        partition: Partition,
        earlier: Option<Admission>,
    ) -> Result<Admission> {
        let current = || Admission { stream, changes: self.changes.load(Ordering::SeqCst) };
        if let Some(earlier) = earlier.filter(|earlier| *earlier == current()) {
            return Ok(earlier);
        }
        let key = (id, stream, partition);
        let mut table = self.highest.lock();
        let highest = table.get(&key).copied().unwrap_or(0);
        if epoch > highest {
            table.insert(tenant, key, epoch);
            self.changes.fetch_add(1, Ordering::SeqCst);
        }
        let admission = current();
        drop(table);
        if epoch.max(0) < highest { Err(fenced(id, epoch)) } else { Ok(admission) }
    }
}

pub(super) fn fenced(id: i64, epoch: i16) -> Failure {
    Code::InvalidProducerEpoch.because(format!(
        "epoch {epoch} of producer {id} is fenced, because the producer has written with a later epoch"
    ))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_an_epoch_below_the_highest_of_its_partition_is_fenced(
            batches in prop::collection::vec((0i64..2, 0i16..4, 0..2 as Partition), 0..30),
        ) {
            let epochs = Epochs::default();
            let mut admissions: BTreeMap<_, Admission> = BTreeMap::new();
            for (nth, &(id, epoch, partition)) in batches.iter().enumerate() {
                let is_old = batches[..nth].iter().any(|it| (it.0, it.2) == (id, partition) && it.1 > epoch);
                let earlier = admissions.get(&(id, epoch, partition)).copied();
                let admitted = epochs.admit("a", (id, epoch), StreamId(1), partition, earlier);
                prop_assert_eq!(admitted.is_err(), is_old);
                if let Ok(admission) = admitted {
                    admissions.insert((id, epoch, partition), admission);
                }
            }
        }
    }
}
