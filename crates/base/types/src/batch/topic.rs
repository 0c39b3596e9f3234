//! The records of a topic with their partitions and offsets, from an ordinary batch or a [base batch](super::base).

use std::sync::OnceLock;

use bytes::Bytes;

use super::{BatchError, BatchOffsets, RecordBatch, RecordRef, base};
use crate::{Partition, UnixMillis};

/// A record of a topic, and its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicRecord<'a> {
    /// Its partition.
    pub partition: Partition,
    /// Its offset in the partition.
    pub offset: u64,
    /// When a leader first accepted it.
    pub arrived: UnixMillis,
    /// Its content.
    pub record: RecordRef<'a>,
}

impl TopicRecord<'_> {
    /// The time that its producer gave, or else its arrival.
    pub fn time_ms(&self) -> i64 {
        self.record.attributes.marks().producer_time_ms.unwrap_or(self.arrived.0 as i64)
    }
}

/// A valid batch of a topic, of either kind.
#[derive(Clone, Debug)]
pub struct TopicBatch(pub(super) Kind);

#[derive(Clone, Debug)]
pub(super) enum Kind {
    /// `bounds` are the positions between the records, once a selection has needed them.
    Ordinary {
        batch: RecordBatch,
        arrived: UnixMillis,
        bounds: OnceLock<Vec<u32>>,
    },
    Base {
        body: Bytes,
    },
}

impl TopicBatch {
    /// Checks a batch and all its records. `arrived` is ignored for a base batch, in which each record has its own arrival.
    pub fn parse(batch: Bytes, arrived: UnixMillis) -> Result<TopicBatch, BatchError> {
        if base::is_base(&batch) {
            return Ok(TopicBatch(Kind::Base { body: base::checked_body(&batch)? }));
        }
        let batch = RecordBatch::parse(batch)?;
        if BatchOffsets::of(batch.bytes())?.runs().next().is_none() {
            return Err(BatchError::Malformed("its records have no offsets"));
        }
        Ok(TopicBatch(Kind::Ordinary { batch, arrived, bounds: OnceLock::new() }))
    }

    /// The records in order. The offsets of each partition rise.
    pub fn records(&self) -> impl Iterator<Item = TopicRecord<'_>> {
        let (ordinary, body) = match &self.0 {
            Kind::Ordinary { batch, arrived, .. } => (Some(counted_records(batch, *arrived)), &[][..]),
            Kind::Base { body } => (None, &body[..]),
        };
        ordinary.into_iter().flatten().chain(base::records(body))
    }
}

fn counted_records(batch: &RecordBatch, arrived: UnixMillis) -> impl Iterator<Item = TopicRecord<'_>> {
    let offsets = BatchOffsets::of(batch.bytes()).expect("the offsets were checked");
    let mut runs = Vec::from_iter(offsets.runs());
    let mut places = offsets.places();
    let mut records = batch.refs();
    std::iter::from_fn(move || {
        let record = records.next()?;
        let run = &mut runs[places.next()?];
        let offset = run.first;
        run.first = offset.saturating_add(1);
        Some(TopicRecord { partition: run.partition, offset, arrived, record })
    })
}
