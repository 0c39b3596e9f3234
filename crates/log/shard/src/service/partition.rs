//! The PartitionService: reads by offset, deletions, commits and producers, for the nodes that serve Kafka's clients.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_memory::Unsent;
use thalweg_proto::convert;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::permit::{CallerPermit, RecordUse};
use thalweg_proto::v1::partition_service_server::{PartitionService, PartitionServiceServer};
use thalweg_proto::v1::{
    AppendMergedRequest, AppendMergedResponse, CommitOffsetsRequest, CommitOffsetsResponse, DeleteRecordsRequest,
    DeleteRecordsResponse, DescribeProducerRequest, DescribeProducerResponse, FindHighestTimeRequest,
    FindOffsetsRequest, FindOffsetsResponse, FindTimeRequest, FindTimeResponse, ListCallsRequest, ListCallsResponse,
    ListCommitsRequest, ListCommitsResponse, ListStartOffsetsRequest, ListStartOffsetsResponse, OffsetCommit,
    PartitionProgress, PartitionRead, ProducerBatch, ProducerTag, ReadPartitionsRequest, ReadPartitionsResponse,
    StartOffset,
};
use thalweg_quotas::{Flow, Meter};
use thalweg_types::compression::uncompressed_len;
use thalweg_types::limits::{COMMIT_TEXT_BYTES_MAX, PARTITIONS_MAX};
use thalweg_types::{Partition, UnixMillis};
use tonic::{Request, Response, Status};

use super::cursor::consumer_group_key;
use super::{Directory, LeaderCheck, merged, position};
use crate::command::EntryFacts;
use crate::cursor::Commit;
use crate::cursor::commits::Commits;
use crate::host::ShardHost;
use crate::read::{Form, ReadError, StartPosition, read_reserved};
use crate::replica::Replica;
use crate::topic::commits::CommitError;
use crate::topic::read::Progress;
use crate::topic::seek::TopicView;
use crate::topic::starts::StartOffsets;
use crate::topic::times::TimedOffset;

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

    /// Refuses a coordinator that has been replaced. It would overwrite the commits of its successor, or look for them in
    /// shards that have been closed since. Returns false if the sender cannot be verified.
    fn check_coordinator(&self, sender: Option<u64>) -> Result<bool, WireError> {
        match (sender, self.0.directory.coordinator()) {
            (Some(sender), Some(known)) if sender != known.0 => Err(WireError::new(
                Reason::Unavailable,
                format!("node {known} coordinates the groups, not node {sender}"),
            )),
            (sender, known) => Ok(sender.is_none() || known.is_some()),
        }
    }
}

/// Returns when a partition has a record at its offset, the shard is sealed, or the time is over.
async fn wait_for_records(replica: &Replica, wanted: &[PartitionRead], wait: Duration) {
    let spec = replica.spec();
    let Some(shard) = spec.topic.as_ref().filter(|_| !wait.is_zero()) else { return };
    let reads = wanted.iter().filter(|read| read.max_bytes > 0);
    let offsets = Vec::from_iter(reads.map(|read| (read.partition as Partition, read.offset)));
    let _ = tokio::time::timeout(wait, replica.wait_for_records(shard, &offsets)).await;
}

/// The offset below which a reader has to query the parents of the shard.
fn in_parents_until(view: &TopicView<'_>, read: &PartitionRead) -> u64 {
    if view.has_base() { 0 } else { view.shard.inherited_offset(read.partition as Partition) }
}

/// Reads within the share of a client's unsent responses. Calls of nodes have no such share.
async fn read_within(
    replica: &Replica,
    memory: Option<Unsent>,
    wanted: &[PartitionRead],
    max_bytes: usize,
    follower_index: Option<u64>,
) -> Result<ReadPartitionsResponse, ReadError> {
    let Some(memory) = memory else { return read(replica, wanted, max_bytes, follower_index).await };
    let copies = replica.page_copies(Form::Plain);
    let max_bytes = max_bytes.min((memory.share().free_bytes() / 2 / copies).max(1));
    let bytes_of = |response: &ReadPartitionsResponse| response.batches.iter().map(|batch| batch.len()).sum();
    read_reserved(&memory, max_bytes * copies, || read(replica, wanted, max_bytes, follower_index), bytes_of).await
}

