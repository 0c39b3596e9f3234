//! Saves and returns the offsets of a group.
//!
//! A commit goes into the open shard of its partition, and the newest shard that has one decides. Closed shards are told how
//! far the group has come in them, because each shard measures the lag in its own records.
//!
//! Holds: a commit is synced on a majority before it is answered. If one cannot be read, the answer is an error and never
//! "no commit", after which a consumer would skip records.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt};
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use kafka_protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use kafka_protocol::messages::offset_fetch_response::{OffsetFetchResponsePartition, OffsetFetchResponseTopic};
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse, TopicName,
};
use thalweg_access::OneOf;
use thalweg_catalog::{Catalog, CatalogOperation, ConsumerGroup, Stream};
use thalweg_client::internal::{CommitSearch, PartitionStart, position_of};
use thalweg_node_handles::catalog_with;
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::errors::Reason;
use thalweg_proto::v1::position::At;
use thalweg_proto::v1::{CommitOffsetsRequest, GroupRef, ListCommitsRequest, OffsetCommit};
use thalweg_types::limits::COMMIT_TEXT_BYTES_MAX;
use thalweg_types::{Partition, ShardId};

use super::admin::streams_of;
use super::consumers::TopicPartition;
use super::group::{Commit, Identity};
use super::membership::is_classic_id;
use super::{generation_at, last_move};
use crate::connection::{Session, serving, stream_name};
use crate::failure::{Code, Failure, Result};
use crate::read::{Shards, Topic, oldest};
use crate::wire::text;

/// Shards that are called at the same time.
const CALLS_MAX: usize = 32;
/// The offset of a partition without a commit. Any negative offset is stored and returned as it is, and is no position.
pub(super) const NO_OFFSET: i64 = -1;
/// The first version of OffsetCommit that members of the consumer protocol use.
const MEMBER_EPOCHS_SINCE: i16 = 9;
/// Members and the tools that show lag may know the offsets.
const KNOWS_OFFSETS: &[OneOf] = &[&["DescribeGroup", "GetRecords"]];

type Refusals = BTreeMap<TopicPartition, Code>;

/// The commits of one group in one topic.
pub(super) struct Commits<'s> {
    session: &'s Session,
    topic: Topic,
    group: ConsumerGroup,
    /// The shards that were asked.
    known: BTreeMap<ShardId, Result<BTreeMap<u32, OffsetCommit>>>,
}

impl Session {
    pub(crate) async fn commit_offsets(&self, request: OffsetCommitRequest) -> OffsetCommitResponse {
        let name = request.group_id.as_str();
        // Before the member is checked: if the group is moved after that, the commit is of its old generation.
        let catalog = self.catalog_with(request.topics.iter().map(|topic| topic.name.as_str())).await;
        let allowed = self.refused_partitions(&catalog, &request);
        self.front.note_use(name);
        let mut topics = Vec::new();
        for asked in request.topics {
            let topic = allowed.as_ref().map_err(Clone::clone).and_then(|_| self.readable(&catalog, &asked.name));
            let commits = checked(&topic, &asked, allowed.as_ref().ok());
            let valid = Vec::from_iter(commits.iter().flatten().cloned());
            let saved = match &topic {
                Ok(topic) if !valid.is_empty() => {
                    async { self.commits_to_write(topic.clone(), name).await?.write(valid).await }.await
                }
                _ => Ok(()),
            };
            let outcomes = Vec::from_iter(commits.into_iter().map(|commit| commit.and(saved.clone())));
            // A client notices by itself if it may not join the group or read the topic.
            if let Ok(topic) = &topic {
                let failure = outcomes.iter().find_map(|outcome| outcome.as_ref().err());
                self.front.note_commit(&topic.stream.name, name, failure);
            }
            let partitions = asked.partitions.iter().zip(outcomes).map(|(partition, outcome)| {
                let code = self.code(&outcome);
                OffsetCommitResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(code)
            });
            topics
                .push(OffsetCommitResponseTopic::default().with_partitions(partitions.collect()).with_name(asked.name));
        }
        OffsetCommitResponse::default().with_topics(topics)
    }

