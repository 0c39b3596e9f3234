//! The cursors of consumer groups, for the nodes that serve the groups' members. Applications use
//! [`Client::groups`](crate::Client::groups) and [`ConsumerBuilder::group`](crate::ConsumerBuilder::group).
//!
//! Every call goes to the leader of a shard, unless it names a node.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_proto::v1;
use thalweg_types::StreamName;
use tokio::time::Instant;

use crate::client::Client;
use crate::transport::call::ask_line_at;
use crate::transport::leader_call::{at_leader, shard_of};
use crate::transport::retry::CallError;
use crate::transport::stub;

/// Most cursors in one call.
const ADVANCES_MAX: usize = 1_000;

/// Calls about the cursors of one stream. Made by [`Client::cursors`].
#[derive(Clone, Debug)]
pub struct Cursors {
    client: Client,
    stream: StreamName,
    timeout: Duration,
}

#[doc(hidden)]
impl Client {
    /// The cursors of the consumer groups of a stream. Each call is retried for at most `timeout`.
    pub fn cursors(&self, stream: &StreamName, timeout: Duration) -> Cursors {
        Cursors { client: self.clone(), stream: stream.clone(), timeout }
    }

    /// The groups of Kafka whose commits are being refused. It queries their coordinator at `address`, once.
    pub async fn refused_commits(
        &self,
        address: &str,
        timeout: Duration,
    ) -> Result<Vec<v1::RefusedCommits>, CallError> {
        let list =
            |line| async move { stub::advisers(line).list_refused_commits(v1::ListRefusedCommitsRequest {}).await };
        Ok(ask_line_at(self, address, "answer", Instant::now() + timeout, list).await?.refused)
    }
}

impl Cursors {
    /// Makes a member the owner of a shard.
    pub async fn claim(&self, request: v1::ClaimCursorRequest) -> Result<v1::Cursor, CallError> {
        let answer = at_leader!(self, shard_of(request.shard), cursors.claim_cursor, request)?;
        Ok(answer.cursor.unwrap_or_default())
    }

    /// Notes that records are done, and returns what is replicated.
    pub async fn advance(&self, request: v1::AdvanceCursorRequest) -> Result<v1::Cursor, CallError> {
        let answer = at_leader!(self, shard_of(request.shard), cursors.advance_cursor, request)?;
        Ok(answer.cursor.unwrap_or_default())
    }

    /// As [`Cursors::advance`] for many shards, with few calls and without repeating any. `None` for those that have to
    /// be advanced alone: to wait for something, to find the leader, or to learn why they are refused.
    pub async fn advance_all(&self, advances: &[v1::AdvanceCursorRequest]) -> Vec<Option<v1::Cursor>> {
        let mut cursors = vec![None; advances.len()];
        let routing = &self.client.routing(&self.stream);
        let Ok(image) = routing.known(self.timeout).await else { return cursors };
        let mut by_leader = BTreeMap::<&str, Vec<usize>>::new();
        for (place, advance) in advances.iter().enumerate() {
            if let Some(leader) = image.leader_address(shard_of(advance.shard)) {
                by_leader.entry(leader).or_default().push(place);
            }
        }
        let deadline = Instant::now() + self.timeout;
        let calls = by_leader
            .iter()
            .flat_map(|(leader, places)| places.chunks(ADVANCES_MAX).map(move |places| (leader, places)));
        let calls = calls.map(|(leader, places)| async move {
            let request =
                v1::AdvanceCursorsRequest { advances: places.iter().map(|place| advances[*place].clone()).collect() };
            let advance = |line| async move { stub::cursors(line).advance_cursors(request).await };
            let attempt = ask_line_at(&self.client, leader, "answer", deadline, advance);
            (places, routing.unless_replaced(shard_of(advances[places[0]].shard), leader, attempt).await)
        });
        for (places, answer) in futures::future::join_all(calls).await {
            let answers = answer.map(|answer| answer.answers).unwrap_or_default();
            places.iter().zip(answers).for_each(|(place, answer)| cursors[*place] = answer.cursor);
        }
        cursors
    }

    /// The cursor of a group.
    pub async fn describe(&self, request: v1::DescribeCursorRequest) -> Result<v1::DescribeCursorResponse, CallError> {
        at_leader!(self, shard_of(request.shard), cursors.describe_cursor, request)
    }

    /// Adds to the counts of a group.
    pub async fn add_counts(&self, request: v1::AddCountsRequest) -> Result<(), CallError> {
        at_leader!(self, shard_of(request.shard), cursors.add_counts, request).map(drop)
    }

    /// Reports a member to the adviser of its group.
    pub async fn advise(&self, request: v1::AdviseRequest) -> Result<v1::AdviseResponse, CallError> {
        at_leader!(self, shard_of(request.adviser_shard), advisers.advise, request)
    }

    /// The members of a group.
    pub async fn members(&self, request: v1::ListMembersRequest) -> Result<Vec<v1::GroupMember>, CallError> {
        let answer = at_leader!(self, shard_of(request.adviser_shard), advisers.list_members, request)?;
        Ok(answer.members)
    }

    /// The members of each of these groups of Kafka. It asks their coordinator at `address`, once.
    pub async fn kafka_members(
        &self,
        address: &str,
        groups: Vec<String>,
    ) -> Result<Vec<Vec<v1::GroupMember>>, CallError> {
        let request = v1::ListKafkaMembersRequest { stream_name: self.stream.to_string(), groups };
        let list = |line| async move { stub::advisers(line).list_kafka_members(request).await };
        let answer = ask_line_at(&self.client, address, "answer", Instant::now() + self.timeout, list).await?;
        Ok(answer.groups.into_iter().map(|group| group.members).collect())
    }
}
