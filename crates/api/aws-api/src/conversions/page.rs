//! Encodes the records of GetRecords and SubscribeToShard, straight from their batches.
//!
//! Holds: only half of the node's threads encode large pages at once, and they yield after each piece. A write passes
//! through many tasks, and would otherwise wait for all readers of backlogs at each of them. Small pages do not queue.

use std::sync::Arc;

use bytes::Bytes;
use thalweg_aws_protocol::codec::page::{self, PageRecord};
use thalweg_aws_protocol::{Format, Struct};
use thalweg_catalog::Stream;
use thalweg_client::internal::PageAtRest;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::yield_now;

use crate::Gateway;
use crate::actions::encryption;
use crate::actions::put::NO_PARTITION_KEY;
use crate::http::PIECE_BYTES;

/// The turns in which a node encodes large pages. Cheap to clone.
#[derive(Clone)]
pub(crate) struct EncodingTurns(Arc<Semaphore>);

impl Default for EncodingTurns {
    fn default() -> EncodingTurns {
        let workers = Handle::try_current().map_or(1, |runtime| runtime.metrics().num_workers());
        EncodingTurns(Arc::new(Semaphore::new(workers.div_ceil(2))))
    }
}

/// The first records of a page, as the API shows them.
pub(crate) fn records<'p>(
    gateway: &Gateway,
    stream: &Stream,
    page: &'p PageAtRest,
    count_max: usize,
) -> Vec<PageRecord<'p>> {
    let pretends = encryption::pretends(gateway, stream);
    let of_batches = page.records.iter().flat_map(|batch| {
        (0..).zip(batch.batch.refs()).skip(batch.skip_records).map(move |(place, record)| PageRecord {
            sequence_number: batch.first.later_in_batch(place),
            arrived: batch.arrived,
            data: record.data,
            partition_key: Some(record.partition_key).filter(|key| *key != NO_PARTITION_KEY),
            is_encrypted: pretends || batch.is_encrypted,
        })
    });
    of_batches.take(count_max).collect()
}

/// The size of a record for limits, quotas and metrics: its data and its key as it is stored.
pub(crate) fn counted_bytes(record: &PageRecord<'_>) -> usize {
    record.data.len() + record.partition_key.unwrap_or(NO_PARTITION_KEY).len()
}

/// The sum of [`counted_bytes`] for a whole page.
pub(crate) fn total_bytes(page: &PageAtRest) -> usize {
    let records = page.records.iter().flat_map(|read| read.batch.refs().skip(read.skip_records));
    records.map(|record| record.data.len() + record.partition_key.len()).sum()
}

/// The body of an answer, to which records are added.
pub(crate) struct PageWriter {
    format: Format,
    pieces: Vec<Bytes>,
    pub(crate) records: usize,
    /// The sum of [`counted_bytes`].
    pub(crate) bytes: usize,
}

impl PageWriter {
    pub(crate) fn new(format: Format) -> PageWriter {
        PageWriter { format, pieces: Vec::new(), records: 0, bytes: 0 }
    }

    /// Adds records, and returns the memory that their encoding takes. Without `turns` it does not wait.
    pub(crate) async fn write(&mut self, turns: Option<&EncodingTurns>, mut records: &[PageRecord<'_>]) -> usize {
        let turn = match turns {
            Some(turns) if self.piece_records(records) < records.len() => turns.0.acquire().await.ok(),
            _ => None,
        };
        let mut memory_bytes = 0;
        while !records.is_empty() {
            let (piece, rest) = records.split_at(self.piece_records(records));
            let encoded = page::records(self.format, self.records, piece);
            memory_bytes += encoded.capacity();
            self.pieces.push(encoded.into());
            self.records += piece.len();
            self.bytes += piece.iter().map(counted_bytes).sum::<usize>();
            records = rest;
            if turn.is_some() {
                yield_now().await;
            }
        }
        memory_bytes
    }

    /// How many of these records fit into the next piece; at least one if there is any.
    fn piece_records(&self, records: &[PageRecord<'_>]) -> usize {
        let mut bytes = 0;
        let overflows = |record: &PageRecord<'_>| {
            bytes += record.encoded_bytes(self.format);
            bytes > PIECE_BYTES
        };
        records.iter().position(overflows).map_or(records.len(), |count| count.max(1))
    }

    /// The pieces of the body whose other members are `rest`.
    pub(crate) fn finish(mut self, rest: &Struct) -> Vec<Bytes> {
        self.pieces.insert(0, page::opening(self.format, self.records, rest).into());
        self.pieces.push(page::closing(self.format, rest).into());
        self.pieces
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use thalweg_types::{SequenceNumber, ShardId, UnixMillis};

    use super::*;

    #[tokio::test]
    async fn a_large_page_waits_for_its_turn_and_a_small_one_does_not() {
        let record = PageRecord {
            sequence_number: SequenceNumber::shard_start(UnixMillis(0), ShardId(0)),
            arrived: UnixMillis(0),
            data: &[7; 1_000],
            partition_key: Some("k"),
            is_encrypted: false,
        };
        let (turns, mut writer) = (EncodingTurns::default(), PageWriter::new(Format::Json));
        let taken = turns.0.acquire().await.unwrap();
        assert!(writer.write(Some(&turns), &[record; 10]).now_or_never().is_some());
        assert!(writer.write(Some(&turns), &[record; 500]).now_or_never().is_none());
        assert_eq!(writer.records, 10);
        drop(taken);
        writer.write(Some(&turns), &[record; 500]).await;
        let pieces = writer.finish(&Struct::new());
        assert!(pieces.iter().all(|piece| piece.len() <= PIECE_BYTES));
        let body: serde_json::Value = serde_json::from_slice(&pieces.concat()).unwrap();
        assert_eq!(body["Records"].as_array().unwrap().len(), 510);
    }
}
