//! Writes and looks up the records of calls that an AWS SDK may retry.

use std::time::Duration;

use bytes::Bytes;
use thalweg_proto::convert::{sequence_number, to_shard_ref};
use thalweg_proto::v1::{AppendRequest, AppendResponse, ListCallsRequest};
use thalweg_types::calls::{BatchCalls, CallAttempt};
use thalweg_types::{Record, ShardId, StreamId, StreamName};

use crate::transport::leader_call::ask_leader;
use crate::transport::stub;
use crate::{CallError, Client, Deliveries, ProduceError, Producer, RecordPosition};

/// How long the shared producers of a node retry a record. It is less than the 10 s after which some AWS SDKs give up a
/// call, so that the caller learns the outcome.
pub const DELIVERY_DEADLINE: Duration = Duration::from_secs(8);

/// The origin of records that are sent together.
#[derive(Debug)]
pub struct SentCall {
    /// The request that contains them.
    pub attempt: CallAttempt,
    /// The index of each record in that request.
    pub places: Vec<u16>,
}

/// A record that another attempt of its call has stored.
#[derive(Clone, Copy, Debug)]
pub struct RepeatedRecord {
    /// Its index in the batch or the lookup.
    pub record: usize,
    /// Where it is stored.
    pub position: RecordPosition,
    /// Whether it is stored encrypted.
    pub is_encrypted: bool,
}

impl RepeatedRecord {
    /// Those of a response, by rising index.
    pub(crate) fn all_of(response: &AppendResponse) -> Vec<RepeatedRecord> {
        let parsed = response.repeated_records.iter().filter_map(|repeated| {
            let sequence_number = sequence_number(&repeated.sequence_number).ok()?;
            let position = RecordPosition { shard: sequence_number.shard(), sequence_number };
            Some(RepeatedRecord { record: repeated.record as usize, position, is_encrypted: repeated.encrypted })
        });
        parsed.collect()
    }
}

/// As [`Producer::send_all`]. A record that another attempt of the call has stored receives its original position.
pub async fn send(
    producer: &Producer,
    records: Vec<Record>,
    call: Option<SentCall>,
) -> Result<Deliveries, ProduceError> {
    producer.send_call(records, call).await
}

/// A shard that is queried about calls.
pub struct CallShard<'a> {
    /// The client of the node.
    pub client: &'a Client,
    /// The shard's stream.
    pub stream: &'a StreamName,
    /// The incarnation of that stream.
    pub stream_id: StreamId,
    /// The shard.
    pub shard: ShardId,
    /// How long a query is retried.
    pub timeout: Duration,
}

impl CallShard<'_> {
    /// Finds the records that other attempts have stored, without writing any.
    pub async fn find(&self, calls: &BatchCalls) -> Result<Vec<RepeatedRecord>, CallError> {
        let shard = Some(to_shard_ref(self.stream_id, self.shard));
        let found = ask_leader(self.client, self.stream, self.shard, self.timeout, |_, line| {
            let request = AppendRequest { shard, calls: calls.bytes().clone(), ..AppendRequest::default() };
            async move { stub::records(line).append(request).await }
        });
        Ok(RepeatedRecord::all_of(&found.await?))
    }

    /// The encoded call table of a sealed shard.
    pub async fn table(&self) -> Result<Bytes, CallError> {
        let shard = Some(to_shard_ref(self.stream_id, self.shard));
        let listed = ask_leader(self.client, self.stream, self.shard, self.timeout, |_, line| async move {
            stub::partitions(line).list_calls(ListCallsRequest { shard }).await
        });
        Ok(listed.await?.table)
    }
}
