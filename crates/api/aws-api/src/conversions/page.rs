//! Encodes the records of GetRecords and SubscribeToShard, straight from their batches.

use bytes::Bytes;
use thalweg_aws_protocol::codec::page::{self, PageRecord};
use thalweg_aws_protocol::{Format, Struct};
use thalweg_catalog::Stream;
use thalweg_client::internal::PageAtRest;
use thalweg_memory::BulkWork;

use crate::Gateway;
use crate::actions::encryption;
use crate::actions::put::NO_PARTITION_KEY;
use crate::http::PIECE_BYTES;

/// The first records of a page, as the API shows them.
pub(crate) fn records<'p>(
    gateway: &Gateway,
    stream: &Stream,
    page: &'p PageAtRest,
    count_max: usize,
) -> Vec<PageRecord<'p>> {
    all_records(page, encryption::pretends(gateway, stream)).take(count_max).collect()
}

fn all_records(page: &PageAtRest, pretends_encryption: bool) -> impl Iterator<Item = PageRecord<'_>> {
    page.records.iter().flat_map(move |batch| {
        (0..).zip(batch.batch.refs()).skip(batch.skip_records).map(move |(place, record)| PageRecord {
            sequence_number: batch.first.later_in_batch(place),
            arrived: batch.arrived,
            data: record.data,
            partition_key: Some(record.partition_key).filter(|key| *key != NO_PARTITION_KEY),
            is_encrypted: pretends_encryption || batch.is_encrypted,
        })
    })
}

/// The size of a record for limits, quotas and metrics: its data and its key as it is stored.
pub(crate) fn counted_bytes(record: &PageRecord<'_>) -> usize {
    record.data.len() + record.partition_key.unwrap_or(NO_PARTITION_KEY).len()
}

/// The sum of [`counted_bytes`] for a whole page.
pub(crate) fn total_bytes(page: &PageAtRest) -> usize {
    all_records(page, false).map(|record| counted_bytes(&record)).sum()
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

    /// Adds records, and returns the memory that their encoding takes. Without `work` it does not wait.
    pub(crate) async fn write(&mut self, mut work: Option<BulkWork>, mut records: &[PageRecord<'_>]) -> usize {
        let mut memory_bytes = 0;
        while !records.is_empty() {
            let (piece, rest) = records.split_at(self.piece_records(records));
            if let Some(work) = &mut work {
                work.before(piece.iter().map(|record| record.encoded_bytes(self.format)).sum()).await;
            }
            let encoded = page::records(self.format, self.records, piece);
            memory_bytes += encoded.capacity();
            self.pieces.push(encoded.into());
            self.records += piece.len();
            self.bytes += piece.iter().map(counted_bytes).sum::<usize>();
            records = rest;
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
        let budget = thalweg_memory::Budget::default();
        let mut writer = PageWriter::new(Format::Json);
        let mut other = budget.bulk_work();
        other.before(usize::MAX).await;
        assert!(writer.write(Some(budget.bulk_work()), &[record; 10]).now_or_never().is_some());
        {
            let records = [record; 500];
            let mut large = std::pin::pin!(writer.write(Some(budget.bulk_work()), &records));
            assert!((0..100).all(|_| large.as_mut().now_or_never().is_none()));
            drop(other);
            large.await;
        }
        let pieces = writer.finish(&Struct::new());
        assert!(pieces.iter().all(|piece| piece.len() <= PIECE_BYTES));
        let body: serde_json::Value = serde_json::from_slice(&pieces.concat()).unwrap();
        assert_eq!(body["Records"].as_array().unwrap().len(), 510);
    }
}
