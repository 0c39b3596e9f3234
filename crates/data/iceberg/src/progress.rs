//! How far a delivery is in a table. Pure.
//!
//! A property of the table has it, because other programs expire snapshots. A rollback leaves properties as they are, so the
//! header of each manifest list has a copy, and [`rollback`](crate::rollback) decides which one applies.
//!
//! Earlier releases ignore the fields `snapshot`, `times` and `written`, and drop them when they commit. So both releases
//! can write to one table.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thalweg_sink::positions::{Last, LogPosition, Offset, Position};
use thalweg_sink::{Batch, Coverage, Pending, WriterState};
use thalweg_types::{SequenceNumber, ShardId};

use crate::metadata::{Metadata, Snapshot};
use crate::{Result, failed};

/// A receipt is needed until its object has left the error output, which is the next step of a retry.
const RECEIPTS_MAX: usize = 64;
const PROPERTY_PREFIX: &str = "thalweg.positions.";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// The sequence numbers of the delivery's first snapshot, and of the one with these positions.
    pub(crate) first: i64,
    pub(crate) sequence: i64,
    /// The id of the snapshot with these positions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) snapshot: Option<i64>,
    pub(crate) epoch: u64,
    /// The epoch and the last offset of each.
    shards: BTreeMap<u32, (u64, u64)>,
    /// The creation time of each shard and the arrival time of its last record, in seconds. A shard that is missing here has
    /// a [legacy](Last::Legacy) position.
    #[serde(default)]
    times: BTreeMap<u32, (u64, u64)>,
    /// A time in seconds at which all legacy positions had been written. It is stored, because commits for other shards would
    /// otherwise move it forward.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    written: Option<u64>,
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

/// The name of the property.
pub(crate) fn property(writer: &str) -> String {
    format!("{PROPERTY_PREFIX}{writer}")
}

/// The writers whose positions the table stores.
pub(crate) fn writers(table: &Metadata) -> Vec<&str> {
    table.properties.keys().filter_map(|name| name.strip_prefix(PROPERTY_PREFIX)).collect()
}

impl Progress {
    pub(crate) fn stored_in(table: &Metadata, writer: &str) -> Result<Option<Progress>> {
        table.properties.get(&property(writer)).map(|text| Progress::parse(text.as_bytes())).transpose()
    }

    pub(crate) fn parse(text: &[u8]) -> Result<Progress> {
        serde_json::from_slice(text).map_err(|error| {
            failed(format!("cannot read the table's property `thalweg.positions`: {error}: remove it"))
        })
    }

    pub(crate) fn committed_in(self, snapshot: &Snapshot) -> Progress {
        let sequence = snapshot.sequence_number;
        let first = if self.first == 0 { sequence } else { self.first };
        let written = self.written.filter(|_| self.times.len() < self.shards.len());
        Progress { first, sequence, snapshot: Some(snapshot.snapshot_id), written, ..self }
    }

    /// Places the positions after every possible snapshot, which all releases take as proof of a rollback.
    pub(crate) fn into_lost(self) -> Progress {
        Progress { sequence: i64::MAX, snapshot: None, ..self }
    }

    pub(crate) fn to_text(&self) -> String {
        serde_json::to_string(self).expect("numbers are JSON")
    }

    /// Dates the legacy positions with the writer's last snapshot. If that has expired, the oldest remaining snapshot is the
    /// nearest later time.
    pub(crate) fn dated(self, table: &Metadata, writer: &str) -> Progress {
        let ancestry = table.ancestry(table.current_snapshot_id);
        let snapshot = ancestry.iter().find(|snapshot| snapshot.is_of(writer)).or(ancestry.last());
        Progress { written: self.written.or(snapshot.map(|snapshot| snapshot.timestamp_ms / 1_000)), ..self }
    }

    pub(crate) fn positions(&self) -> BTreeMap<ShardId, Position> {
        let position = |(shard, &(epoch, offset)): (&u32, &(u64, u64))| {
            let offset = Offset(offset);
            let last = match self.times.get(shard) {
                Some(&(created_secs, arrived_secs)) => Last::Exact(LogPosition { created_secs, arrived_secs, offset }),
                None => Last::Legacy { offset, written_secs: self.written.unwrap_or_default() },
            };
            (ShardId(*shard), Position { epoch, last })
        };
        self.shards.iter().map(position).collect()
    }

    pub(crate) fn pending(&self, batch: &Batch) -> Result<Pending> {
        batch.pending(&self.positions())
    }