    /// Checks the sender of a commit. A member of the consumer protocol can be refused for single partitions.
    fn refused_partitions(&self, catalog: &Catalog, request: &OffsetCommitRequest) -> Result<Refusals> {
        let generation = request.generation_id_or_member_epoch;
        let from = Identity { member: &request.member_id, instance: request.group_instance_id.as_deref(), generation };
        let mut partitions = Vec::new();
        let mut moved = None;
        let mut created = None;
        for topic in &request.topics {
            let Some(stream) = stream_name(&topic.name).ok().and_then(|name| catalog.stream(&name)) else { continue };
            let numbers = topic.partitions.iter().flat_map(|it| Partition::try_from(it.partition_index));
            partitions.extend(numbers.map(|partition| (stream.id, partition)));
            moved = moved.max(last_move(catalog, &request.group_id, [&stream.name]));
            if !stream.groups.contains_key(request.group_id.as_str()) {
                created = created.max(Some(generation_at(stream.created_at)));
            }
        }
        // A new coordinator must not adopt a member of the consumer protocol as a classic one.
        let may_be_consumer = self.version >= MEMBER_EPOCHS_SINCE && generation >= 0 && !is_classic_id(from.member);
        self.in_group(&request.group_id, |group, now| {
            let commit = Commit { from, may_be_consumer, moved, created };
            let Some(consumers) = group.check_committer(commit, now)? else { return Ok(Refusals::new()) };
            let refusal = |it| Some((it, consumers.may_commit(from.member, generation, it).err()?.code));
            Ok(partitions.into_iter().filter_map(refusal).collect())
        })
    }

    /// Creates the group in the stream with its first commit.
    async fn commits_to_write(&self, mut topic: Topic, name: &str) -> Result<Commits<'_>> {
        let (node, stream) = (&self.front.parts.node, topic.stream.name.clone());
        self.check_group(&stream, name)?;
        if !topic.stream.groups.contains_key(name) {
            self.permit(Code::GroupDenied, &[&["CreateGroup"]], Some(&stream))?;
            self.check_level(name).await?;
            let creator = self.caller().ok().flatten().map(|caller| caller.key.clone());
            let creation =
                CatalogOperation::CreateKafkaGroup { stream: stream.clone(), group: name.to_owned(), creator };
            self.audited(&stream, async { Ok((node.change)(creation).await?) }).await?;
            let has_it =
                |catalog: &Catalog| catalog.stream(&stream).is_some_and(|stream| stream.groups.contains_key(name));
            topic = Topic::of(serving(&*catalog_with(&node.catalog, has_it).await, &stream)?)?;
            // From here on, a move of the group dismisses its members.
            self.front.with_group(name, |_, _| Ok(()))?;
        }
        Commits::of(self, topic, name).ok_or(Code::CoordinatorLoading.into())
    }

    pub(crate) async fn fetch_offsets(&self, request: OffsetFetchRequest) -> OffsetFetchResponse {
        let name = request.group_id.as_str();
        // Only the coordinator is certain to know a group that it has just created.
        let mut whole =
            self.permit(Code::GroupDenied, &[], None).and_then(|()| self.front.with_group(name, |_, _| Ok(())));
        let catalog = self.catalog();
        let asked: Vec<(TopicName, Option<Vec<i32>>)> = match request.topics {
            Some(topics) => topics.into_iter().map(|topic| (topic.name, Some(topic.partition_indexes))).collect(),
            None => {
                let streams =
                    streams_of(&catalog, name).filter(|stream| self.denial(KNOWS_OFFSETS, Some(stream)).is_none());
                streams.map(|stream| (TopicName(text(stream.as_str())), None)).collect()
            }
        };
        let mut topics = Vec::new();
        for (topic, partitions) in asked {
            let found =
                async { self.offsets_in(&catalog, whole.clone().map(|()| &topic)?, name, partitions.as_deref()).await }
                    .await;
            // Clients retry only if the whole response has such a code.
            if let Some(failure) = found.as_ref().err().filter(|failure| failure.code.is_transient()) {
                whole = Err(failure.clone());
            }
            let (code, mut found) = (self.code(&found), found.unwrap_or_default());
            let is_named = partitions.is_some();
            let partitions = partitions.unwrap_or_else(|| {
                let kept = found.iter().filter(|(_, commit)| commit.offset.cast_signed() != NO_OFFSET);
                kept.map(|(partition, _)| *partition).collect()
            });
            if partitions.is_empty() && !is_named {
                continue;
            }
            let partitions = partitions.into_iter().map(|partition| {
                let none = || OffsetCommit { offset: NO_OFFSET.cast_unsigned(), ..OffsetCommit::default() };
                let OffsetCommit { offset, metadata, leader_epoch, .. } = found.remove(&partition).unwrap_or_else(none);
                let answer =
                    OffsetFetchResponsePartition::default().with_partition_index(partition).with_error_code(code);
                answer
                    .with_committed_offset(offset.cast_signed())
                    .with_committed_leader_epoch(leader_epoch.map_or(-1, u32::cast_signed))
                    .with_metadata(Some(text(metadata)))
            });
            topics.push(OffsetFetchResponseTopic::default().with_partitions(partitions.collect()).with_name(topic));
        }
        OffsetFetchResponse::default().with_error_code(self.code(&whole)).with_topics(topics)
    }

    /// The offsets of a group in some partitions of a topic, or in all.
    async fn offsets_in(
        &self,
        catalog: &Catalog,
        topic: &str,
        group: &str,
        partitions: Option<&[i32]>,
    ) -> Result<BTreeMap<i32, OffsetCommit>> {
        let (name, mut found) = (stream_name(topic)?, BTreeMap::new());
        self.permit(Code::TopicDenied, KNOWS_OFFSETS, Some(&name))?;
        if catalog.stream(&name).is_none() {
            return Ok(found);
        }
        let topic = Topic::of(serving(catalog, &name)?)?;
        let all = Vec::from_iter(0..topic.partitions.0 as i32);
        let partitions =
            Vec::from_iter(partitions.unwrap_or(&all).iter().flat_map(|partition| topic.partition(*partition)));
        let mut starts = Shards::new(self, topic.stream.clone());
        let Some(mut commits) = Commits::of(self, topic, group) else { return Ok(found) };
        commits.learn_settled(&partitions).await?;
        for partition in partitions {
            found.extend(commits.position(partition, &mut starts).await?.map(|commit| (i32::from(partition), commit)));
        }
        Ok(found)
    }
}

