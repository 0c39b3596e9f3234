//! The sizes of streams, deleting their oldest records, and what readers lose by a deletion.

use std::collections::BTreeMap;

pub use thalweg_catalog::{JobKind, SizeLimit, UnhandledRecords, WhenFull};
use thalweg_proto::errors::WireError;
pub use thalweg_proto::v1::preview_loss_request::Subject as LossSubject;
pub use thalweg_proto::v1::{CompactionState, RetentionPreview, StreamSize};
use thalweg_proto::{v1, wire};
use thalweg_types::{StreamId, StreamName, UnixMillis};
use tokio::time::Instant;

use crate::transport::call::ask_line_at;
use crate::transport::retry::{CallChannel, CallError, Idempotency};
use crate::transport::stub;
use crate::{Client, Streams};

/// From this `tiering_behind_seconds` on, a stream is behind by more than its normal course explains: records wait up to
/// two minutes for the cluster to renew its claim to the storage.
pub const TIERING_BEHIND_SECS_MIN: u64 = 120;

/// The outcome of a trim.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Trimmed {
    /// By how much the stream has shrunk.
    pub bytes: u64,
    /// What is left.
    pub size: StreamSize,
    /// What readers had not handled.
    pub lost: Vec<UnhandledRecords>,
    /// Shards that have not confirmed the trim in time. They carry it out when they have a majority.
    pub pending_shards: u32,
}

/// What readers would lose.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LossPreview {
    /// The readers that have not handled everything.
    pub lost: Vec<UnhandledRecords>,
    /// Those of their groups that the nodes work on now.
    pub working_groups: Vec<String>,
    /// When it was counted, by the clock of the cluster.
    pub at: UnixMillis,
}

macro_rules! call {
    ($self:ident, $repeat:ident, $method:ident, $request:expr) => {{
        let request = $request;
        let call = |line: CallChannel| {
            let request = request.clone();
            async move { stub::sizes(line).$method(request).await }
        };
        $self.client().call(Idempotency::$repeat, call).await
    }};
}

impl Streams {
    /// The size of a stream.
    pub async fn size(&self, name: &StreamName) -> Result<StreamSize, CallError> {
        let request = v1::DescribeSizesRequest { stream_name: name.to_string(), retention_hours: 0 };
        let size = call!(self, Idempotent, describe_sizes, request)?.streams.pop();
        size.ok_or_else(|| CallError::BadAnswer("the size is missing from the response".to_owned()))
    }

    /// Estimates what a change to this retention would delete. `None` if the node is of a release that cannot do so.
    pub async fn preview_retention(
        &self,
        name: &StreamName,
        hours: u32,
    ) -> Result<Option<RetentionPreview>, CallError> {
        let request = v1::DescribeSizesRequest { stream_name: name.to_string(), retention_hours: hours };
        Ok(call!(self, Idempotent, describe_sizes, request)?.retention)
    }

    /// The sizes of all streams.
    pub async fn sizes(&self) -> Result<BTreeMap<StreamId, StreamSize>, CallError> {
        let sizes = call!(self, Idempotent, describe_sizes, v1::DescribeSizesRequest::default())?.streams;
        Ok(sizes.into_iter().map(|size| (StreamId(size.stream_id), size)).collect())
    }

    /// Deletes the records that arrived before a time, also those that a job holds.
    pub async fn trim(&self, name: &StreamName, before: UnixMillis) -> Result<Trimmed, CallError> {
        let request =
            v1::TrimStreamRequest { stream_name: name.to_string(), before_ms: before.0, stream_id: self.stream_id() };
        let answer = call!(self, IdempotentAndSlow, trim_stream, request)?;
        Ok(Trimmed {
            bytes: answer.trimmed_bytes,
            size: answer.size.unwrap_or_default(),
            lost: answer.lost.into_iter().map(wire::unhandled).collect(),
            pending_shards: answer.pending_shards,
        })
    }

    /// What readers would lose if a stream or a job were deleted, or only the records before a time.
    pub async fn preview_loss(&self, of: LossSubject, before: Option<UnixMillis>) -> Result<LossPreview, CallError> {
        let request = v1::PreviewLossRequest { subject: Some(of), before_ms: before.map(|time| time.0) };
        let answer = call!(self, IdempotentAndSlow, preview_loss, request)?;
        let lost = answer.lost.into_iter().map(wire::unhandled).collect();
        Ok(LossPreview { lost, working_groups: answer.working_groups, at: UnixMillis(answer.now_ms) })
    }
}

impl Client {
    /// For nodes: asks the node at `address` about the shards that it leads, once.
    #[doc(hidden)]
    pub async fn measure_shards(
        &self,
        address: &str,
        request: v1::MeasureShardsRequest,
        deadline: Instant,
    ) -> Result<Vec<v1::ShardSize>, WireError> {
        let ask = |line| async move { stub::sizes(line).measure_shards(request).await };
        Ok(ask_line_at(self, address, "sizes", deadline, ask).await?.shards)
    }
}
