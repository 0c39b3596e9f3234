//! The records that go into a table together. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use thalweg_types::{Attributes, SequenceNumber, ShardId, UnixMillis};

use crate::SinkError;
use crate::coverage::{Coverage, Covered};
use crate::positions::{Decision, Offset, Position, Span, decide};

/// A record, after unpacking and after the delivery's function.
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
    /// The first record of each span, also if it has failed on its way here.
    pub firsts: BTreeMap<ShardId, Offset>,
    /// A span may end after its last record here, if a function has dropped some.
    pub spans: BTreeMap<ShardId, Span>,
    /// The shards that the stream has.
    pub shards: Arc<BTreeSet<ShardId>>,
    /// Those of each shard are in order.
    pub records: Arc<[Record]>,
    /// The present time.
    pub now: UnixMillis,
    /// Differs in each call.
    pub random: u64,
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
    /// The positions to commit. If there are none, the table has the batch.
    pub positions: BTreeMap<ShardId, Position>,
    after: BTreeMap<ShardId, Option<Offset>>,
}

impl Batch {
    /// What is left to write, if the table has these positions of the writer.
    pub fn pending(&self, stored: &BTreeMap<ShardId, Position>) -> Result<Pending, SinkError> {
        let mut pending = Pending::default();
        if stored.values().any(|position| position.epoch > self.epoch) {
            return Err(SinkError::Superseded);
        }
        for (shard, span) in &self.spans {
            let counted =
                |stored: &Position| if self.only_missing { Position { epoch: self.epoch, ..*stored } } else { *stored };
            match decide(stored.get(shard).map(counted), self.epoch, *span) {
                Decision::TakeAfter(has) => {
                    pending.positions.insert(*shard, Position { epoch: self.epoch, last: span.last });
                    pending.after.insert(*shard, has);
                }
                Decision::Skip => {}
                Decision::Behind => return Err(SinkError::Behind(*shard)),
                Decision::Superseded => return Err(SinkError::Superseded),
            }
        }
        Ok(pending)
    }

    /// Adds the pending records of a shard to its coverage.
    pub fn cover(&self, pending: &Pending, shard: ShardId, coverage: &mut Coverage) {
        if let Some((Position { last, .. }, after)) = pending.positions.get(&shard).zip(pending.after.get(&shard)) {
            let first = *self.firsts.get(&shard).unwrap_or(last);
            coverage.add(Covered { pass: self.pass, after: *after, first, last: *last });
        }
    }

    /// Whether a table may forget its position in a shard. A higher id may be that of a shard that this node does not know yet.
    pub fn has_expired(&self, shard: ShardId) -> bool {
        !self.shards.contains(&shard) && self.shards.last().is_some_and(|newest| shard < *newest)
    }
}

impl Pending {
    /// Whether the table lacks this record of the batch.
    pub fn has(&self, record: SequenceNumber) -> bool {
        self.after.get(&record.shard()).is_some_and(|after| Some(record.into()) > *after)
    }
}
