//! How a follower with a full disk adopts a trim that it has not received yet. Pure.
//!
//! A snapshot contains the newest value of everything except the end of the log, the producers and the bases. A new replica
//! rebuilds those from the log. A follower that has already applied that part of the log keeps its own instead.
//!
//! Holds: the remaining entries lead to the same state as on all other replicas.

use super::ReplicatedState;

impl ReplicatedState {
    /// Adopts a snapshot whose trim point is later than that of this state, and is among the applied entries.
    pub(crate) fn trim_early(&mut self, snapshot: ReplicatedState) {
        let own = std::mem::replace(self, snapshot);
        let first = self.extent().local_first();
        self.sealed = own.sealed;
        self.bases.growing = own.bases.growing.filter(|base| base.indexes.first().is_some_and(|index| *index >= first));
        if let Some(last) = own.last.filter(|last| last.index >= first) {
            self.last = Some(last);
            self.producers_until.take_if(|until| *until <= last.index);
        }
        // The snapshots of tiered and compacted shards include the producers.
        if self.tiered.is_none() && self.bases.cut.is_none() {
            self.producers = own.producers;
            self.producers.forget_through(first - 1);
        }
    }
}
