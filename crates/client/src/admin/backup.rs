//! Calls for backups: batches as they are stored, definitions of streams, and restoring streams with their
//! sequence numbers. The crate `thalweg-backup` makes backups with them. [`survivors`] reads what is left of a cluster
//! that has lost its majority.
//!
//! Holds: each call can be repeated. Repeated attempts of a restore write nothing twice.

mod commits;
mod jobs;
pub(crate) mod survivors;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thalweg_catalog::{Command, ConsumerGroup, FeatureLevel, StreamDefinition};
use thalweg_proto::convert::{sequence_number, to_shard_ref};
use thalweg_proto::errors::Reason;
use thalweg_proto::v1;
use thalweg_types::{SequenceNumber, ShardId, StreamId, StreamName, UnixMillis};
use tokio::time::Instant;

use crate::admin::describe::StreamDescription;
use crate::client::Client;
use crate::shard::read::{PageForm, Position, ReadError, ReadOptions, fetch_page};
use crate::transport::attempts::{RetryPolicy, repeat};
use crate::transport::call::settle;
use crate::transport::connect::MESSAGE_BYTES_MAX;
use crate::transport::retry::{CallError, Idempotency, may_be_outdated};
use crate::transport::{stub, version};

pub use commits::GroupCommits;
pub use jobs::{JobPosition, OpenRecord, QueuePosition};
pub use survivors::{ShardSurvivors, Survivors};
pub use thalweg_catalog::{JobKind, JobResource, SavedJob};
pub use thalweg_proto::v1::TieredRecords;

/// The time within which every node that works knows a new stream.
const CATALOG_DELAY_MAX: Duration = Duration::from_secs(10);

/// Calls for backups. Made by [`Client::backups`].
#[derive(Clone, Debug)]
pub struct Backups {
    client: Client,
}

/// A stream as a backup sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSource {
    /// Settings, consumers and shards.
    pub definition: StreamDefinition,
    /// The incarnation of the stream.
    pub stream_id: StreamId,
    /// Distinguishes the cluster from others.
    pub cluster_id: String,
}

/// A batch as a shard stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredBatch {
    /// Its index in the shard's log, which is part of its sequence numbers.
    pub index: u64,
    /// When the shard's leader accepted it.
    pub arrived: UnixMillis,
    /// The encoded batch. It is not checked, and it is encrypted if the shard stores it encrypted.
    pub batch: Bytes,
}

/// Consecutive batches of one shard.
#[derive(Clone, Debug, PartialEq)]
pub struct BatchPage {
    /// In order; may be empty.
    pub batches: Vec<StoredBatch>,
    /// Where to continue: [`Position::Index`] of this value.
    pub next_index: u64,
    /// The share of its time that the node has spent on new records lately, from 0 to 1.
    pub write_load: f64,
    /// With [`Position::Latest`]: which records of the shard are tiered, if any.
    pub tiered: Option<TieredRecords>,
    /// The index of the shard's first batch that had headers or offsets, if any.
    pub first_extended: Option<u64>,
    /// Whether the shard has had a record with large headers, which programs of earlier releases cannot restore.
    pub has_large_headers: bool,
}

/// Up to where a consumer group has handled a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupPosition {
    /// The name of the group.
    pub group: String,
    /// Rises with each member that reads the shard.
    pub token: u64,
    /// The last record up to which all are done.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub done: Option<SequenceNumber>,
    /// Whether the shard is closed and all its records are done.
    #[serde(default)]
    pub finished: bool,
}

/// An older node would restore the stream without the parts of the definition that it does not know.
fn needs_of(definition: &StreamDefinition) -> version::Needs {
    let restore =
        Command::RestoreStream { definition: definition.clone().into(), source: String::new(), placement: Vec::new() };
    let level = restore.feature_level();
    (level > FeatureLevel::NAMED_PEERS).then_some((level, "the settings, groups or jobs in this backup"))
}

impl GroupPosition {
    fn into_message(self, generation: u64) -> v1::GroupPosition {
        v1::GroupPosition {
            group: Some(v1::GroupRef { group: self.group, generation }),
            token: self.token,
            done: self.done.map(|done| done.to_string()).unwrap_or_default(),
            finished: self.finished,
        }
    }
}

/// A stream that is being restored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoringStream {
    /// Its incarnation.
    pub id: StreamId,
    /// Its shards; none if they have all their batches already.
    pub shards: Vec<LoadingShard>,
    /// The generation of its consumer groups.
    pub group_generation: u64,
}

