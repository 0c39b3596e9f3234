//! Pages whose batches stay as they are stored, for a node whose client opens them itself.
//!
//! Holds: an unopened batch has a correct checksum, and all its records are at or after the position of the tail.

use bytes::Bytes;
use thalweg_proto::v1;
use thalweg_types::{BatchError, BatchSummary, RecordBatch, SequenceNumber, ShardId, UnixMillis};

use crate::ConsumedRecord;
use crate::shard::read::{ReadPage, decode, records_of};
use crate::shard::tail::{Tail, TailError};
use crate::user_record::UserRecord;

/// The size of a page from the node's own replica while batches stay unopened. A tail at a leader holds as much in its
/// window. Opened records can take many times their size, so their pages stay small.
const HOME_PAGE_BYTES: u32 = 1024 * 1024;

/// A record batch as it lies in a shard.
#[derive(Clone, Debug)]
pub struct UnopenedBatch {
    /// The sequence number of its first record.
    pub first: SequenceNumber,
    /// When the shard's leader accepted it.
    pub arrived: UnixMillis,
    /// What its header tells.
    pub summary: BatchSummary,
    bytes: Bytes,
}

impl UnopenedBatch {
    /// Bytes of all its data, keys and attributes, before compression.
    pub fn counted_bytes(&self) -> usize {
        thalweg_types::compression::counted_bytes(&self.bytes, self.summary.record_count as usize)
    }

    /// Its records.
    pub fn open(&self) -> Result<Vec<ConsumedRecord>, BatchError> {
        Ok(self.open_with_headers()?.into_iter().map(Into::into).collect())
    }

    /// Its records with their headers.
    pub fn open_with_headers(&self) -> Result<Vec<UserRecord>, BatchError> {
        Ok(records_of(&RecordBatch::parse(self.bytes.clone())?, self.first, self.arrived).collect())
    }
}

impl From<UnopenedBatch> for v1::UnopenedBatch {
    fn from(UnopenedBatch { first, arrived, bytes, .. }: UnopenedBatch) -> v1::UnopenedBatch {
        v1::UnopenedBatch { first_sequence_number: first.to_string(), arrived_ms: arrived.0, batch: bytes }
    }
}

#[doc(hidden)]
impl Tail {
    /// The next page, also if it is empty. If all its batches `may_stay` unopened, they come in place of its records.
    pub async fn next_unopened(
        &mut self,
        may_stay: impl Fn(&BatchSummary) -> bool + Sync,
    ) -> Option<Result<(ReadPage, Vec<UnopenedBatch>), TailError>> {
        Some(
            self.next_unopened_with_headers(may_stay).await?.map(|(page, unopened)| (page.without_headers(), unopened)),
        )
    }

    /// As [`Tail::next_unopened`], with the headers of the records.
    pub async fn next_unopened_with_headers(
        &mut self,
        may_stay: impl Fn(&BatchSummary) -> bool + Sync,
    ) -> Option<Result<(ReadPage<UserRecord>, Vec<UnopenedBatch>), TailError>> {
        let decode_rest = |shard, mut page: v1::ReadResponse, from_index| {
            let unopened = unopened(shard, &page, from_index, &may_stay);
            if unopened.is_some() {
                page.batches.clear();
            }
            Ok((decode(shard, page, from_index)?, unopened.unwrap_or_default()))
        };
        let next = self.next_decoded(&decode_rest).await?;
        let is_unopened = next.as_ref().is_ok_and(|(_, unopened)| !unopened.is_empty());
        self.set_home_page_bytes(if is_unopened { HOME_PAGE_BYTES } else { 0 });
        Some(next)
    }
}

/// `None` if one of the batches has to be opened. That includes a damaged one, of which [`decode`] names the fault.
fn unopened(
    shard: ShardId,
    page: &v1::ReadResponse,
    from_index: u64,
    may_stay: &impl Fn(&BatchSummary) -> bool,
) -> Option<Vec<UnopenedBatch>> {
    let one = |stored: &v1::StoredBatch| {
        let is_wanted = stored.index >= from_index && stored.skip_records == 0;
        // The header decides first, because a batch that is opened has its checksum checked then.
        BatchSummary::of_header(&stored.batch).ok().filter(|summary| is_wanted && may_stay(summary))?;
        let summary = BatchSummary::of(&stored.batch).ok()?;
        let arrived = UnixMillis(stored.arrived_ms);
        let first = SequenceNumber::new(UnixMillis(page.shard_created_ms), shard, stored.index, 0, arrived);
        Some(UnopenedBatch { first, arrived, summary, bytes: stored.batch.clone() })
    };
    page.batches.iter().map(one).collect()
}

#[cfg(test)]
mod tests {
    use thalweg_types::{BatchBuilder, Record};

    use super::*;

    const SHARD: ShardId = ShardId(3);

    /// With two records at each of the indexes 4 and 5.
    fn page() -> v1::ReadResponse {
        let stored = |index| {
            let mut builder = BatchBuilder::with_capacity(0);
            ["a", "b"].into_iter().for_each(|key| builder.push(&Record::new(key, vec![7; 500])).unwrap());
            let batch = builder.finish().unwrap().into_compressed().bytes().clone();
            v1::StoredBatch { index, arrived_ms: 9_000, skip_records: 0, batch, encrypted: false }
        };
        v1::ReadResponse { batches: vec![stored(4), stored(5)], shard_created_ms: 1_000, ..Default::default() }
    }

    #[test]
    fn unopened_batches_have_the_records_of_their_page() {
        let batches = unopened(SHARD, &page(), 4, &|_| true).unwrap();
        let records: Vec<_> = batches.iter().flat_map(|batch| batch.open_with_headers().unwrap()).collect();
        assert_eq!(records, decode::<UserRecord>(SHARD, page(), 4).unwrap().records);
    }

    #[test]
    fn a_page_is_opened_if_a_batch_is_damaged_or_not_wanted_as_a_whole() {
        let (mut begun, mut damaged) = (page(), page());
        begun.batches[0].skip_records = 1;
        let mut bytes = damaged.batches[1].batch.to_vec();
        bytes[70] ^= 1;
        damaged.batches[1].batch = bytes.into();
        assert!(unopened(SHARD, &begun, 0, &|_| true).is_none());
        assert!(unopened(SHARD, &damaged, 0, &|_| true).is_none());
        assert!(unopened(SHARD, &page(), 5, &|_| true).is_none());
        assert!(unopened(SHARD, &page(), 0, &|_| false).is_none());
    }
}
