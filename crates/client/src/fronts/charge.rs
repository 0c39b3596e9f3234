//! Counting reads and writes against a shard's limits, at the shard's leader.
//!
//! The limits bind the Kinesis front and other callers that ask: they charge the leader before they write or read,
//! and report the size of a page afterwards. A charge itself writes and reads nothing.

use std::time::Duration;

use thalweg_catalog::ShardLimits;
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1;
use thalweg_proto::wire;
use thalweg_types::{ShardId, StreamName};

use crate::client::Client;
use crate::transport::leader_call::ask_leader;
use crate::transport::retry::CallError;
use crate::transport::stub;

/// Writes or reads to count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Charge {
    /// The size of each record to write, data and partition key together, in bytes.
    pub records: Vec<u32>,
    /// Whether a page will be read.
    pub reads: bool,
    /// Bytes that have been read. They are counted even if the charge is refused.
    pub bytes_read: u64,
}

/// The leader's answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Charged {
    /// Indexes of the records that exceed the limits. The other records are counted.
    pub refused_records: Vec<u32>,
    /// Whether the read exceeds the limits.
    pub read_refused: bool,
}

#[doc(hidden)]
impl Client {
    /// Counts use of a shard against `limits`. Retries for at most `timeout`. If an answer is lost, the charge may be
    /// counted twice.
    pub async fn charge(
        &self,
        stream: &StreamName,
        shard: ShardId,
        limits: &ShardLimits,
        charge: Charge,
        timeout: Duration,
    ) -> Result<Charged, CallError> {
        let limits = wire::to_shard_limits(limits);
        let charged = ask_leader(self, stream, shard, timeout, |stream_id, line| {
            let request = v1::ChargeRequest {
                shard: Some(to_shard_ref(stream_id, shard)),
                limits: Some(limits),
                record_bytes: charge.records.clone(),
                reads: charge.reads,
                bytes_read: charge.bytes_read,
            };
            async move { stub::records(line).charge(request).await }
        });
        let v1::ChargeResponse { refused_records, read_refused } = charged.await?;
        Ok(Charged { refused_records, read_refused })
    }
}