/// A shard that waits for its batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadingShard {
    /// The shard.
    pub shard: ShardId,
    /// The public address of the node that writes them.
    pub address: String,
}

/// Batches for a shard that is being restored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoadBatches {
    /// The index at which the backup of the shard begins: the same in all calls for a shard.
    pub first_index: u64,
    /// In order. Batches that the shard has already are skipped.
    pub batches: Vec<StoredBatch>,
    /// Set in the last call for a shard: when it was closed, or the present time for a shard that was open.
    pub closed: Option<UnixMillis>,
    /// Set in the last call for a shard: where the consumer groups continue.
    pub positions: Vec<GroupPosition>,
    /// The index of the next batch, if the backup lacks the batches before it. Only without `batches`. A node passes over
    /// a limited number of indexes in one call, and none if it has an earlier version.
    pub continue_at: Option<u64>,
}

impl From<v1::ReadResponse> for BatchPage {
    fn from(page: v1::ReadResponse) -> BatchPage {
        let stored = |batch: v1::StoredBatch| StoredBatch {
            index: batch.index,
            arrived: UnixMillis(batch.arrived_ms),
            batch: batch.batch,
        };
        BatchPage {
            batches: page.batches.into_iter().map(stored).collect(),
            next_index: page.next_index,
            write_load: f64::from(page.write_load_percent.min(100)) / 100.0,
            tiered: page.tiered,
            first_extended: Some(page.first_extended_index).filter(|index| *index > 0),
            has_large_headers: page.has_large_headers,
        }
    }
}

impl Client {
    /// Calls for backups.
    pub fn backups(&self) -> Backups {
        Backups { client: self.clone() }
    }
}

impl Backups {
    /// The definition of a stream, as new as this call.
    pub async fn source(&self, stream: &StreamName) -> Result<BackupSource, CallError> {
        self.source_by(stream, false).await
    }

    async fn source_by(&self, stream: &StreamName, without_majority: bool) -> Result<BackupSource, CallError> {
        let request = v1::GetStreamDefinitionRequest {
            name: stream.to_string(),
            without_majority,
            knows_topics: true,
            feature_level: FeatureLevel::CURRENT.0,
            knows_encryption: true,
        };
        let call = |line| {
            let request = request.clone();
            async move { stub::backups(line).get_stream_definition(request).await }
        };
        let answer = self.client.call(Idempotency::Idempotent, call).await?;
        let definition = StreamDefinition::decode(&answer.definition);
        Ok(BackupSource {
            definition: definition.map_err(|error| CallError::BadAnswer(error.to_string()))?,
            stream_id: StreamId(answer.stream_id),
            cluster_id: answer.cluster_id,
        })
    }

    /// Reads stored batches, from any replica that answers within the request timeout.
    pub async fn read(
        &self,
        stream: &StreamName,
        shard: ShardId,
        position: Position,
        options: ReadOptions,
    ) -> Result<BatchPage, ReadError> {
        let form = PageForm { with_base: false, accepts_encrypted: true };
        Ok(fetch_page(&self.client, &self.client.routing(stream), shard, position, options, form).await?.into())
    }

    /// As [`read`](Self::read), with the base batches of a compacted topic and the position of its base.
    #[doc(hidden)]
    pub async fn read_with_base(
        &self,
        stream: &StreamName,
        shard: ShardId,
        position: Position,
        options: ReadOptions,
    ) -> Result<v1::ReadResponse, ReadError> {
        let form = PageForm { with_base: true, accepts_encrypted: true };
        fetch_page(&self.client, &self.client.routing(stream), shard, position, options, form).await
    }

    /// As [`read_with_base`](Self::read_with_base), but the node decrypts the batches.
    #[doc(hidden)]
    pub async fn read_decrypted(
        &self,
        stream: &StreamName,
        shard: ShardId,
        position: Position,
        options: ReadOptions,
    ) -> Result<v1::ReadResponse, ReadError> {
        let form = PageForm { with_base: true, accepts_encrypted: false };
        fetch_page(&self.client, &self.client.routing(stream), shard, position, options, form).await
    }

