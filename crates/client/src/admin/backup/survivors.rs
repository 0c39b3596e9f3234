//! Reads what the nodes have that are left, when a majority is lost: no leader confirms it, and it may lack records that
//! were acknowledged.
//!
//! Holds: what [`ShardSurvivors::read`] returns is committed, so two replicas have the same at one index. Nodes that do not
//! answer cost time once a stream, not once a shard.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use thalweg_catalog::{ConsumerGroup, SavedJob};
use thalweg_proto::convert::{sequence_number, to_shard_ref};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1;
use thalweg_types::{ShardId, StreamId, StreamName};
use tokio::time::Instant;

use super::jobs::{JobPosition, positions_request};
use super::{BackupSource, Backups, BatchPage, GroupCommits, GroupPosition};
use crate::client::Client;
use crate::routing::RoutingError;
use crate::shard::read::{Position, ReadError, ReadOptions, fetch_page_at, request};
use crate::transport::call::ask_line_at;
use crate::transport::retry::CallError;
use crate::transport::stub;

/// How long a node may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The nodes that answer, for one stream. Made by [`Backups::survivors`].
#[derive(Clone, Debug)]
pub struct Survivors {
    client: Client,
    stream: StreamId,
    addresses: Vec<String>,
}

/// The replicas of one shard on the nodes that answer.
#[derive(Clone, Debug)]
pub struct ShardSurvivors {
    client: Client,
    stream: StreamId,
    shard: ShardId,
    addresses: Vec<String>,
}

impl Backups {
    /// As [`Backups::source`], as the node knows it that answers. No majority is asked whether it is the newest.
    pub async fn source_without_majority(&self, stream: &StreamName) -> Result<BackupSource, CallError> {
        self.source_by(stream, true).await
    }

    /// Finds the nodes that answer.
    pub async fn survivors(&self, stream: &StreamName, id: StreamId) -> Result<Survivors, RoutingError> {
        let client = self.client.clone();
        let image = client.routing(stream).known_of(Some(id), client.request_timeout()).await?;
        let deadline = Instant::now() + CONNECT_TIMEOUT;
        let connects = image.addresses().map(async |address| {
            let connected = client.pool().connection_by(address, deadline).await;
            connected.is_ok().then(|| address.to_owned())
        });
        let addresses = join_all(connects).await.into_iter().flatten().collect();
        Ok(Survivors { client, stream: id, addresses })
    }

    /// Returns each node separately, whether or not it is reachable, so that the caller need not wait for the slowest.
    pub async fn each_node(&self, stream: &StreamName, id: StreamId) -> Result<Vec<Survivors>, RoutingError> {
        let client = &self.client;
        let image = client.routing(stream).known_of(Some(id), client.request_timeout()).await?;
        let alone =
            |address: &str| Survivors { client: client.clone(), stream: id, addresses: vec![address.to_owned()] };
        Ok(image.addresses().map(alone).collect())
    }
}

impl Survivors {
    /// The replicas of a shard. There may be none.
    pub async fn of_shard(&self, shard: ShardId) -> ShardSurvivors {
        let Survivors { client, stream, .. } = self.clone();
        let all = ShardSurvivors { client, stream, shard, addresses: Vec::new() };
        let options = ReadOptions { max_bytes: 1, ..ReadOptions::default() };
        let has_replica = self.addresses.iter().map(async |address| {
            // A replica with a damaged record still has the others.
            let has_replica = match all.read_at(address, Position::TrimHorizon, options, false).await {
                Ok(_) => true,
                Err(error) => error.reason == Reason::CorruptData,
            };
            has_replica.then(|| address.clone())
        });
        ShardSurvivors { addresses: join_all(has_replica).await.into_iter().flatten().collect(), ..all }
    }
}

impl ShardSurvivors {
    /// Whether no node that answers has a replica.
    pub fn is_empty(&self) -> bool {
        self.addresses.is_empty()
    }

    async fn read_at(
        &self,
        address: &str,
        position: Position,
        options: ReadOptions,
        with_base: bool,
    ) -> Result<v1::ReadResponse, WireError> {
        let deadline = Instant::now() + self.client.request_timeout();
        let request = v1::ReadRequest {
            with_base,
            accepts_encrypted: true,
            ..request(self.stream, self.shard, position, options)
        };
        fetch_page_at(&self.client, address, request, deadline).await
    }

    /// Reads the batches from `position` on. If no replica has any, the page is empty and ends where the longest replica
    /// does.
    pub async fn read(&self, position: Position, max_bytes: u32) -> Result<BatchPage, ReadError> {
        Ok(self.read_any(position, max_bytes, false).await?.into())
    }

    /// As [`read`](Self::read), with the base batches of a compacted topic and the position of its base.
    #[doc(hidden)]
    pub async fn read_with_base(&self, position: Position, max_bytes: u32) -> Result<v1::ReadResponse, ReadError> {
        self.read_any(position, max_bytes, true).await
    }

    async fn read_any(
        &self,
        position: Position,
        max_bytes: u32,
        with_base: bool,
    ) -> Result<v1::ReadResponse, ReadError> {
        let options = ReadOptions { max_bytes, ..ReadOptions::default() };
        let (mut longest, mut refusal): (Option<v1::ReadResponse>, _) = (None, None);
        for address in &self.addresses {
            match self.read_at(address, position, options, with_base).await {
                Ok(page) if !page.batches.is_empty() => return Ok(page),
                Ok(page) if longest.as_ref().is_none_or(|longest| longest.next_index < page.next_index) => {
                    longest = Some(page);
                }
                Ok(_) => {}
                Err(error) => refusal = Some(error),
            }
        }
        let nothing = || WireError::new(Reason::Unavailable, "no reachable node has a replica of the shard");
        longest.ok_or_else(|| ReadError::Refused { shard: self.shard, error: refusal.unwrap_or_else(nothing) })
    }

