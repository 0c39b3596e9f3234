//! What is stored encrypted and what is not. The client's released types have no fields for this.

use std::time::Duration;

use thalweg_proto::v1;
use thalweg_types::{RecordBatch, SequenceNumber, ShardId, StreamId, StreamName, UnixMillis};
use tokio::time::timeout;

use crate::shard::read::{decode_batches, within};
use crate::transport::retry::Idempotency;
use crate::transport::{stub, version};
use crate::{
    CallError, Client, Deliveries, Position, ProduceError, ReadError, ReadOptions, ReadPage, RecordPosition, Tail,
    TailError,
};

/// A client waits for this read, so the leader must have time to answer after a local replica that is slow.
const HOME_TIMEOUT: Duration = Duration::from_millis(250);

/// A checked batch of a page, for a caller that needs no copy of each record.
#[derive(Clone, Debug)]
pub struct BatchAtRest {
    /// The decrypted records.
    pub batch: RecordBatch,
    /// The number of its first record, even if that is skipped.
    pub first: SequenceNumber,
    /// When it arrived.
    pub arrived: UnixMillis,
    /// The records at its start that are before the requested position.
    pub skip_records: usize,
    /// Whether it is stored encrypted.
    pub is_encrypted: bool,
}

/// A page whose `records` are whole batches.
pub type PageAtRest = ReadPage<BatchAtRest>;

/// A read for a caller that has reserved memory.
#[derive(Clone, Copy, Debug)]
pub struct ReservedRead {
    /// The incarnation of the stream.
    pub incarnation: StreamId,
    /// The shard.
    pub shard: ShardId,
    /// Where to start.
    pub position: Position,
    /// The size of the batches that are wanted. One batch is returned in any case, if it fits into `reserved_bytes`.
    pub wanted_bytes: u32,
    /// The page ends with the batch that reaches this number.
    pub wanted_records: usize,
    /// The size of the batches that the caller has memory for.
    pub reserved_bytes: u32,
    /// Whether an earlier page has shown that records follow. A follower in this process may then return them.
    pub is_backlog: bool,
}

impl ReservedRead {
    /// `None` if the first batch is larger than the reserved memory.
    pub async fn page(self, client: &Client, stream: &StreamName) -> Result<Option<PageAtRest>, ReadError> {
        let ReservedRead { incarnation, shard, position, reserved_bytes, .. } = self;
        let max_bytes = self.wanted_bytes.clamp(1, reserved_bytes.max(1));
        let decode = |wire| decode_batches(shard, wire, 0, self.wanted_records);
        if self.is_backlog
            && client.has_replica_at_home(stream, shard)
            && let Ok(Some(wire)) =
                timeout(HOME_TIMEOUT, client.page_at_home(incarnation, shard, position, max_bytes)).await
            && let Ok(page) = within::fitting(wire, reserved_bytes).map(decode).transpose()
        {
            return Ok(page);
        }
        let options = ReadOptions { incarnation: Some(incarnation), max_bytes, ..ReadOptions::default() };
        let wire = within::fetch(client, stream, shard, position, options, reserved_bytes).await?;
        wire.map(decode).transpose().map_err(|what| ReadError::BadAnswer { shard, what })
    }
}

/// As [`Tail::next`] with heartbeats.
pub async fn next_page_at_rest(tail: &mut Tail) -> Option<Result<PageAtRest, TailError>> {
    let decode = |shard, wire, from_index| Ok((decode_batches(shard, wire, from_index, usize::MAX)?, ()));
    Some(tail.next_decoded(&decode).await?.map(|(page, ())| page))
}

/// The result of records that were sent together.
#[derive(Debug)]
pub struct WrittenAtRest {
    /// The outcome of each record, in order.
    pub outcomes: Vec<Result<RecordPosition, ProduceError>>,
    /// How many of the records are stored encrypted.
    pub encrypted_records: usize,
    /// The indexes of the records that another attempt of their call had stored.
    pub repeated: Vec<usize>,
}

impl WrittenAtRest {
    /// Waits for the outcomes.
    pub async fn of(deliveries: Deliveries) -> WrittenAtRest {
        deliveries.outcomes.await.expect("a group reports its outcomes when it is dropped")
    }
}

/// Data that is not encrypted, although a setting suggests that it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncryptionNotice {
    /// The stream from which the data comes, if any.
    pub stream: Option<StreamName>,
    /// What is not encrypted, and the remedy.
    pub text: String,
}

/// The notices about the deliveries, triggers and lease tables that the caller may list.
pub async fn encryption_notices(client: &Client) -> Result<Vec<EncryptionNotice>, CallError> {
    let list = |channel| async move {
        version::or_default(stub::readers(channel).list_encryption_notices(v1::ListEncryptionNoticesRequest {}).await)
    };
    let notices = client.call(Idempotency::IdempotentAndSlow, list).await?.notices.into_iter();
    Ok(notices.map(|notice| EncryptionNotice { stream: notice.stream_name.parse().ok(), text: notice.text }).collect())
}