    /// Returns up to where these consumer groups have handled a shard, without those that have not begun. Groups of
    /// Kafka have [commits](Backups::commits) instead.
    pub async fn positions(
        &self,
        stream: &StreamName,
        id: StreamId,
        shard: ShardId,
        groups: &[ConsumerGroup],
    ) -> Result<Vec<GroupPosition>, CallError> {
        let cursors = self.client.cursors(stream, self.client.request_timeout());
        let mut positions = Vec::new();
        for group in groups.iter().filter(|group| !group.is_kafka) {
            let (name, generation) = (&group.name, group.generation_in(shard));
            let request = v1::DescribeCursorRequest {
                shard: Some(to_shard_ref(id, shard)),
                group: Some(v1::GroupRef { group: name.clone(), generation }),
                ..v1::DescribeCursorRequest::default()
            };
            let cursor = cursors.describe(request).await?.cursor.filter(|cursor| cursor.generation == generation);
            let Some(v1::Cursor { token, done, finished, .. }) = cursor else { continue };
            let done = if done.is_empty() { None } else { Some(sequence_number(&done)?) };
            positions.push(GroupPosition { group: name.clone(), token, done, finished });
        }
        Ok(positions)
    }

    /// Creates a stream whose shards wait for their batches, or continues an earlier restore from the same
    /// `source`.
    pub async fn begin_restore(
        &self,
        definition: &StreamDefinition,
        source: &str,
    ) -> Result<RestoringStream, CallError> {
        Ok(self.begin_restore_with_jobs(definition, source).await?.0)
    }

    /// As [`Backups::begin_restore`], for a definition with the groups of [jobs](SavedJob). Also returns the generations of
    /// those that the stream gets, by group.
    pub async fn begin_restore_with_jobs(
        &self,
        definition: &StreamDefinition,
        source: &str,
    ) -> Result<(RestoringStream, BTreeMap<String, u64>), CallError> {
        let needs = needs_of(definition);
        let request = v1::BeginRestoreRequest { definition: definition.encode().into(), source: source.to_owned() };
        let call = |line| {
            let request = request.clone();
            async move { stub::backups(version::checked(line, needs).await?).begin_restore(request).await }
        };
        let answer = self.client.call(Idempotency::IdempotentAndSlow, call).await?;
        let shard = |shard: v1::LoadingShard| LoadingShard { shard: ShardId(shard.shard), address: shard.address };
        let stream = RestoringStream {
            id: StreamId(answer.stream_id),
            shards: answer.shards.into_iter().map(shard).collect(),
            group_generation: answer.group_generation,
        };
        Ok((stream, answer.jobs.into_iter().map(|job| (job.group, job.generation)).collect()))
    }

    /// Writes batches into a shard that is being restored, and returns the index of the next one. Tries again until
    /// the request timeout has passed.
    pub async fn load(&self, stream: &RestoringStream, to: &LoadingShard, load: LoadBatches) -> Result<u64, CallError> {
        self.load_with_jobs(stream, to, load, Vec::new()).await
    }

    /// As [`Backups::load`], for the last call for a shard: with the generation and the position of each job.
    pub async fn load_with_jobs(
        &self,
        stream: &RestoringStream,
        to: &LoadingShard,
        load: LoadBatches,
        jobs: Vec<(u64, JobPosition)>,
    ) -> Result<u64, CallError> {
        self.load_with_commits(stream, to, load, jobs, Vec::new()).await
    }

    /// As [`Backups::load_with_jobs`], with the commits of Kafka's groups too.
    pub async fn load_with_commits(
        &self,
        stream: &RestoringStream,
        to: &LoadingShard,
        load: LoadBatches,
        jobs: Vec<(u64, JobPosition)>,
        commits: Vec<GroupCommits>,
    ) -> Result<u64, CallError> {
        self.load_with_start_offsets(stream, to, load, jobs, commits, &BTreeMap::new()).await
    }

