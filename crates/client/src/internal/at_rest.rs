//! What is stored encrypted and what is not. The client's released types have no fields for this.

use thalweg_proto::v1;
use thalweg_types::{SequenceNumber, ShardId, StreamName};

use crate::shard::read::{decode, within};
use crate::transport::retry::Idempotency;
use crate::transport::{stub, version};
use crate::{
    CallError, Client, Deliveries, Position, ProduceError, ReadError, ReadOptions, ReadPage, RecordPosition, Tail,
    TailError,
};

/// The log indexes of the batches in a page that are stored encrypted, in ascending order.
#[derive(Clone, Debug, Default)]
pub struct EncryptedBatches(Vec<u64>);

impl EncryptedBatches {
    pub(crate) fn of(page: &v1::ReadResponse) -> EncryptedBatches {
        EncryptedBatches(page.batches.iter().filter(|stored| stored.encrypted).map(|stored| stored.index).collect())
    }

    /// Whether this record of the page is stored encrypted.
    pub fn contains(&self, record: SequenceNumber) -> bool {
        self.0.binary_search(&record.raft_index()).is_ok()
    }
}

/// A page, and which of its records are stored encrypted.
#[derive(Clone, Debug)]
pub struct PageAtRest {
    /// The decrypted records.
    pub page: ReadPage,
    /// The batches that the node has decrypted.
    pub encrypted: EncryptedBatches,
}

impl PageAtRest {
    /// As [`Client::read_page_within`].
    pub async fn read_within(
        client: &Client,
        stream: &StreamName,
        shard: ShardId,
        position: Position,
        options: ReadOptions,
        records_max: usize,
    ) -> Result<Option<PageAtRest>, ReadError> {
        within::read(client, stream, shard, position, options, records_max).await
    }

    /// As [`Tail::next`] with heartbeats.
    pub async fn next_of(tail: &mut Tail) -> Option<Result<PageAtRest, TailError>> {
        let decode_page = |shard, page: v1::ReadResponse, from_index| {
            let encrypted = EncryptedBatches::of(&page);
            Ok((decode(shard, page, from_index)?, encrypted))
        };
        Some(tail.next_decoded(&decode_page).await?.map(|(page, encrypted)| PageAtRest { page, encrypted }))
    }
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
