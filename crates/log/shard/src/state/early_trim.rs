//! How a follower with a full disk adopts a trim that it has not received yet. Pure.
//!
//! The follower takes the snapshot like a new replica, but keeps what it has already followed of the log after the trim point.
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
        self.last = own.last.filter(|last| last.index >= first).or(self.last);
        if self.is_ahead() {
            return;
        }
        self.producers_until.take_if(|until| own.last.is_some_and(|last| *until <= last.index));
        if !self.keeps_producers_in_legacy_snapshots() {
            self.producers = own.producers;
            self.producers.forget_through(first - 1);
        }
    }
}
