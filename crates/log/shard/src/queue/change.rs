//! What an entry of the log does to the queues of a shard. Pure.

use super::{KnownQueues, Place};

/// Most bytes of the reason of a dead letter.
pub(crate) const REASON_BYTES_MAX: usize = 200;

/// A change of the queues of a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueueChange {
    /// Drops the queues that are unknown and not newer.
    Forget(KnownQueues),
    /// Adds a queue, unless a later revision of the catalog has made the shard forget one: it may be this one.
    Open(Opening),
    /// Changes records of one queue.
    Turn(Turn),
    /// Adds the records that were there before the queue began to count.
    Counted(Counted),
    /// Adds open records from a backup.
    Reopen(Reopening),
}

/// Records of a restored queue that were handed out and are not done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reopening {
    pub(crate) generation: u64,
    pub(crate) records: Vec<ReopenedRecord>,
}

/// What a backup keeps of an open record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReopenedRecord {
    pub(crate) place: Place,
    pub(crate) receives: u32,
    pub(crate) first_received: u64,
    pub(crate) is_dead: bool,
    pub(crate) reason: String,
}

/// A queue that begins in this shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opening {
    pub(crate) generation: u64,
    /// Of the catalog that has the queue.
    pub(crate) revision: u64,
    pub(crate) start: Place,
}

/// All changes that the leader has decided for one version of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Turn {
    pub(crate) generation: u64,
    pub(crate) version: u64,
    pub(crate) runs: Vec<Run>,
}

/// The result of a count of fresh records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counted {
    pub(crate) generation: u64,
    /// The log index since which the queue has counted.
    pub(crate) since: u64,
    /// What its count lacks.
    pub(crate) missing: u64,
}

/// The same action for consecutive records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) first: Place,
    pub(crate) records: u16,
    pub(crate) action: Action,
}

/// What becomes of a record. Times count from that of the entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// It is received, and hidden. Fresh records are received in their order.
    Deliver { hidden_ms: u64 },
    /// The same, and the delivery counts as unanswered until another action ends it. Needs feature level 4.
    DeliverCounted { hidden_ms: u64 },
    /// It is done.
    Ack,
    /// Its receiver needs another time.
    Extend { hidden_ms: u64 },
    /// Its receiver has failed. Like the next actions, this ends the delivery.
    Retry { hidden_ms: u64 },
    /// Its receiver has not tried, so the receive does not count.
    Release { hidden_ms: u64 },
    /// It becomes a dead letter.
    SetAside { reason: String },
    /// The same, because its last delivery had no answer. Needs feature level 4.
    SetAsideUnanswered,
    /// It is no dead letter any more.
    Restore,
}

impl Turn {
    pub(crate) fn counts_answers(&self) -> bool {
        self.runs.iter().any(|run| matches!(run.action, Action::DeliverCounted { .. } | Action::SetAsideUnanswered))
    }

    /// Adds an action for one record.
    pub(crate) fn push(&mut self, place: Place, action: Action) {
        match self.runs.last_mut() {
            Some(run)
                if run.records < u16::MAX && run.first.plus(run.records.into()) == place && run.action == action =>
            {
                run.records += 1;
            }
            _ => self.runs.push(Run { first: place, records: 1, action }),
        }
    }
}