async fn read(
    replica: &Replica,
    wanted: &[PartitionRead],
    max_bytes: usize,
    follower_index: Option<u64>,
) -> Result<ReadPartitionsResponse, ReadError> {
    if wanted.is_empty() {
        let confirmed_index = Some(replica.read_barrier().await?);
        let is_sealed = replica.extent().is_sealed;
        return Ok(ReadPartitionsResponse { confirmed_index, is_sealed, ..ReadPartitionsResponse::default() });
    }
    if let Some(index) = follower_index
        && !(replica.is_current() && replica.wait_for_deferred(index).await.is_ok())
    {
        return Err(replica.not_leader());
    }
    let is_confirmed = follower_index.is_some_and(|index| index > 0);
    let view = replica.topic().await?;
    let places = wanted.iter().map(|read| view.place(read.partition)).collect::<Result<Vec<_>, _>>()?;
    let is_outside = |(read, place): (&PartitionRead, &usize)| {
        read.max_bytes > 0 && !(in_parents_until(&view, read)..=view.ends[*place].offset).contains(&read.offset)
    };
    let has_records =
        |(read, place): (&PartitionRead, &usize)| read.max_bytes > 0 && read.offset < view.ends[*place].offset;
    // A leader that was replaced may have a value whose tombstone its successor has already removed.
    let may_be_deleted =
        replica.spec().compaction.is_some() && max_bytes > 0 && wanted.iter().zip(&places).any(has_records);
    // The caller tells its client that the offset does not exist. A leader that was replaced cannot know that.
    if may_be_deleted && !is_confirmed || wanted.iter().zip(&places).any(is_outside) {
        replica.read_barrier().await?;
    }
    let response = replica.with_topic(|view| read_view(replica, view, wanted, &places, max_bytes)).await?;
    // The leader may have recalled the hidden records.
    if follower_index.is_some() && response.partitions.iter().any(|progress| progress.is_expired) {
        return Err(replica.not_leader());
    }
    Ok(response)
}

async fn read_view(
    replica: &Replica,
    view: TopicView<'_>,
    wanted: &[PartitionRead],
    places: &[usize],
    max_bytes: usize,
) -> Result<ReadPartitionsResponse, ReadError> {
    // Serving the shard's own records would skip the last values of keys in its parents.
    let is_compacted = replica.spec().compaction.is_some();
    let is_in_parents =
        |read: &PartitionRead| is_compacted && read.max_bytes > 0 && read.offset < in_parents_until(&view, read);
    let mut progress = vec![Progress::default(); view.ends.len()];
    for (read, place) in wanted.iter().zip(places) {
        let bytes_left = if is_in_parents(read) { 0 } else { read.max_bytes as usize };
        progress[*place] = Progress::resumed(read.offset, read.index, bytes_left);
    }
    let batches = view.read(&mut progress, places, max_bytes).await?;
    let metrics = &replica.node().metrics;
    metrics.read_pages.add(1);
    metrics.read_bytes.add(batches.iter().map(|entry| uncompressed_len(&entry.batch) as u64).sum());
    view.cache_trimmed_offsets().await;
    let partitions = wanted.iter().zip(places).map(|(read, &place)| {
        let Progress { offset, is_expired, has_compressed, .. } = progress[place];
        let removed_until = replica.removed_until(read.partition as Partition);
        PartitionProgress {
            offset,
            index: progress[place].bookmark(),
            end: view.ends[place].offset,
            is_expired: is_expired || is_in_parents(read),
            removed_until,
            in_parents_until: in_parents_until(&view, read),
            has_compressed,
        }
    });
    let (arrived_ms, batches) = batches.into_iter().map(|entry| (entry.facts.arrived.0, entry.batch)).unzip();
    Ok(ReadPartitionsResponse {
        batches,
        arrived_ms,
        partitions: partitions.collect(),
        confirmed_index: None,
        is_sealed: view.extent.is_sealed,
    })
}

/// The offsets at a position, which was resolved to `index`.
async fn find_offsets(view: TopicView<'_>, start: StartPosition, index: u64) -> Result<FindOffsetsResponse, ReadError> {
    let offsets = match start {
        StartPosition::TrimHorizon => view.offsets_at(0).await?,
        StartPosition::AtTime(time) => view.offsets_since(time, index).await?,
        // A base does not keep sequence numbers, so the reader begins with the second in which the record arrived.
        StartPosition::At(number) | StartPosition::After(number) if view.is_compacted_at(index) => {
            view.offsets_since(UnixMillis(number.record_secs() * 1_000), index).await?
        }
        StartPosition::AtIndex(_) if view.is_compacted_at(index) => Vec::new(),
        // The retry of a producer is answered with the offsets of its batch, even if they are deleted.
        StartPosition::AtIndex(_) => view.stored_offsets_at(index).await?,
        _ => view.offsets_at(index.max(view.extent.horizon())).await?,
    };
    Ok(FindOffsetsResponse {
        offsets,
        ends: view.end_offsets(),
        is_sealed: view.extent.is_sealed,
        has_base: view.has_base(),
    })
}

