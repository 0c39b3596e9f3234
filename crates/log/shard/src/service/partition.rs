//! The PartitionService: reads by offset, commits and producers, for the nodes that serve Kafka's clients.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::convert;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::partition_service_server::{PartitionService, PartitionServiceServer};
use thalweg_proto::v1::{
    CommitOffsetsRequest, CommitOffsetsResponse, DescribeProducerRequest, DescribeProducerResponse, FindOffsetsRequest,
    FindOffsetsResponse, FindTimeRequest, FindTimeResponse, ListCommitsRequest, ListCommitsResponse, OffsetCommit,
    PartitionProgress, PartitionRead, ProducerBatch, ProducerTag, ReadPartitionsRequest, ReadPartitionsResponse,
};
use thalweg_types::Partition;
use thalweg_types::compression::uncompressed_len;
use thalweg_types::limits::COMMIT_TEXT_BYTES_MAX;
use tonic::{Request, Response, Status};

use super::cursor::consumer_group_key;
use super::{Directory, LeaderCheck, position};
use crate::command::EntryFacts;
use crate::cursor::Commit;
use crate::host::ShardHost;
use crate::read::ReadError;
use crate::replica::Replica;
use crate::topic::commits::METADATA_BYTES_PER_SHARD_MAX;
use crate::topic::read::Progress;

const READ_BYTES_MAX: usize = 8 * 1024 * 1024;
const READ_WAIT_MAX: Duration = Duration::from_secs(30);

/// Answers the nodes that serve Kafka's clients.
#[derive(Clone)]
pub struct PartitionApi(LeaderCheck);

/// The service for the shards of this host.
pub fn partition_service(host: ShardHost, directory: Arc<dyn Directory>) -> PartitionServiceServer<PartitionApi> {
    PartitionServiceServer::new(PartitionApi(LeaderCheck::new(host, directory)))
}

impl PartitionApi {
    fn answer<T>(&self, replica: &Replica, answer: Result<T, ReadError>) -> Result<Response<T>, Status> {
        Ok(Response::new(answer.map_err(|error| self.0.read_error(replica, error))?))
    }
}

/// Returns when a partition has a record at its offset, the shard is sealed, or the time is over.
async fn wait_for_records(replica: &Replica, wanted: &[PartitionRead], wait: Duration) {
    let spec = replica.spec();
    let Some(shard) = spec.topic.as_ref().filter(|_| !wait.is_zero()) else { return };
    let has_news = |_: &u64| {
        replica.state().with(|state| {
            let end = |read: &PartitionRead| state.partitions().get(shard, read.partition as Partition).offset;
            state.sealed().is_some() || wanted.iter().any(|read| read.max_bytes > 0 && read.offset < end(read))
        })
    };
    let _ = tokio::time::timeout(wait, replica.applied_changes().wait_for(has_news)).await;
}

async fn read(replica: &Replica, request: ReadPartitionsRequest) -> Result<ReadPartitionsResponse, ReadError> {
    let wanted = request.partitions;
    wait_for_records(replica, &wanted, Duration::from_millis(request.wait_ms.into()).min(READ_WAIT_MAX)).await;
    let mut view = replica.topic().await?;
    let places = wanted.iter().map(|read| view.place(read.partition)).collect::<Result<Vec<_>, _>>()?;
    let is_beyond =
        |(read, place): (&PartitionRead, &usize)| read.max_bytes > 0 && read.offset > view.ends[*place].offset;
    // The caller tells its client that the offset does not exist. A leader that was replaced cannot know that.
    if wanted.iter().zip(&places).any(is_beyond) {
        replica.read_barrier().await?;
        view = replica.topic().await?;
    }
    let mut progress = vec![Progress::default(); view.ends.len()];
    for (read, place) in wanted.iter().zip(&places) {
        let (index, bytes_left) = (Some(read.index).filter(|index| *index > 0), read.max_bytes as usize);
        progress[*place] = Progress { offset: read.offset, index, bytes_left, is_expired: false };
    }
    let batches = view.read(&mut progress, &places, (request.max_bytes as usize).min(READ_BYTES_MAX)).await?;
    let metrics = &replica.node().metrics;
    metrics.read_pages.add(1);
    metrics.read_bytes.add(batches.iter().map(|entry| uncompressed_len(&entry.batch) as u64).sum());
    let partitions = places.into_iter().map(|place| {
        let Progress { offset, index, is_expired, .. } = progress[place];
        PartitionProgress { offset, index: index.unwrap_or(0), end: view.ends[place].offset, is_expired }
    });
    let (arrived_ms, batches) = batches.into_iter().map(|entry| (entry.facts.arrived.0, entry.batch)).unzip();
    Ok(ReadPartitionsResponse {
        batches,
        arrived_ms,
        partitions: partitions.collect(),
        is_sealed: view.extent.is_sealed,
    })
}

