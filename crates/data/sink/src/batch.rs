//! The records that go into a table together. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use thalweg_formats::Unmapped;
use thalweg_mapping::RowFacts;
use thalweg_types::{Attributes, SequenceNumber, ShardId, UnixMillis};

use crate::SinkError;
use crate::coverage::{Coverage, Covered};
use crate::positions::{Decision, Doubt, Last, LogPosition, Offset, Position, Span, decide};

/// A record, after unpacking, the delivery's function and its mapping.
#[derive(Clone, Debug)]
pub struct Record {
    /// Its position, which also tells its shard. Records that were packed together share it.
    pub sequence_number: SequenceNumber,
    /// Its number among those.
    pub sub_sequence_number: Option<u32>,
    /// When it reached the stream.
    pub arrived: UnixMillis,
    /// Its partition key.
    pub partition_key: String,
    /// Its headers and its producer's time.
    pub attributes: Attributes,
    /// Its content.
    pub data: Bytes,
    /// What the mapping knows beyond the JSON in `data`. The default stands for plain JSON.
    pub facts: RowFacts,
}

/// The records of one plan. Without records, it may only ask whether the table still has its positions.
#[derive(Clone, Debug)]
pub struct Batch {
    /// Tells the delivery from all others, also from a former one of its name: letters, digits, `_`, `-` and `.`.
    pub writer: String,
    /// See [`Position::epoch`].
    pub epoch: u64,
    /// Whether the positions of earlier epochs count too, as after a seek for the missing records.
    pub only_missing: bool,
    /// See [`Coverage`].
    pub pass: u64,
    /// A span may end after its last record here, if a function or a filter has dropped some.
    pub spans: BTreeMap<ShardId, Span>,
    /// The shards that the stream has.
    pub shards: Arc<BTreeSet<ShardId>>,
    /// Records that arrived before this time are past the stream's retention.
    pub expired_until: UnixMillis,
    /// Those of each shard are in order.
    pub records: Arc<[Record]>,
    /// The records of the spans that failed before they reached the table, for example in the delivery's function.
    pub failed: Arc<[SequenceNumber]>,
    /// The present time.
    pub now: UnixMillis,
    /// Differs in each call.
    pub random: u64,
}

/// What a table noticed while it wrote a [`Batch`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The fields that fit no column, in the records that this call has committed.
    pub unmapped: Unmapped,
    /// For a batch without records: everything about the table that needs an operator's attention, each with its remedy.
    /// The catalog stores these texts, so they must not change while their cause stays the same.
    pub warnings: Vec<String>,
}

/// Records of the error output.
#[derive(Clone, Debug)]
pub struct Retry {
    /// As in [`Batch`].
    pub writer: String,
    /// The same for the same records, and for no others.
    pub id: u64,
    /// They are older than what the table has got since.
    pub records: Arc<[Record]>,
    /// The present time.
    pub now: UnixMillis,
    /// Differs in each call.
    pub random: u64,
}

/// The result of a [`Retry`].
#[derive(Clone, Debug)]
pub struct Retried {
    /// The number of its receipt among those of the writer, from 1. `None` if the table has taken no record.
    pub receipt: Option<u64>,
    /// The records that the table refuses again.
    pub refused: Vec<Refusal>,
    /// How many records this call has discarded, because later records have replaced or deleted their rows.
    pub outdated: u64,
}

/// What a table knows of one writer.
#[derive(Clone, Debug, Default)]
pub struct WriterState {
    /// For each shard of which it has got records.
    pub coverage: BTreeMap<ShardId, Coverage>,
    /// The number of the last receipt.
    pub receipts: u64,
}

/// A record that a table does not take, because of its content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// Its index among all records of the call.
    pub index: usize,
    /// Why.
    pub reason: String,
}

/// What a table lacks of a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pending {
    /// The shards whose positions must move. If there are none, the table already contains the batch.
    pub shards: BTreeMap<ShardId, Advance>,
}

/// How a commit moves the position in one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Advance {
    /// The position before the commit, if it applies to the batch's epoch.
    after: Option<Last>,
    /// The first record that the table lacks.
    first: Offset,
    /// The position to commit, with the batch's epoch.
    pub last: LogPosition,
}