/// The last of these commits for each partition, if `is_own` accepts all partitions.
pub(super) fn parse_commits(
    commits: Vec<OffsetCommit>,
    is_own: impl Fn(&Partition) -> bool,
) -> Result<BTreeMap<Partition, Commit>, WireError> {
    let mut parsed = BTreeMap::new();
    for OffsetCommit { partition, offset, metadata, leader_epoch } in commits {
        let Some(partition) =
            partition_of(partition).filter(|it| is_own(it) && metadata.len() <= COMMIT_TEXT_BYTES_MAX)
        else {
            let text = "a committed offset belongs to another shard, or its metadata is too long";
            return Err(WireError::new(Reason::InvalidArgument, text));
        };
        parsed.insert(partition, Commit { offset, metadata, leader_epoch });
    }
    Ok(parsed)
}

pub(super) fn to_commits(commits: &Commits) -> Vec<OffsetCommit> {
    let message = |(partition, commit): (&Partition, &Commit)| OffsetCommit {
        partition: (*partition).into(),
        offset: commit.offset,
        metadata: commit.metadata.clone(),
        leader_epoch: commit.leader_epoch,
    };
    commits.iter().map(message).collect()
}

pub(super) fn parse_start_offsets(starts: &[StartOffset]) -> Result<StartOffsets, WireError> {
    let parsed = starts.iter().map(|start| Some((partition_of(start.partition)?, start.offset)));
    let invalid =
        || WireError::new(Reason::InvalidArgument, "a start offset has a partition number that is out of range");
    parsed.collect::<Option<_>>().ok_or_else(invalid)
}

pub(super) fn to_start_offsets(replica: &Replica) -> Vec<StartOffset> {
    let message = |(partition, offset): (Partition, u64)| StartOffset { partition: partition.into(), offset };
    replica.state().with(|state| state.start_offsets().iter().map(message).collect())
}

/// `None` if no topic has so many partitions.
fn partition_of(number: u32) -> Option<Partition> {
    (number < PARTITIONS_MAX).then_some(number as Partition)
}

fn to_found_time(found: Option<TimedOffset>) -> FindTimeResponse {
    let (offset, time_ms) = found.unzip();
    FindTimeResponse { offset, time_ms: time_ms.unwrap_or_default() }
}