/// Checks that commits are of this shard, and that their texts fit.
fn checked(replica: &Replica, commits: Vec<OffsetCommit>) -> Result<Vec<(Partition, Commit)>, WireError> {
    let own = replica.spec().topic.as_ref().map(|shard| shard.own.clone()).unwrap_or_default();
    let added: usize = commits.iter().map(|commit| commit.metadata.len()).sum();
    if added > 0
        && added + replica.state().with(|state| state.cursors().metadata_bytes()) > METADATA_BYTES_PER_SHARD_MAX
    {
        let text = format!(
            "the metadata of all committed offsets in this shard would exceed the maximum of \
             {METADATA_BYTES_PER_SHARD_MAX} bytes"
        );
        return Err(WireError::new(Reason::LimitExceeded, text));
    }
    commits.into_iter().map(|commit| parse_commit(commit, &own)).collect()
}

/// A commit of one of these partitions.
pub(super) fn parse_commit(commit: OffsetCommit, own: &Range<Partition>) -> Result<(Partition, Commit), WireError> {
    let OffsetCommit { partition, offset, metadata } = commit;
    let partition =
        Partition::try_from(partition).ok().filter(|it| own.contains(it) && metadata.len() <= COMMIT_TEXT_BYTES_MAX);
    let invalid = || {
        WireError::new(
            Reason::InvalidArgument,
            "a committed offset belongs to another shard, or its metadata is too long",
        )
    };
    Ok((partition.ok_or_else(invalid)?, Commit { offset, metadata }))
}

pub(super) fn to_commits(commits: &BTreeMap<Partition, Commit>) -> Vec<OffsetCommit> {
    let message = |(partition, commit): (&Partition, &Commit)| OffsetCommit {
        partition: (*partition).into(),
        offset: commit.offset,
        metadata: commit.metadata.clone(),
    };
    commits.iter().map(message).collect()
}

#[tonic::async_trait]
impl PartitionService for PartitionApi {
    async fn read_partitions(
        &self,
        request: Request<ReadPartitionsRequest>,
    ) -> Result<Response<ReadPartitionsResponse>, Status> {
        let replica = self.0.replica(request.get_ref().shard.as_ref())?;
        self.answer(&replica, read(&replica, request.into_inner()).await)
    }

    async fn find_offsets(
        &self,
        request: Request<FindOffsetsRequest>,
    ) -> Result<Response<FindOffsetsResponse>, Status> {
        let replica = self.0.replica(request.get_ref().shard.as_ref())?;
        let start = position::start_position(request.get_ref().position.as_ref())?;
        let found = async {
            // If this shard seems to have no such record, the caller passes on to its child.
            replica.read_barrier().await?;
            let index = replica.resolve(start).await?.index;
            let view = replica.topic().await?;
            let offsets = view.offsets_at(index).await?;
            Ok(FindOffsetsResponse { offsets, ends: view.end_offsets(), is_sealed: view.extent.is_sealed })
        };
        self.answer(&replica, found.await)
    }

    async fn find_time(&self, request: Request<FindTimeRequest>) -> Result<Response<FindTimeResponse>, Status> {
        let FindTimeRequest { shard, partition, time_ms } = request.into_inner();
        let replica = self.0.replica(shard.as_ref())?;
        let found = async {
            replica.read_barrier().await?;
            let (offset, time_ms) = replica.topic().await?.first_since(partition, time_ms).await?.unzip();
            Ok(FindTimeResponse { offset, time_ms: time_ms.unwrap_or_default() })
        };
        self.answer(&replica, found.await)
    }

    async fn commit_offsets(
        &self,
        request: Request<CommitOffsetsRequest>,
    ) -> Result<Response<CommitOffsetsResponse>, Status> {
        let CommitOffsetsRequest { shard, group, commits } = request.into_inner();
        let replica = self.0.replica(shard.as_ref())?;
        let committed = replica.commit_offsets(&consumer_group_key(group)?, checked(&replica, commits)?).await;
        committed.map_err(|error| self.0.append_error(&replica, error))?;
        Ok(Response::new(CommitOffsetsResponse {}))
    }

    async fn list_commits(
        &self,
        request: Request<ListCommitsRequest>,
    ) -> Result<Response<ListCommitsResponse>, Status> {
        let ListCommitsRequest { shard, group } = request.into_inner();
        let (replica, reader) = (self.0.replica(shard.as_ref())?, consumer_group_key(group)?);
        let listed = |_| ListCommitsResponse { commits: to_commits(&replica.commits(&reader)) };
        self.answer(&replica, replica.read_barrier().await.map(listed))
    }

    async fn describe_producer(
        &self,
        request: Request<DescribeProducerRequest>,
    ) -> Result<Response<DescribeProducerResponse>, Status> {
        let DescribeProducerRequest { shard, producer_id } = request.into_inner();
        let (producer, _) = convert::producer_tag(&ProducerTag { producer_id, sequence: 1, ..ProducerTag::default() })?;
        let replica = self.0.replica(shard.as_ref())?;
        let batch = |(sequence, EntryFacts { index, arrived, record_count })| ProducerBatch {
            sequence,
            index,
            record_count,
            arrived_ms: arrived.0,
        };
        let described = |_| {
            replica.state().with(|state| {
                let forgotten = state.producers().evicted_until().max(state.trim().map(|trim| trim.arrived));
                let batches = state.producers().batches(producer).map(batch).collect();
                let forgotten_until_ms = forgotten.map_or(0, |time| time.0);
                DescribeProducerResponse { batches, forgotten_until_ms, is_sealed: state.sealed().is_some() }
            })
        };
        self.answer(&replica, replica.read_barrier().await.map(described))
    }
}
