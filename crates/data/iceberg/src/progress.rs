//! How far a delivery is in a table. Pure.
//!
//! A property of the table has it, because other programs expire snapshots. A rollback leaves properties as they are, so the
//! header of each manifest list has a copy, and the ancestry of the current snapshot tells which one [counts](standing).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use thalweg_sink::positions::{Offset, Position};
use thalweg_sink::{Batch, Coverage, Pending, WriterState};
use thalweg_types::ShardId;

use crate::metadata::Metadata;
use crate::{Result, failed};

/// A receipt is needed until its object has left the error output, which is the next step of a retry.
const RECEIPTS_MAX: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// The sequence numbers of the delivery's first snapshot, and of the one with these positions.
    first: i64,
    sequence: i64,
    pub(crate) epoch: u64,
    /// The epoch and the last offset of each.
    shards: BTreeMap<u32, (u64, u64)>,
    coverage: BTreeMap<u32, Coverage>,
    /// The newest first.
    receipts: Vec<Receipt>,
}

/// Says that the table has records of the error output. Schema and spec tell which of them it has refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub(crate) id: u64,
    pub(crate) number: u64,
    pub(crate) schema: i32,
    pub(crate) spec: i32,
    pub(crate) refused: usize,
}

/// What a commit notes with some data files.
pub(crate) enum Step {
    /// The files have the pending records of this batch.
    Write(Batch, Pending),
    Retry(Receipt),
}

/// Which progress describes the rows of the current snapshot.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Standing<'t> {
    Known(Progress),
    /// After a rollback: the copy in this manifest list.
    CopyIn(&'t str),
    /// After a rollback to a snapshot whose history has expired.
    Lost {
        epoch: u64,
    },
}

/// The name of the property.
pub(crate) fn property(writer: &str) -> String {
    format!("thalweg.positions.{writer}")
}

pub(crate) fn standing<'t>(table: &'t Metadata, writer: &str) -> Result<Standing<'t>> {
    let stored = table.properties.get(&property(writer)).map(|text| Progress::parse(text.as_bytes())).transpose()?;
    let ancestry = table.ancestry(table.current_snapshot_id);
    if let Some(own) = ancestry.iter().find(|snapshot| snapshot.is_of(writer)) {
        let current = stored.filter(|stored| stored.sequence == own.sequence_number);
        return Ok(current.map_or(Standing::CopyIn(&own.manifest_list), Standing::Known));
    }
    let (Some(stored), Some(oldest)) = (stored, ancestry.last()) else {
        return Ok(Standing::Known(Progress::default()));
    };
    // Some catalogs leave out the id of a parent that has expired, so that alone proves no new beginning.
    let is_replaced =
        oldest.parent_snapshot_id.is_none() && table.snapshots.values().any(|snapshot| snapshot.is_of(writer));
    Ok(if is_replaced || oldest.sequence_number < stored.first {
        Standing::Known(Progress::default())
    } else if oldest.sequence_number < stored.sequence {
        Standing::Lost { epoch: stored.epoch }
    } else {
        Standing::Known(stored)
    })
}

impl Progress {
    pub(crate) fn parse(text: &[u8]) -> Result<Progress> {
        serde_json::from_slice(text).map_err(|error| {
            failed(format!("cannot read the table's property `thalweg.positions`: {error}: remove it"))
        })
    }

    /// Its text in the snapshot with this sequence number.
    pub(crate) fn into_text(self, sequence: i64) -> String {
        let first = if self.first == 0 { sequence } else { self.first };
        serde_json::to_string(&Progress { first, sequence, ..self }).expect("numbers are JSON")
    }

    pub(crate) fn pending(&self, batch: &Batch) -> Result<Pending> {
        let positions = self
            .shards
            .iter()
            .map(|(shard, (epoch, last))| (ShardId(*shard), Position { epoch: *epoch, last: Offset(*last) }));
        batch.pending(&positions.collect())
    }