    /// The index after the last entry of the most complete log; `None` if no node says it.
    pub async fn end(&self) -> Option<u64> {
        // Nothing follows this index, so the node reads nothing.
        Some(self.ask_most_complete(u64::MAX, 0).await?.last_index + 1)
    }

    /// Reads the batches from `index` on of which no replica knows whether they are committed. They come from the most
    /// complete log. The page is empty if it has no more.
    pub async fn read_unconfirmed(&self, index: u64, max_bytes: u32) -> BatchPage {
        let answer = self.ask_most_complete(index, max_bytes).await.unwrap_or_default();
        let v1::ReadUnconfirmedResponse { batches, next_index, .. } = answer;
        v1::ReadResponse { batches, next_index, ..v1::ReadResponse::default() }.into()
    }

    async fn ask_most_complete(&self, from_index: u64, max_bytes: u32) -> Option<v1::ReadUnconfirmedResponse> {
        let shard = Some(to_shard_ref(self.stream, self.shard));
        let request = v1::ReadUnconfirmedRequest { shard, from_index, max_bytes, accepts_encrypted: true };
        let answers = self.addresses.iter().map(async |address| {
            let deadline = Instant::now() + self.client.request_timeout();
            let read = |line| async move { stub::loads(line).read_unconfirmed(request).await };
            ask_line_at(&self.client, address, "answer", deadline, read).await
        });
        let answers = join_all(answers).await.into_iter().flatten();
        answers.max_by_key(|answer| (answer.last_term, answer.last_index))
    }

    /// How far these jobs are in the shard: the furthest position that any replica knows. `None` if no replica tells it.
    pub async fn job_positions(&self, jobs: &[SavedJob]) -> Option<Vec<JobPosition>> {
        let request =
            &v1::GetJobPositionsRequest { without_majority: true, ..positions_request(self.stream, self.shard, jobs) };
        let answers = self.addresses.iter().map(async |address| {
            let deadline = Instant::now() + self.client.request_timeout();
            let get = |line| async move { stub::loads(line).get_job_positions(request.clone()).await };
            ask_line_at(&self.client, address, "answer", deadline, get).await
        });
        let mut answers = join_all(answers).await.into_iter().flatten().peekable();
        answers.peek()?;
        let mut all: Vec<_> = answers.flat_map(|answer| answer.positions).flat_map(JobPosition::from_message).collect();
        all.sort_by_key(|job| (job.cursor.finished, job.cursor.done, job.queue.as_ref().map(|queue| queue.next)));
        let furthest: BTreeMap<_, _> = all.into_iter().map(|job| (job.cursor.group.clone(), job)).collect();
        Some(furthest.into_values().collect())
    }

    async fn list_positions(&self) -> Vec<v1::ListPositionsResponse> {
        let request = v1::ListPositionsRequest { shard: Some(to_shard_ref(self.stream, self.shard)) };
        let answers = self.addresses.iter().map(async |address| {
            let deadline = Instant::now() + self.client.request_timeout();
            let list = |line| async move { stub::loads(line).list_positions(request).await };
            ask_line_at(&self.client, address, "answer", deadline, list).await
        });
        join_all(answers).await.into_iter().flatten().collect()
    }

    /// The commits that Kafka's groups among these have in the shard. A commit may go back, so they are those of the replica
    /// that has applied the most.
    pub async fn commits(&self, groups: &[ConsumerGroup]) -> Vec<GroupCommits> {
        let newest = self.list_positions().await.into_iter().max_by_key(|answer| answer.applied_index);
        let present = |v1::GroupCommits { group, commits }| {
            let v1::GroupRef { group, generation } = group?;
            let is_it = |known: &ConsumerGroup| known.name == group && known.generation_in(self.shard) == generation;
            groups.iter().any(is_it).then(|| GroupCommits::of(&group, commits))
        };
        newest.into_iter().flat_map(|answer| answer.commits).filter_map(present).collect()
    }

    /// The offsets below which the records of partitions were deleted: the highest that any replica knows.
    pub async fn start_offsets(&self) -> BTreeMap<u32, u64> {
        let mut highest = BTreeMap::new();
        for start in self.list_positions().await.into_iter().flat_map(|answer| answer.start_offsets) {
            let known = highest.entry(start.partition).or_default();
            *known = start.offset.max(*known);
        }
        highest
    }

    /// Up to where these consumer groups have handled the shard: the furthest position that any replica knows.
    pub async fn positions(&self, groups: &[ConsumerGroup]) -> Vec<GroupPosition> {
        let mut furthest = BTreeMap::<String, GroupPosition>::new();
        for position in self.list_positions().await.into_iter().flat_map(|answer| answer.positions) {
            let v1::GroupRef { group, generation } = position.group.unwrap_or_default();
            if !groups.iter().any(|known| (&known.name, known.generation) == (&group, generation)) {
                continue;
            }
            let done = sequence_number(&position.done).ok();
            let found = GroupPosition { group, token: position.token, done, finished: position.finished };
            let known = furthest.entry(found.group.clone()).or_insert_with(|| found.clone());
            if (known.finished, known.done, known.token) < (found.finished, found.done, found.token) {
                *known = found;
            }
        }
        furthest.into_values().collect()
    }
}
