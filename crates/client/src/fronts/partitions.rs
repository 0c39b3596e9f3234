//! The partitions of topics, for the nodes that serve Kafka's clients and for backups.
//!
//! Every call goes to the leader of a shard, unless it names a node. Records that the leader cannot read come from a follower.

use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_catalog::{Shard, Stream};
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::errors::Reason;
use thalweg_proto::v1;
use thalweg_types::{Partition, PartitionRange, ShardId, StreamName};
use tokio::sync::Notify;

use super::home::without_copies;
use crate::transport::call::ask_line_at;
use crate::transport::leader_call::{ask_leader, at_leader, shard_of};
use crate::transport::{stub, version};
use crate::{CallError, Client};

/// Calls about the partitions of one stream.
#[derive(Clone, Debug)]
pub struct PartitionCalls {
    client: Client,
    stream: StreamName,
    timeout: Duration,
}

/// The offsets that the partitions of a shard have from one position to their ends.
#[derive(Clone, Debug)]
pub struct OffsetRanges {
    shard: ShardId,
    partitions: Option<PartitionRange>,
    found: v1::FindOffsetsResponse,
}

impl OffsetRanges {
    /// The offsets of one partition. Fails if the shard has not reported that partition.
    pub fn of(&self, partition: Partition) -> Result<Range<u64>, CallError> {
        let place = self.partitions.as_ref().and_then(|own| own.place(partition));
        let offsets = place.and_then(|place| Some(*self.found.offsets.get(place)?..*self.found.ends.get(place)?));
        offsets.ok_or_else(|| CallError::BadAnswer(format!("{} did not report partition {partition}", self.shard)))
    }

    /// Whether the shard has ended, so that later records are in its children.
    pub fn is_sealed(&self) -> bool {
        self.found.is_sealed
    }

    /// Whether the position is the index of a batch that has been compacted, so that its offsets are unknown.
    pub fn is_compacted(&self) -> bool {
        self.found.offsets.is_empty() && self.found.has_base
    }

    /// Whether the shard has a base, so that these offsets include the records of its ancestors.
    pub fn has_base(&self) -> bool {
        self.found.has_base
    }
}

#[doc(hidden)]
impl Client {
    /// The partitions of a stream. Each call tries for `timeout`.
    pub fn partitions(&self, stream: &StreamName, timeout: Duration) -> PartitionCalls {
        PartitionCalls { client: self.clone(), stream: stream.clone(), timeout }
    }
}

impl PartitionCalls {
    /// Reads the batches with the next records of some partitions.
    pub async fn read(&self, request: v1::ReadPartitionsRequest) -> Result<v1::ReadPartitionsResponse, CallError> {
        let (attempts, failed) = (AtomicU32::new(0), Notify::new());
        let at_leader = ask_leader(&self.client, &self.stream, shard_of(request.shard), self.timeout, |_, line| {
            if attempts.fetch_add(1, Relaxed) == 1 {
                failed.notify_one();
            }
            let request = request.clone();
            async move { stub::partitions(line).read_partitions(without_copies(request)).await }
        });
        let after_failure = async {
            failed.notified().await;
            self.read_from_followers(&request).await
        };
        let error = tokio::select! {
            biased;
            answer = at_leader => match answer {
                Err(error) if error.reason() == Some(Reason::CorruptData) => error,
                answer => return answer,
            },
            Some(answer) = after_failure => return Ok(answer),
        };
        self.read_from_followers(&request).await.ok_or(error)
    }

