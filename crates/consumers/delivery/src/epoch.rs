//! What a table is known to have of a delivery. Pure.
//!
//! A table skips the records up to its positions, so a seek begins a new *epoch*. The generation of the delivery's group
//! cannot be that epoch: a restore changes it too, and the table must then skip what it has.
//! Each seek, also one that keeps the epoch, begins a [pass](thalweg_sink::Coverage), and so does a change of the table.
//!
//! ```text
//!   settings: "epoch E once the generation is not G" ──► seek: a new generation ──► settings: "epoch E"
//! ```
//! Holds: epoch and pass change at the same instant as the position, whichever of these steps is the last to succeed.

use serde::{Deserialize, Serialize};
use thalweg_catalog::ConsumerGroup;
use thalweg_sink::positions::{LogPosition, Span};
use thalweg_types::{SequenceNumber, UnixMillis};

/// How long after a change a node may still begin a plan for the former destination, with clocks that differ.
const CHANGE_SECS: u64 = 60;

/// The part of a definition that the cluster maintains for a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableHistory {
    pub(crate) epoch: u64,
    pass: u64,
    /// Whether the last seek was for the missing records.
    pub(crate) only_missing: bool,
    /// How many receipts of retries the table has had.
    pub(crate) receipts: u64,
    seeking: Option<Seeking>,
    /// When the delivery got this table, if it had another destination before.
    since: Option<UnixMillis>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Seeking {
    generation: u64,
    epoch: u64,
    pass: u64,
}

impl TableHistory {
    /// For a delivery that continues from a predecessor, whose newest position has this epoch, and whose retries have
    /// left so many receipts.
    pub(crate) fn continuing(epoch: u64, receipts: u64) -> TableHistory {
        TableHistory { epoch, receipts, pass: epoch, only_missing: true, ..TableHistory::default() }
    }

    /// With the epoch and the pass that hold in this generation.
    pub(crate) fn settled(self, generation: u64) -> TableHistory {
        match self.seeking.filter(|seeking| seeking.generation != generation) {
            Some(Seeking { epoch, pass, .. }) => {
                TableHistory { epoch, pass, only_missing: epoch == self.epoch, seeking: None, ..self }
            }
            None => TableHistory { seeking: None, ..self },
        }
    }

    /// Before a seek. Epoch and pass are times, so that they also rise in a cluster that was restored from before a seek.
    pub(crate) fn seeking(self, generation: u64, now: UnixMillis, only_missing: bool) -> TableHistory {
        let settled = self.settled(generation);
        let pass = now.0.max(settled.pass + 1);
        let epoch = if only_missing { settled.epoch } else { pass };
        TableHistory { seeking: Some(Seeking { generation, epoch, pass }), ..settled }
    }

    /// After a change to another table, which lacks the earlier records.
    pub(crate) fn with_new_table(self, now: UnixMillis) -> TableHistory {
        TableHistory { since: Some(now), pass: now.0.max(self.pass + 1), receipts: 0, ..self }
    }

    /// The present pass. The first one follows those of a former delivery, whose error output may be the same.
    pub(crate) fn pass(self, group: &ConsumerGroup) -> u64 {
        self.settled(group.generation).pass.max(group.created_at.0)
    }

    /// The delivery's counts omit the passes before this one. A seek resets the counts, but a change of the table does not.
    pub(crate) fn first_counted_pass(self, group: &ConsumerGroup) -> u64 {
        let pass = self.pass(group);
        if self.destination() == pass { group.created_at.0 } else { pass }
    }

    /// Identifies the table in cursors; 0 for the delivery's first one.
    pub(crate) fn destination(self) -> u64 {
        self.since.map_or(0, |since| since.0)
    }

    /// The span of the records after a cursor. Unless the cursor names this table, the arrival time decides whether the
    /// table has received the record at `done`.
    pub(crate) fn span(
        self,
        group: &ConsumerGroup,
        done: Option<SequenceNumber>,
        destination: u64,
        last: SequenceNumber,
    ) -> Span {
        let is_in_table = |done: &SequenceNumber| {
            group.shard_starts.get(&done.shard()).is_none_or(|start| start.after < *done)
                && self
                    .since
                    .is_none_or(|since| destination == since.0 || done.record_secs() > since.0 / 1_000 + CHANGE_SECS)
        };
        Span { after: done.filter(is_in_table).map(LogPosition::of_record), last: LogPosition::of_record(last) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_epoch_rises_with_the_seek_itself_and_not_with_a_restore() {
        let announced = TableHistory::default().seeking(7, UnixMillis(500), false);
        assert_eq!([7, 9].map(|generation| announced.settled(generation).epoch), [0, 500]);
        assert_eq!(announced.settled(9).settled(7).epoch, 500);
        assert_eq!(announced.seeking(9, UnixMillis(100), false).settled(11).epoch, 501);
        let mended = announced.seeking(9, UnixMillis(700), true).settled(11);
        assert_eq!((mended.epoch, mended.pass), (500, 700));
    }

    #[test]
    fn a_new_table_must_have_an_old_record_only_if_the_cursor_names_that_table() {
        let history = TableHistory::default().with_new_table(UnixMillis(900_000));
        let done = SequenceNumber::new(UnixMillis(0), thalweg_types::ShardId(0), 7, 0, UnixMillis(1_000));
        let is_expected =
            |destination| history.span(&ConsumerGroup::unregistered(""), Some(done), destination, done).after.is_some();
        assert_eq!([0, 800_000, history.destination()].map(is_expected), [false, false, true]);
    }
}