    /// The members of the [`Step::Write`] that commits a batch up to these records.
    pub(crate) fn write_before(
        &self,
        batch: &Batch,
        stops: &BTreeMap<ShardId, SequenceNumber>,
    ) -> Result<(Batch, Pending)> {
        let pending = batch.pending_before(&self.positions(), stops)?;
        let mut prefix = Batch { records: Arc::default(), failed: Arc::default(), ..batch.clone() };
        prefix.spans.retain(|shard, _| pending.shards.contains_key(shard) || !stops.contains_key(shard));
        for (shard, advance) in &pending.shards {
            prefix.spans.entry(*shard).and_modify(|span| span.last = advance.last);
        }
        Ok((prefix, pending))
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
            Step::Write(batch, pending) if self.pending(batch).is_ok_and(|current| current.moves_like(pending)) => {
                self.move_positions(batch, pending);
            }
            Step::Retry(receipt) if self.receipt(receipt.id).is_none() && receipt.number == self.receipts() + 1 => {
                self.receipts.insert(0, *receipt);
                self.receipts.truncate(RECEIPTS_MAX);
            }
            _ => return false,
        }
        true
    }

    fn move_positions(&mut self, batch: &Batch, pending: &Pending) {
        let before = self.positions();
        self.epoch = batch.epoch;
        for (shard, _) in before.iter().filter(|(shard, position)| batch.has_expired(**shard, Some(position.last))) {
            self.shards.remove(&shard.0);
            self.times.remove(&shard.0);
            self.coverage.remove(&shard.0);
        }
        for (shard, advance) in &pending.shards {
            let LogPosition { created_secs, arrived_secs, offset } = advance.last;
            self.shards.insert(shard.0, (batch.epoch, offset.0));
            self.times.insert(shard.0, (created_secs, arrived_secs));
            let coverage = self.coverage.remove(&shard.0).unwrap_or_default();
            let last = before.get(shard).map(|position| position.last);
            self.coverage.insert(shard.0, batch.cover(advance, coverage, last));
        }
    }
}

#[cfg(test)]
mod tests {
    use thalweg_sink::positions::Span;
    use thalweg_types::UnixMillis;

    use super::*;

    /// For an empty table, and a stream that has only this shard.
    fn step(shard: u32, offset: u64) -> Step {
        let last = LogPosition { created_secs: 10, arrived_secs: 20, offset: Offset(offset) };
        let batch = Batch {
            writer: "w".to_owned(),
            epoch: 0,
            only_missing: false,
            pass: 0,
            spans: [(ShardId(shard), Span { after: None, last })].into(),
            shards: Arc::new([ShardId(shard)].into()),
            expired_until: UnixMillis(30_000),
            records: Arc::default(),
            failed: Arc::default(),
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
        assert_eq!((progress.shards.len(), progress.times.len(), progress.receipts.len()), (1, 1, RECEIPTS_MAX));
    }

    #[test]
    fn a_legacy_position_keeps_its_date_while_other_shards_commit() {
        let legacy = br#"{"first":1,"sequence":1,"epoch":0,"shards":{"7":[0,5]},"coverage":{},"receipts":[]}"#;
        let mut table = Metadata::written_by("wx");
        let date = |table: &mut Metadata, id, ms| table.snapshots.get_mut(&id).unwrap().timestamp_ms = ms;
        date(&mut table, 1, 40_000);
        date(&mut table, 2, 50_000);
        let mut progress = Progress::parse(legacy).unwrap().dated(&table, "w");
        assert!(progress.advance(&step(0, 1)));

        table.append('w');
        date(&mut table, 3, 60_000);
        let mut progress = Progress::parse(progress.committed_in(&table.snapshots[&3]).to_text().as_bytes())
            .unwrap()
            .dated(&table, "w");
        assert_eq!(progress.positions()[&ShardId(7)].last, Last::Legacy { offset: Offset(5), written_secs: 40 });

        let Step::Write(batch, _) = step(7, 6) else { unreachable!() };
        assert!(progress.advance(&Step::Write(batch.clone(), progress.pending(&batch).unwrap())));
        assert!(!progress.committed_in(&Snapshot::default()).to_text().contains("written"));
    }

    /// The table's metadata and a manifest list may have 16 MiB each.
    #[test]
    fn the_positions_of_ten_thousand_shards_with_long_ids_are_small() {
        let time_ms = 1 << 42;
        let offset = 1 << 60;
        let shards = u32::MAX - 9_999..=u32::MAX;
        let progress = Progress {
            shards: shards.clone().map(|shard| (shard, (time_ms, offset))).collect(),
            times: shards.clone().map(|shard| (shard, (time_ms / 1_000, time_ms / 1_000))).collect(),
            coverage: shards.map(|shard| (shard, Coverage(vec![[time_ms, offset, offset]; 8]))).collect(),
            ..Progress::default()
        };
        assert!(progress.to_text().len() < crate::manifest::FILE_BYTES_MAX / 2);
    }
}
