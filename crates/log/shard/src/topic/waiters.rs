//! The reads that wait for new records, by partition.
//!
//! Holds: an append wakes only the reads for which it has new offsets, so its cost does not depend on the other reads.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_catalog::TopicShard;
use thalweg_types::{BatchOffsets, Partition};
use tokio::sync::Notify;

use crate::replica::Replica;
use crate::state::ReplicatedState;

/// The waiting reads of one replica.
#[derive(Debug, Default)]
pub(crate) struct Waiters(Mutex<Registered>);

#[derive(Debug, Default)]
struct Registered {
    /// By partition, awaited offset, and the id of the waiter.
    signals: BTreeMap<(Partition, u64, u64), Arc<Notify>>,
    next_id: u64,
}

/// The registration of one read. It ends when this is dropped.
struct Waiter<'w> {
    waiters: &'w Waiters,
    wanted: &'w [(Partition, u64)],
    id: u64,
    signal: Arc<Notify>,
}

impl Waiters {
    fn register<'w>(&'w self, wanted: &'w [(Partition, u64)]) -> Waiter<'w> {
        let signal = Arc::new(Notify::new());
        let mut registered = self.0.lock();
        let id = registered.next_id;
        registered.next_id += 1;
        registered.signals.extend(wanted.iter().map(|&(partition, offset)| ((partition, offset, id), signal.clone())));
        Waiter { waiters: self, wanted, id, signal }
    }

    /// Wakes the reads that wait for an offset below the end of one of these runs.
    pub(crate) fn wake(&self, offsets: BatchOffsets<'_>) {
        let registered = self.0.lock();
        if registered.signals.is_empty() {
            return;
        }
        for run in offsets.runs() {
            let reached = registered.signals.range((run.partition, 0, 0)..(run.partition, run.end(), 0));
            reached.for_each(|(_, signal)| signal.notify_one());
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut registered = self.waiters.0.lock();
        for &(partition, offset) in self.wanted {
            registered.signals.remove(&(partition, offset, self.id));
        }
    }
}

impl Replica {
    /// Returns when one of these partitions ends above its offset, or the shard is sealed.
    pub(crate) async fn wait_for_records(&self, shard: &TopicShard, wanted: &[(Partition, u64)]) {
        let has_news = |state: &ReplicatedState| {
            let has_records =
                |&(partition, offset): &(Partition, u64)| offset < state.partitions().get(shard, partition).offset;
            state.sealed().is_some() || wanted.iter().any(has_records)
        };
        // Both subscriptions precede the first check, so no change is missed. Seals, deletions and snapshots are state changes.
        let waiter = self.state().topic_readers().waiters.register(wanted);
        let mut changes = self.state().state_changes();
        while !self.state().with(has_news) {
            tokio::select! {
                biased;
                () = waiter.signal.notified() => {}
                _ = changes.changed() => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use thalweg_types::{BatchBuilder, Record, Run};

    use super::*;

    #[test]
    fn an_append_wakes_only_the_reads_for_which_it_has_new_offsets() {
        let waiters = Waiters::default();
        let wanted: [&[(Partition, u64)]; 5] = [&[(0, 5)], &[(0, 6)], &[(1, 7)], &[(2, 0)], &[(2, 0), (0, 5)]];
        let registered = wanted.map(|wanted| waiters.register(wanted));
        let mut batch = BatchBuilder::with_capacity(0);
        batch.push(&Record::new("k", "")).unwrap();
        let runs = [
            Run { partition: 0, records: 1, first: 5, latest_ms: 0 },
            Run { partition: 1, records: 0, first: 7, latest_ms: 0 },
        ];
        let batch = batch.finish().unwrap().with_offsets(&runs, &[]).unwrap();
        waiters.wake(BatchOffsets::of(&batch).unwrap());
        let woken = registered.each_ref().map(|waiter| waiter.signal.notified().now_or_never().is_some());
        assert_eq!(woken, [true, false, false, false, true]);
        drop(registered);
        assert!(waiters.0.lock().signals.is_empty());
    }
}