    pub(crate) fn receipt(&self, id: u64) -> Option<Receipt> {
        self.receipts.iter().copied().find(|receipt| receipt.id == id)
    }

    /// The number of the last receipt, or 0.
    pub(crate) fn receipts(&self) -> u64 {
        self.receipts.first().map_or(0, |receipt| receipt.number)
    }

    pub(crate) fn into_state(self) -> WriterState {
        let receipts = self.receipts();
        WriterState {
            coverage: self.coverage.into_iter().map(|(shard, ranges)| (ShardId(shard), ranges)).collect(),
            receipts,
        }
    }

    /// Takes a step if the table still lacks exactly its records, and returns whether it did.
    pub(crate) fn advance(&mut self, step: &Step) -> bool {
        match step {
            Step::Write(batch, pending) if self.pending(batch).as_ref() == Ok(pending) => {
                self.epoch = batch.epoch;
                self.shards.retain(|shard, _| !batch.has_expired(ShardId(*shard)));
                self.coverage.retain(|shard, _| !batch.has_expired(ShardId(*shard)));
                for (shard, position) in &pending.positions {
                    self.shards.insert(shard.0, (position.epoch, position.last.0));
                    batch.cover(pending, *shard, self.coverage.entry(shard.0).or_default());
                }
            }
            Step::Retry(receipt) if self.receipt(receipt.id).is_none() && receipt.number == self.receipts() + 1 => {
                self.receipts.insert(0, *receipt);
                self.receipts.truncate(RECEIPTS_MAX);
            }
            _ => return false,
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use thalweg_sink::positions::Span;

    use super::*;

    #[test]
    fn expiry_keeps_the_positions_and_a_rollback_takes_them_back() {
        let stored = Progress { first: 2, sequence: 4, ..Progress::default() };
        for (head, expired, expected) in [
            (5, 0, Standing::Known(stored.clone())),
            (5, 4, Standing::Known(stored.clone())),
            (3, 0, Standing::CopyIn("/thalweg-2.avro")),
            (3, 2, Standing::Lost { epoch: 0 }),
            (1, 0, Standing::Known(Progress::default())),
        ] {
            let mut table = Metadata::written_by("xwxwx");
            table.properties.insert(property("w"), stored.clone().into_text(4));
            table.current_snapshot_id = Some(head);
            table.snapshots.retain(|id, _| *id > expired);
            assert_eq!(standing(&table, "w").unwrap(), expected);
            table.append('x');
            assert_eq!(standing(&table, "w").unwrap(), expected);
        }
    }

    /// For an empty table, and a stream that has only this shard.
    fn step(shard: u32, last: u64) -> Step {
        let batch = Batch {
            writer: "w".to_owned(),
            epoch: 0,
            only_missing: false,
            pass: 0,
            firsts: BTreeMap::new(),
            spans: [(ShardId(shard), Span { after: None, last: Offset(last) })].into(),
            shards: Arc::new([ShardId(shard)].into()),
            records: Arc::default(),
            now: Default::default(),
            random: 0,
        };
        let pending = Progress::default().pending(&batch).unwrap();
        Step::Write(batch, pending)
    }

    #[test]
    fn files_that_overlap_the_table_are_not_committed() {
        let mut progress = Progress::default();
        assert_eq!([5, 5, 3, 9].map(|last| progress.advance(&step(0, last))), [true, false, false, false]);
    }

    #[test]
    fn expired_shards_and_old_receipts_are_forgotten() {
        let mut progress = Progress::default();
        for number in 0..100 {
            let retry = Step::Retry(Receipt {
                id: u64::from(number),
                number: u64::from(number) + 1,
                schema: 0,
                spec: 0,
                refused: 0,
            });
            assert_eq!([&step(number, 1), &retry, &retry].map(|step| progress.advance(step)), [true, true, false]);
        }
        assert_eq!((progress.shards.len(), progress.receipts.len()), (1, RECEIPTS_MAX));
    }
}