fn checked(
    topic: &Result<Topic>,
    asked: &OffsetCommitRequestTopic,
    refusals: Option<&Refusals>,
) -> Vec<Result<OffsetCommit>> {
    let commits = asked.partitions.iter().map(|commit| {
        let topic = topic.as_ref().map_err(Clone::clone)?;
        let partition = topic.partition(commit.partition_index)?;
        if let Some(code) = refusals.and_then(|refusals| refusals.get(&(topic.stream.id, partition))) {
            return Err((*code).into());
        }
        let leader_epoch = u32::try_from(commit.committed_leader_epoch).ok();
        let offset = commit.committed_offset.cast_unsigned();
        let metadata = commit.committed_metadata.as_deref().unwrap_or_default();
        match metadata.len() {
            0..=COMMIT_TEXT_BYTES_MAX => {
                Ok(OffsetCommit { partition: partition.into(), offset, metadata: metadata.to_owned(), leader_epoch })
            }
            _ => Err(Code::MetadataTooLarge
                .because(format!("the offset commit metadata exceeds the maximum of {COMMIT_TEXT_BYTES_MAX} bytes"))),
        }
    });
    commits.collect()
}

impl<'s> Commits<'s> {
    pub(super) fn of(session: &'s Session, topic: Topic, group: &str) -> Option<Commits<'s>> {
        let group = topic.stream.groups.get(group).filter(|group| group.is_kafka)?.clone();
        Some(Commits { session, topic, group, known: BTreeMap::new() })
    }

    fn group_ref(&self, shard: ShardId) -> Option<GroupRef> {
        Some(GroupRef { group: self.group.name.clone(), generation: self.group.generation_in(shard) })
    }

    fn open_shards(&self, partitions: &[Partition]) -> BTreeSet<ShardId> {
        let open = partitions.iter().filter_map(|partition| self.topic.stream.shards_of_partition(*partition).next());
        open.map(|shard| shard.id).collect()
    }

    /// Asks those of the shards that were not asked yet.
    async fn learn(&mut self, shards: BTreeSet<ShardId>) {
        let (stream, calls) = (self.topic.stream.id, &self.session.shard_calls(&self.topic.stream));
        let coordinator = Some(self.session.front.parts.id.0);
        let asks = Vec::from_iter(shards.into_iter().filter(|shard| !self.known.contains_key(shard)).map(|shard| {
            let request = ListCommitsRequest {
                shard: Some(to_shard_ref(stream, shard)),
                group: self.group_ref(shard),
                coordinator,
            };
            async move {
                let commits = calls.commits(request).await.map_err(Failure::from);
                (shard, commits.map(|commits| commits.into_iter().map(|it| (it.partition, it)).collect()))
            }
        }));
        self.known.extend(futures::stream::iter(asks).buffer_unordered(CALLS_MAX).collect::<Vec<_>>().await);
    }

    async fn in_shard(&mut self, shard: ShardId, partition: Partition) -> Result<Option<OffsetCommit>> {
        self.learn([shard].into()).await;
        Ok(self.known[&shard].as_ref().map_err(Clone::clone)?.get(&partition.into()).cloned())
    }

    /// Learns the newest value of each partition. A commit may reach the open shard just after that was asked, and a closed
    /// shard just before. The closed shard then shows its own boundary, which no client has committed. So a boundary counts
    /// only if the newer shards still have no value afterwards. Values only move to newer shards, which ends the loop.
    async fn learn_settled(&mut self, partitions: &[Partition]) -> Result<()> {
        let mut boundaries = self.boundaries(partitions).await?;
        while !boundaries.is_empty() {
            self.known.clear();
            let earlier = std::mem::replace(&mut boundaries, self.boundaries(partitions).await?);
            if boundaries == earlier {
                break;
            }
        }
        // After a reshard in the meantime, the commit may be in a shard that was not asked.
        let (catalog, stream) = (self.session.catalog(), &self.topic.stream);
        let newest = |stream: &Stream, partition| stream.shards_of_partition(partition).next().map(|shard| shard.id);
        let is_same = |now: &Stream| partitions.iter().all(|it| newest(now, *it) == newest(stream, *it));
        match catalog.stream_by_id(stream.id) {
            Some(now) if is_same(now) => Ok(()),
            _ => Err(Code::CoordinatorLoading.into()),
        }
    }

    /// The partitions whose newest value is the start or the end of a closed shard, with that shard and value.
    async fn boundaries(&mut self, asked: &[Partition]) -> Result<Vec<(Partition, ShardId, u64)>> {
        self.learn(self.open_shards(asked)).await;
        let Topic { stream, partitions } = self.topic.clone();
        let mut found = Vec::new();
        for &partition in asked {
            let mut end = None;
            for shard in Vec::from_iter(stream.shards_of_partition(partition)) {
                let start = shard.inherited_offset(partitions, partition);
                if let Some(OffsetCommit { offset, .. }) = self.in_shard(shard.id, partition).await? {
                    let is_boundary = end.is_some_and(|end| offset == start || offset == end);
                    found.extend(is_boundary.then_some((partition, shard.id, offset)));
                    break;
                }
                end = Some(start);
            }
        }
        Ok(found)
    }

    /// The closed shards that a commit has not passed, and the newest that it has.
    fn closed_ahead(&self, commit: &OffsetCommit) -> Vec<ShardId> {
        let (Topic { stream, partitions }, partition) = (&self.topic, commit.partition as Partition);
        let shards = Vec::from_iter(stream.shards_of_partition(partition));
        let passed = position_of(commit).unwrap_or(0);
        let ahead = shards.iter().take_while(|shard| passed < shard.inherited_offset(*partitions, partition));
        shards.iter().skip(1).take(ahead.count() + 1).map(|shard| shard.id).collect()
    }

    /// Where the group goes on in a partition; `None` if its members decide that.
    async fn position(&mut self, partition: Partition, starts: &mut Shards<'_>) -> Result<Option<OffsetCommit>> {
        let stream = self.topic.stream.clone();
        let shards = Vec::from_iter(stream.shards_of_partition(partition));
        let mut search = CommitSearch::default();
        for shard in &shards {
            let stored = self.in_shard(shard.id, partition).await?;
            if let Some(commit) = search.visit(PartitionStart::of(shard, self.topic.partitions, partition), stored) {
                return Ok(Some(commit));
            }
        }
        if let Some(marker) = search.oldest_marker() {
            return Ok(Some(marker));
        }
        let group = &self.group;
        let start = |shard| match (group.starts_after(shard), group.since) {
            (Some(after), _) => At::AtIndex(after.raft_index() + 1),
            (None, Some(since)) => At::AtTimestampMs(since.0),
            (None, None) => At::TrimHorizon(true),
        };
        // The first shard of a partition that was added has parents, too, but they never had a commit of it.
        let orphan = shards.last().filter(|shard| stream.has_lost_parent(shard) && group.created_at < shard.opened_at);
        let offset = match orphan {
            _ if group.first_start.is_some() => Some(starts.first(partition, start).await?),
            // Compaction copies the commits of a parent before it deletes the parent, so only an expiry loses one.
            Some(_) if self.topic.is_compacted() => {
                let first = starts.first(partition, oldest).await?;
                (first > 0 || !stream.settings.kafka.forbids_deletion()).then_some(first)
            }
            // Its commit may have expired with a parent of this shard.
            Some(shard) => Some(shard.inherited_offset(self.topic.partitions, partition)),
            None => None,
        };
        Ok(offset.map(|offset| OffsetCommit { partition: partition.into(), offset, ..OffsetCommit::default() }))
    }

    pub(super) async fn write(mut self, commits: Vec<OffsetCommit>) -> Result<()> {
        let Topic { stream, partitions } = self.topic.clone();
        let (mut open, mut closed) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, Vec<_>>::new());
        self.learn(commits.iter().flat_map(|commit| self.closed_ahead(commit)).collect()).await;
        for commit in commits {
            let partition = commit.partition as Partition;
            let shards = Vec::from_iter(stream.shards_of_partition(partition));
            for [child, shard] in shards.array_windows() {
                let [start, end] = [shard, child].map(|shard| shard.inherited_offset(partitions, partition));
                let position = position_of(&commit);
                // A base contains offsets below the start of its shard, and the group may not have read them.
                let lowest = if self.topic.is_compacted() { 0 } else { start };
                let offset = position.map_or(commit.offset, |position| position.max(lowest).min(end));
                match self.in_shard(shard.id, partition).await?.map(|known| known.offset) == Some(offset) {
                    // Older shards were told first. A shard without records of the partition is at its end from the start.
                    true if position.is_some_and(|position| position >= end) && start < end => break,
                    true => {}
                    false => closed.entry(shard.id).or_default().push(OffsetCommit {
                        partition: commit.partition,
                        offset,
                        ..OffsetCommit::default()
                    }),
                }
            }
            open.entry(shards.first().ok_or(Code::CoordinatorLoading)?.id).or_default().push(commit);
        }
        // The open shards come first. Until they have a commit, that of a closed one counts, which may be too high.
        let writes = Vec::from_iter(open.into_iter().map(|(shard, commits)| self.write_to(shard, commits)));
        futures::stream::iter(writes).buffer_unordered(CALLS_MAX).try_collect::<()>().await?;
        for (shard, commits) in closed {
            self.write_to(shard, commits).await?;
        }
        Ok(())
    }

    async fn write_to(&self, shard: ShardId, commits: Vec<OffsetCommit>) -> Result<()> {
        let request = CommitOffsetsRequest {
            shard: Some(to_shard_ref(self.topic.stream.id, shard)),
            group: self.group_ref(shard),
            commits,
            coordinator: Some(self.session.front.parts.id.0),
        };
        self.session.shard_calls(&self.topic.stream).commit(request).await.map_err(|error| match error.reason() {
            Some(Reason::LimitExceeded) => Code::MetadataTooLarge.because(error.to_string()),
            _ => error.into(),
        })
    }
}