    /// As [`Backups::load_with_commits`], with the offsets below which the records of each partition were deleted.
    pub async fn load_with_start_offsets(
        &self,
        stream: &RestoringStream,
        to: &LoadingShard,
        load: LoadBatches,
        jobs: Vec<(u64, JobPosition)>,
        commits: Vec<GroupCommits>,
        start_offsets: &BTreeMap<u32, u64>,
    ) -> Result<u64, CallError> {
        let start = |(partition, offset): (&u32, &u64)| v1::StartOffset { partition: *partition, offset: *offset };
        let stored = |batch: StoredBatch| v1::StoredBatch {
            index: batch.index,
            arrived_ms: batch.arrived.0,
            skip_records: 0,
            batch: batch.batch,
            encrypted: false,
        };
        let position = |position: GroupPosition| position.into_message(stream.group_generation);
        let request = v1::LoadBatchesRequest {
            shard: Some(to_shard_ref(stream.id, to.shard)),
            first_index: load.first_index,
            batches: load.batches.into_iter().map(stored).collect(),
            closed_ms: load.closed.map(|closed| closed.0),
            positions: load.positions.into_iter().map(position).collect(),
            continue_at: load.continue_at,
            jobs: jobs.into_iter().map(|(generation, position)| position.into_message(generation)).collect(),
            commits: commits.into_iter().map(|commits| commits.into_message(stream.group_generation)).collect(),
            start_offsets: start_offsets.iter().map(start).collect(),
        };
        Ok(self.send_load(to, request).await?.next_index)
    }

    /// The cut of the newest base that a shard of a compacted topic has loaded completely, or 0.
    #[doc(hidden)]
    pub async fn loaded_cut(
        &self,
        stream: &RestoringStream,
        to: &LoadingShard,
        first_index: u64,
    ) -> Result<u64, CallError> {
        let shard = Some(to_shard_ref(stream.id, to.shard));
        let request = v1::LoadBatchesRequest { shard, first_index, ..v1::LoadBatchesRequest::default() };
        Ok(self.send_load(to, request).await?.base_cut_index)
    }

    async fn send_load(
        &self,
        to: &LoadingShard,
        request: v1::LoadBatchesRequest,
    ) -> Result<v1::LoadBatchesResponse, CallError> {
        let (started, timeout) = (Instant::now(), self.client.request_timeout());
        let policy = RetryPolicy {
            // The node may not have heard of the new stream yet. Earlier releases answer `InUse` if they hear of it
            // during the call.
            may_be_outdated: |reason| may_be_outdated(reason) || reason == Reason::InUse,
            outdated_max: CATALOG_DELAY_MAX,
            ..RetryPolicy::new(Idempotency::Idempotent, timeout)
        };
        repeat(&self.client, policy, started, |_| self.load_once(&to.address, request.clone(), started + timeout)).await
    }

    async fn load_once(
        &self,
        address: &str,
        request: v1::LoadBatchesRequest,
        deadline: Instant,
    ) -> Result<v1::LoadBatchesResponse, CallError> {
        let waited = self.client.request_timeout();
        let connection = self.client.pool().connection_by(address, deadline).await;
        let connection = connection.map_err(|error| CallError::Unreachable { waited, last: error.to_string() })?;
        let left = deadline.saturating_duration_since(Instant::now());
        let channel = self.client.pool().call_channel(&connection, Some(left));
        let needs = (!request.start_offsets.is_empty()).then_some((FeatureLevel::OWNERSHIP, "deleted records"));
        let call = async { stub::loads(version::checked(channel, needs).await?).load_batches(request).await };
        let outcome = tokio::time::timeout(left, call).await;
        let answer = settle(&self.client, &connection, outcome, || format!("{address} did not respond in time"));
        answer.map_err(CallError::Refused)
    }

    /// Opens a stream whose shards have all their batches.
    pub async fn end_restore(&self, stream: &StreamName, id: StreamId) -> Result<StreamDescription, CallError> {
        self.end_restore_with_offset_gap(stream, id, None).await
    }

    /// As [`end_restore`](Self::end_restore). Each partition of a topic leaves `offset_gap` offsets unused after its last
    /// record. With `None`, offsets jump to a value that was never used.
    pub async fn end_restore_with_offset_gap(
        &self,
        stream: &StreamName,
        id: StreamId,
        offset_gap: Option<u64>,
    ) -> Result<StreamDescription, CallError> {
        let request = v1::EndRestoreRequest { name: stream.to_string(), stream_id: id.0, offset_gap };
        let needs = offset_gap.map(|_| (FeatureLevel::OWNERSHIP, "restores with an offset gap"));
        let call = |line| {
            let request = request.clone();
            async move { stub::backups(version::checked(line, needs).await?).end_restore(request).await }
        };
        let answer = self.client.call(Idempotency::IdempotentAndSlow, call).await?;
        let summary =
            answer.stream.ok_or_else(|| CallError::BadAnswer("the stream is missing from the response".to_owned()))?;
        Ok(summary.try_into()?)
    }
}

/// The most bytes of batches in one [`LoadBatches`]: what fits into a message beside the frames of the batches.
pub const LOAD_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 2;
