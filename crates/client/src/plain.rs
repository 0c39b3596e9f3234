//! Calls in which a node does the work, as for the libraries of other languages: reading with a filter, and writing numbered
//! requests. Other programs use [`Client::consumer`] and [`Client::producer`], which go to the leaders directly.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use thalweg_catalog::{FeatureLevel, GroupStart};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::heartbeat::HEARTBEATS_HEADER;
pub use thalweg_proto::v1::error::Reason as PutReason;
pub use thalweg_proto::v1::seek_partition_request::At as SeekTo;
use thalweg_proto::v1::{FollowEnd, FollowPosition, FollowRequest, FollowResponse, follow_end};
pub use thalweg_proto::v1::{PutRecord, PutRequest, PutResult, SeekPartitionRequest, SeekPartitionResponse};
use thalweg_proto::wire;
use thalweg_proto::zone::REDIRECT_HEADER;
use thalweg_types::{ShardId, StreamName, UnixMillis};
use tonic::Streaming;
use tonic::metadata::MetadataValue;

use crate::client::Client;
use crate::internal::KeyProblem;
use crate::transport::backoff::Backoff;
use crate::transport::retry::{CallError, Idempotency, is_broken_connection};
use crate::transport::{stub, version};
use crate::user_record::UserRecord;

/// What a [`Follow`] reads.
#[derive(Clone, Debug)]
pub struct FollowOptions {
    /// Where it begins.
    pub start: GroupStart,
    /// It ends before the records that arrived then or later, or with `Some(None)` after the newest one.
    pub end: Option<Option<UnixMillis>>,
    /// The one shard to read.
    pub shard: Option<ShardId>,
    /// A condition of SQL. The node sends only the records that meet it; one of an earlier version sends all.
    pub filter: String,
    /// Whether packed records stay packed.
    pub whole_records: bool,
}

/// Records that a node reads and filters. If the node fails, another one continues.
#[derive(Debug)]
pub struct Follow {
    client: Client,
    request: FollowRequest,
    positions: BTreeMap<u32, FollowPosition>,
    responses: Option<Streaming<FollowResponse>>,
    /// Shown until reading has got further.
    trouble: Option<Arc<WireError>>,
    /// The problem in the last heartbeat.
    reported: Option<Arc<WireError>>,
}

impl Client {
    /// Lets a node read a stream. Nothing is sent before [`Follow::next`].
    pub fn follow(&self, stream: &StreamName, options: FollowOptions) -> Follow {
        let at = |time: Option<UnixMillis>| {
            time.map_or(follow_end::At::Now(true), |time| follow_end::At::AtTimestampMs(time.0))
        };
        let request = FollowRequest {
            stream_name: stream.to_string(),
            start: Some(wire::to_group_start(options.start)),
            end: options.end.map(|time| FollowEnd { at: Some(at(time)), positions: Vec::new() }),
            shard: options.shard.map(|shard| shard.0),
            filter: options.filter,
            whole_records: options.whole_records,
            ..FollowRequest::default()
        };
        Follow {
            client: self.clone(),
            request,
            positions: BTreeMap::new(),
            responses: None,
            trouble: None,
            reported: None,
        }
    }

    /// Finds the shard and the position at which to read a partition of a topic from an offset.
    pub async fn seek_partition(&self, request: SeekPartitionRequest) -> Result<SeekPartitionResponse, CallError> {
        let seek = |line| {
            let request = request.clone();
            async move { version::or_not_upgraded(stub::plain(line).seek_partition(request).await, "reads by offset") }
        };
        self.call(Idempotency::Idempotent, seek).await
    }

    /// Writes a request once, although it may be sent again: the shards recognise its producer id and its number.
    pub async fn put_numbered(&self, request: PutRequest) -> Result<Vec<PutResult>, CallError> {
        let is_retry = AtomicBool::new(request.is_retry);
        let put = |line| {
            let is_retry = is_retry.swap(true, Ordering::Relaxed);
            let request = PutRequest { is_retry, ..request.clone() };
            async move { stub::plain(line).put(request).await }
        };
        Ok(self.call(Idempotency::Idempotent, put).await?.results)
    }
}

fn may_pass(reason: Reason) -> bool {
    matches!(reason, Reason::Unavailable | Reason::Timeout)
}

impl Follow {
    /// The next records, which may be none; `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Vec<UserRecord>>, CallError> {
        let mut backoff = Backoff::seeded(self.client.random().seed());
        loop {
            let responses = match self.responses.take() {
                Some(responses) => responses,
                None => match self.open().await {
                    // A reader that has begun waits for its cluster to come back.
                    Err(error) if self.request.stream_id != 0 && error.reason().is_none_or(may_pass) => {
                        tokio::time::sleep(backoff.next_for_other_node()).await;
                        continue;
                    }
                    opened => opened?,
                },
            };
            let status = match self.responses.insert(responses).message().await {
                Ok(Some(FollowResponse { heartbeat: Some(heartbeat), .. })) => {
                    let show = |problem| self.client.read_trouble.show(WireError::new(Reason::Unavailable, problem));
                    self.reported = Some(heartbeat.problem).filter(|problem| !problem.is_empty()).map(show);
                    continue;
                }
                Ok(response) => return response.map(|response| self.take(response)).transpose(),
                Err(status) => status,
            };
            self.responses = None;
            let error = WireError::from_status(&status);
            if !is_broken_connection(&status) && !may_pass(error.reason) {
                return Err(CallError::Refused(error));
            }
            if error.is_tiered() || KeyProblem::of(&error).is_some() {
                self.trouble = Some(self.client.read_trouble.show(error));
            }
            tokio::time::sleep(backoff.next_for_other_node()).await;
        }
    }

    async fn open(&self) -> Result<Streaming<FollowResponse>, CallError> {
        let needs = self.request.end.is_some().then_some((FeatureLevel::JOBS, "filtered reads with an end position"));
        // Only the first attempt may be redirected, because the node in the client's zone may be unreachable.
        let may_redirect = AtomicBool::new(self.client.reads_nearby);
        let follow = |line| {
            let request =
                FollowRequest { positions: self.positions.values().copied().collect(), ..self.request.clone() };
            let mut request = tonic::Request::new(request);
            request.metadata_mut().insert(HEARTBEATS_HEADER, MetadataValue::from_static("1"));
            if may_redirect.swap(false, Ordering::Relaxed) {
                request.metadata_mut().insert(REDIRECT_HEADER, MetadataValue::from_static("1"));
            }
            async move { stub::plain(version::checked(line, needs).await?).follow(request).await }
        };
        self.client.call(Idempotency::Idempotent, follow).await
    }

    /// Notes where another node would continue, and returns the records.
    fn take(&mut self, response: FollowResponse) -> Result<Vec<UserRecord>, CallError> {
        let FollowResponse { records, positions, stream_id, ends, .. } = response;
        let shard = ShardId(positions.first().map_or(0, |position| position.shard));
        if positions.iter().any(|position| self.positions.get(&position.shard) != Some(position)) {
            self.trouble = None;
        }
        self.positions.extend(positions.into_iter().map(|position| (position.shard, position)));
        self.request.stream_id = stream_id;
        if let Some(end) = self.request.end.as_mut().filter(|end| end.positions.is_empty()) {
            end.positions = ends;
        }
        records.into_iter().map(|record| UserRecord::from_wire(shard, record).map_err(CallError::Refused)).collect()
    }
}
