//! The snapshot of a cluster below feature level 7, whose nodes cannot read a [whole](super::inherited) one. Pure.
//!
//! It has the newest value of everything except the end of the log, the bases and the producers, and its receiver applies
//! the retained entries again. The queues, the partition ends and the hiding skip the entries that they include. Tiered and
//! compacted shards may have removed batches that are seconds old, so their snapshots do include the producers.
//!
//! Without the producers, a receiver rejects a pipelined batch whose predecessor was trimmed. So leaders propose none at
//! these levels, and the [repair](crate::agreement) corrects what earlier leaders have caused.

use super::{ProducerWindows, ReplicatedState};

impl ReplicatedState {
    /// The state with which a replica of such a cluster starts at the first index of the log.
    pub fn as_of_trim(&self) -> ReplicatedState {
        let newest = self.producers_until.or(self.last.map(|last| last.index));
        let (producers, producers_until) = match self.keeps_producers_in_legacy_snapshots() {
            true => (self.producers.clone(), newest.filter(|newest| *newest >= self.extent().local_first())),
            false => (ProducerWindows::default(), None),
        };
        ReplicatedState { producers, producers_until, ..self.at_log_start() }
    }

    pub(super) fn keeps_producers_in_legacy_snapshots(&self) -> bool {
        self.tiered.is_some() || self.bases.cut.is_some()
    }
}