impl Batch {
    /// What is left to write, if the table has these positions of the writer.
    pub fn pending(&self, stored: &BTreeMap<ShardId, Position>) -> Result<Pending, SinkError> {
        let mut pending = Pending::default();
        if stored.values().any(|position| position.epoch > self.epoch) {
            return Err(SinkError::Superseded);
        }
        for (shard, span) in &self.spans {
            let position = stored.get(shard).and_then(|position| self.applicable(*position));
            match decide(position, self.epoch, *span) {
                Decision::TakeAfter(after) => {
                    pending.shards.insert(*shard, Advance { after, first: span.last.offset, last: span.last });
                }
                Decision::Skip => {}
                Decision::Behind => return Err(SinkError::Behind(*shard)),
                Decision::Superseded => return Err(SinkError::Superseded),
            }
            if let Some(doubt) = position.and_then(|position| self.doubt(*shard, *span, position.last)) {
                return Err(SinkError::Uncertain(*shard, doubt));
            }
        }
        for number in self.numbers() {
            if let Some(advance) = pending.shards.get_mut(&number.shard()).filter(|advance| advance.includes(number)) {
                advance.first = advance.first.min(number.into());
            }
        }
        Ok(pending)
    }

    /// As [`Batch::pending`], but each shard in `stops` ends before that record.
    pub fn pending_before(
        &self,
        stored: &BTreeMap<ShardId, Position>,
        stops: &BTreeMap<ShardId, SequenceNumber>,
    ) -> Result<Pending, SinkError> {
        let mut pending = self.pending(stored)?;
        for (shard, stop) in stops {
            let Some(advance) = pending.shards.remove(shard) else { continue };
            let before = self.numbers().filter(|number| number.shard() == *shard && number < stop);
            if let Some(last) = before.filter(|number| advance.includes(*number)).max() {
                pending.shards.insert(*shard, Advance { last: LogPosition::of_record(last), ..advance });
            }
        }
        Ok(pending)
    }

    /// A stored position, if the batch must respect it.
    fn applicable(&self, stored: Position) -> Option<Position> {
        (self.only_missing || stored.epoch == self.epoch).then_some(Position { epoch: self.epoch, ..stored })
    }

    /// Why it is not safe to decide by `last` which records of a span to skip.
    fn doubt(&self, shard: ShardId, span: Span, last: Last) -> Option<Doubt> {
        // A position that is a record of this log is from this history.
        let is_last = |record: LogPosition| last == Last::Exact(record);
        let records = || self.numbers().filter(|number| number.shard() == shard).map(LogPosition::of_record);
        if span.after.is_some_and(is_last) || is_last(span.last) || records().any(is_last) {
            return None;
        }
        // A seek for the missing records confirms that the clocks can be trusted.
        let is_open = |doubt: &Doubt| !(self.only_missing && *doubt == Doubt::ArrivedLater);
        records().find_map(|record| last.doubt(record, self.now.secs())).filter(is_open)
    }

    fn numbers(&self) -> impl Iterator<Item = SequenceNumber> {
        self.records.iter().map(|record| record.sequence_number).chain(self.failed.iter().copied())
    }

    /// The coverage of a shard after a commit, given its coverage and its position before.
    pub fn cover(&self, advance: &Advance, mut coverage: Coverage, before: Option<Last>) -> Coverage {
        let Advance { after, first, last } = *advance;
        if matches!(before, Some(Last::Exact(before)) if before.created_secs != last.created_secs) {
            // The ranges describe another shard that had the same id.
            coverage = Coverage::default();
        }
        coverage.add(Covered { pass: self.pass, after: after.map(Last::offset), first, last: last.offset });
        coverage
    }

    /// Whether a table may forget its position in a shard.
    ///
    /// A shard that the stream lacks has not always expired. A higher id may belong to a shard that this node does not know
    /// yet. A shard whose last record is within retention was lost in a restore, and returns if a newer backup is restored.
    pub fn has_expired(&self, shard: ShardId, last: Option<Last>) -> bool {
        !self.shards.contains(&shard)
            && self.shards.last().is_some_and(|newest| shard < *newest)
            && last.is_none_or(|last| last.latest_arrival_secs() <= self.expired_until.secs())
    }
}

impl Pending {
    /// Whether the table lacks this record of the batch.
    pub fn has(&self, record: SequenceNumber) -> bool {
        self.shards.get(&record.shard()).is_some_and(|advance| advance.includes(record))
    }

    /// Whether both move the same positions from the same records to the same records.
    pub fn moves_like(&self, other: &Pending) -> bool {
        let ends = |(shard, advance): (&ShardId, &Advance)| (*shard, advance.after, advance.last);
        self.shards.iter().map(ends).eq(other.shards.iter().map(ends))
    }
}

impl Advance {
    fn includes(&self, record: SequenceNumber) -> bool {
        Offset::from(record) <= self.last.offset
            && self.after.is_none_or(|after| !after.covers(LogPosition::of_record(record)))
    }
}

#[cfg(test)]
mod batch_test;