    /// The leader only confirms how far a follower must have applied the log, for which it needs no disk.
    fn read_from_followers<'a>(
        &'a self,
        request: &'a v1::ReadPartitionsRequest,
    ) -> BoxFuture<'a, Option<v1::ReadPartitionsResponse>> {
        let shard = shard_of(request.shard);
        Box::pin(async move {
            request.partitions.first()?;
            let confirmation = v1::ReadPartitionsRequest { shard: request.shard, ..Default::default() };
            let follower_index =
                at_leader!(self, shard, partitions.read_partitions, confirmation).ok()?.confirmed_index;
            let image = self.client.routing(&self.stream).image()?;
            let is_follower =
                |node: &String| image.has_replica_at(shard, node) && image.leader_address(shard) != Some(node);
            for follower in image.candidates(shard).into_iter().filter(is_follower) {
                let request = v1::ReadPartitionsRequest { follower_index: Some(follower_index?), ..request.clone() };
                if let Ok(answer) = self.read_at(&follower, request).await {
                    return Some(answer);
                }
            }
            None
        })
    }

    /// As [`read`](Self::read), with one attempt at one node.
    pub async fn read_at(
        &self,
        address: &str,
        request: v1::ReadPartitionsRequest,
    ) -> Result<v1::ReadPartitionsResponse, CallError> {
        let read = |channel| async move { stub::partitions(channel).read_partitions(without_copies(request)).await };
        let deadline = tokio::time::Instant::now() + self.timeout;
        ask_line_at(&self.client, address, "records", deadline, read).await.map_err(CallError::Refused)
    }

    /// The offsets of all partitions of a shard at a position.
    pub async fn offsets(&self, request: v1::FindOffsetsRequest) -> Result<v1::FindOffsetsResponse, CallError> {
        at_leader!(self, shard_of(request.shard), partitions.find_offsets, request)
    }

    /// As [`offsets`](Self::offsets), for a caller that looks up single partitions of a shard of `topic`.
    pub async fn offset_ranges(
        &self,
        topic: &Stream,
        shard: &Shard,
        at: v1::position::At,
    ) -> Result<OffsetRanges, CallError> {
        let request = v1::FindOffsetsRequest {
            shard: Some(to_shard_ref(topic.id, shard.id)),
            position: Some(v1::Position { at: Some(at) }),
        };
        let found = self.offsets(request).await?;
        Ok(OffsetRanges { shard: shard.id, partitions: topic.partitions_of(shard), found })
    }

    /// The first record of a partition whose time is not below a given one.
    #[allow(clippy::clone_on_copy, reason = "the macro serves all requests")]
    pub async fn first_since(&self, request: v1::FindTimeRequest) -> Result<v1::FindTimeResponse, CallError> {
        at_leader!(self, shard_of(request.shard), partitions.find_time, request)
    }

    /// The first record of a partition that has its highest time.
    #[allow(clippy::clone_on_copy, reason = "the macro serves all requests")]
    pub async fn highest_time(&self, request: v1::FindHighestTimeRequest) -> Result<v1::FindTimeResponse, CallError> {
        at_leader!(self, shard_of(request.shard), partitions.find_highest_time, request)
    }

    /// Deletes the records of partitions below their new start offsets.
    pub async fn delete_records(
        &self,
        request: v1::DeleteRecordsRequest,
    ) -> Result<v1::DeleteRecordsResponse, CallError> {
        at_leader!(self, shard_of(request.shard), partitions.delete_records, request)
    }

    /// The start offsets that [`delete_records`](Self::delete_records) has set in a shard.
    pub async fn start_offsets(&self, request: v1::ListStartOffsetsRequest) -> Result<Vec<v1::StartOffset>, CallError> {
        let list = move |_, channel| async move {
            version::or_default(stub::partitions(channel).list_start_offsets(request).await)
        };
        Ok(ask_leader(&self.client, &self.stream, shard_of(request.shard), self.timeout, list).await?.starts)
    }

    /// Saves positions of a group.
    pub async fn commit(&self, request: v1::CommitOffsetsRequest) -> Result<(), CallError> {
        at_leader!(self, shard_of(request.shard), partitions.commit_offsets, request).map(drop)
    }

    /// The positions of a group in a shard.
    pub async fn commits(&self, request: v1::ListCommitsRequest) -> Result<Vec<v1::OffsetCommit>, CallError> {
        Ok(at_leader!(self, shard_of(request.shard), partitions.list_commits, request)?.commits)
    }

    /// The newest batches of a producer in a shard.
    pub async fn producer(
        &self,
        request: v1::DescribeProducerRequest,
    ) -> Result<v1::DescribeProducerResponse, CallError> {
        at_leader!(self, shard_of(request.shard), partitions.describe_producer, request)
    }
}