#[tonic::async_trait]
impl PartitionService for PartitionApi {
    async fn read_partitions(
        &self,
        request: Request<ReadPartitionsRequest>,
    ) -> Result<Response<ReadPartitionsResponse>, Status> {
        let (stream_id, _) = convert::shard_ref(request.get_ref().shard.as_ref())?;
        CallerPermit::of(&request).check(stream_id, RecordUse::Read)?;
        let meter = Meter::of(request.extensions());
        let memory = request.extensions().get::<Unsent>().cloned();
        let ReadPartitionsRequest { shard, partitions, max_bytes, wait_ms, follower_index } = request.into_inner();
        if !meter.is_exempt() && partitions.len() > PARTITIONS_MAX as usize {
            let text =
                format!("the request exceeds the maximum of {PARTITIONS_MAX} partitions: list each partition once");
            return Err(WireError::new(Reason::InvalidArgument, text).into());
        }
        let follower = follower_index.and_then(|_| self.0.any_replica(shard.as_ref()).ok());
        let replica = follower.filter(|it| it.is_current()).map_or_else(|| self.0.replica(shard.as_ref()), Ok)?;
        let stream = replica.spec().stream.clone();
        meter.check(Flow::Read, &stream).map_err(WireError::from)?;
        wait_for_records(&replica, &partitions, Duration::from_millis(wait_ms.into()).min(READ_WAIT_MAX)).await;
        let max_bytes = meter.page_bytes(&stream, READ_BYTES_MAX).min(max_bytes as usize);
        let response =
            self.answer(&replica, read_within(&replica, memory, &partitions, max_bytes, follower_index).await)?;
        let bytes = response.get_ref().batches.iter().map(|batch| uncompressed_len(batch)).sum();
        meter.admit(Flow::Read, &stream, bytes).map_err(WireError::from)?;
        Ok(response)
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
            replica.with_topic(|view| find_offsets(view, start, index)).await
        };
        self.answer(&replica, found.await)
    }

    async fn find_time(&self, request: Request<FindTimeRequest>) -> Result<Response<FindTimeResponse>, Status> {
        let FindTimeRequest { shard, partition, time_ms } = request.into_inner();
        let replica = self.0.replica(shard.as_ref())?;
        let found = async {
            replica.read_barrier().await?;
            replica
                .with_topic(move |view| async move { view.first_since(partition, time_ms).await })
                .await
                .map(to_found_time)
        };
        self.answer(&replica, found.await)
    }

    async fn find_highest_time(
        &self,
        request: Request<FindHighestTimeRequest>,
    ) -> Result<Response<FindTimeResponse>, Status> {
        let FindHighestTimeRequest { shard, partition } = request.into_inner();
        let replica = self.0.replica(shard.as_ref())?;
        let found = async {
            replica.read_barrier().await?;
            replica.with_topic(move |view| async move { view.highest_time(partition).await }).await.map(to_found_time)
        };
        self.answer(&replica, found.await)
    }

    async fn delete_records(
        &self,
        request: Request<DeleteRecordsRequest>,
    ) -> Result<Response<DeleteRecordsResponse>, Status> {
        let DeleteRecordsRequest { shard, starts } = request.into_inner();
        let replica = self.0.replica(shard.as_ref())?;
        let raised = async {
            // Start offsets are cut to the ends, and a new leader may not have applied the last batches yet.
            replica.read_barrier().await?;
            let view = replica.topic().await?;
            view.cache_trimmed_offsets().await;
            view.raised_starts(starts.iter().map(|start| (start.partition, start.offset)))
        };
        let raised = raised.await.map_err(|error| self.0.read_error(&replica, error))?;
        replica.delete_records(&raised).await.map_err(|error| self.0.append_error(&replica, error))?;
        let removed_until = starts.iter().map(|start| replica.removed_until(start.partition as Partition)).collect();
        Ok(Response::new(DeleteRecordsResponse { removed_until }))
    }

    async fn list_start_offsets(
        &self,
        request: Request<ListStartOffsetsRequest>,
    ) -> Result<Response<ListStartOffsetsResponse>, Status> {
        let replica = self.0.replica(request.get_ref().shard.as_ref())?;
        let listed = |_| ListStartOffsetsResponse { starts: to_start_offsets(&replica) };
        self.answer(&replica, replica.read_barrier().await.map(listed))
    }

    async fn commit_offsets(
        &self,
        request: Request<CommitOffsetsRequest>,
    ) -> Result<Response<CommitOffsetsResponse>, Status> {
        let CommitOffsetsRequest { shard, group, commits, coordinator } = request.into_inner();
        let replica = self.0.replica(shard.as_ref())?;
        let spec = replica.spec();
        let commits =
            parse_commits(commits, |partition| spec.topic.as_ref().is_some_and(|it| it.own.contains(partition)))?;
        // If the sender cannot be verified, healthy groups must still advance.
        let may_rewind = self.check_coordinator(coordinator)?;
        replica.commit_offsets(&consumer_group_key(group)?, commits, may_rewind).await.map_err(
            |error| match error {
                CommitError::TooLarge(error) => WireError::new(Reason::LimitExceeded, error.to_string()),
                CommitError::UnverifiedRewind => WireError::new(Reason::Unavailable, error.to_string()),
                CommitError::NotReplicated(error) => self.0.append_error(&replica, error),
            },
        )?;
        Ok(Response::new(CommitOffsetsResponse {}))
    }

    async fn list_commits(
        &self,
        request: Request<ListCommitsRequest>,
    ) -> Result<Response<ListCommitsResponse>, Status> {
        let ListCommitsRequest { shard, group, coordinator } = request.into_inner();
        self.check_coordinator(coordinator)?;
        let (replica, reader) = (self.0.replica(shard.as_ref())?, consumer_group_key(group)?);
        let listed = |_| ListCommitsResponse { commits: to_commits(&replica.commits(&reader)) };
        self.answer(&replica, replica.read_barrier().await.map(listed))
    }

    async fn append_merged(
        &self,
        request: Request<AppendMergedRequest>,
    ) -> Result<Response<AppendMergedResponse>, Status> {
        Ok(Response::new(merged::append(&self.0, request.into_inner()).await?))
    }

    async fn list_calls(&self, request: Request<ListCallsRequest>) -> Result<Response<ListCallsResponse>, Status> {
        let calls = self.0.any_replica(request.get_ref().shard.as_ref())?.sealed_calls();
        let calls = calls
            .ok_or_else(|| WireError::new(Reason::Unavailable, "this replica has not applied the shard's seal"))?;
        let table = calls.lock().save_with(u64::MAX, bytes::Bytes::new());
        Ok(Response::new(ListCallsResponse { table }))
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
                let forgotten = state.producers_forgotten_until();
                let batches = state.producers().batches(producer).map(batch).collect();
                let forgotten_until_ms = forgotten.map_or(0, |time| time.0);
                DescribeProducerResponse { batches, forgotten_until_ms, is_sealed: state.sealed().is_some() }
            })
        };
        self.answer(&replica, replica.read_barrier().await.map(described))
    }
}
