//! The groups of Kafka's clients, as operators see them.
//!
//! The shards measure their lag as for any group. Their members are in the memory of one coordinator, which is the leader of
//! the controller, and they hold partitions in place of shards.
//!
//! Holds: if the coordinator does not answer, the members are unknown. They are never taken for absent.

pub(crate) mod partitions;

use std::collections::BTreeSet;

use thalweg_catalog::{Refusal, Stream};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{GroupMember, GroupShard, GroupShardState, RefusedCommits};
use thalweg_types::{Partition, ShardId, StreamName};

use crate::context::{CALL_TIMEOUT, ConsumerGroupImage, Context, Parts};

/// The coordinator of Kafka's groups, as one node sees it.
pub trait KafkaCoordinator: Send + Sync {
    /// The members of a group that subscribe to a stream, without their shards; `None` if this node is not the coordinator.
    fn members(&self, stream: &StreamName, group: &str) -> Option<Vec<GroupMember>>;

    /// The groups whose commits are being refused, in all streams; `None` if this node is not the coordinator.
    fn refused_commits(&self) -> Option<Vec<RefusedCommits>>;

    /// Its public address; `None` while there is none.
    fn address(&self) -> Option<String>;
}

/// The members of a group, if this node is the coordinator.
pub(crate) fn local_members(context: &Context, stream: &Stream, group: &str) -> Option<Vec<GroupMember>> {
    let mut members = context.parts.kafka.members(&stream.name, group)?;
    for member in &mut members {
        let partitions = member.partitions.iter().filter_map(|partition| Partition::try_from(*partition).ok());
        let open = partitions.filter_map(|partition| Some(stream.shards_of_partition(partition).next()?.id.0));
        member.shards = BTreeSet::from_iter(open).into_iter().collect();
    }
    Some(members)
}

/// The members of each of these groups, with at most one call; `None` if the coordinator does not answer.
pub(crate) async fn members(context: &Context, stream: &Stream, groups: Vec<String>) -> Option<Vec<Vec<GroupMember>>> {
    if let Some(local) = groups.iter().map(|group| local_members(context, stream, group)).collect() {
        return Some(local);
    }
    context.cursors(&stream.name).kafka_members(&context.parts.kafka.address()?, groups).await.ok()
}

/// The groups whose commits are being refused, with at most one call; `None` if the coordinator does not answer.
pub(crate) async fn refused_commits(context: &Context) -> Option<Vec<RefusedCommits>> {
    let Parts { kafka, node, .. } = &context.parts;
    if let Some(local) = kafka.refused_commits() {
        return Some(local);
    }
    node.client.refused_commits(&kafka.address()?, CALL_TIMEOUT).await.ok()
}

/// The members of one group.
pub(crate) async fn members_of(context: &Context, image: &ConsumerGroupImage) -> Option<Vec<GroupMember>> {
    members(context, &image.stream, vec![image.group.name.clone()]).await?.pop()
}

/// The members that have a partition of a shard.
pub(crate) fn readers<'m>(stream: &Stream, shard: ShardId, members: &'m [GroupMember]) -> Vec<&'m GroupMember> {
    let Some(own) = stream.shards.get(shard).and_then(|shard| stream.partitions_of(shard)) else { return Vec::new() };
    let is_own = |partition: &u32| Partition::try_from(*partition).is_ok_and(|partition| own.contains(&partition));
    members.iter().filter(|member| member.partitions.iter().any(is_own)).collect()
}

/// Replaces what a cursor would say of a shard, and keeps its lag.
pub(crate) fn describe(stream: &Stream, members: Option<&[GroupMember]>, shard: &mut GroupShard) {
    if shard.state() == GroupShardState::Unknown {
        return;
    }
    let id = ShardId(shard.shard);
    let is_closed = stream.shards.get(id).is_some_and(|shard| shard.closed_at().is_some());
    // A client reads each partition on from parent to child, so no shard waits. While the group rebalances, its members
    // have no partitions for a moment, which does not make the shard free.
    shard.set_state(match members {
        _ if is_closed && shard.records_behind == 0 => GroupShardState::Finished,
        None => GroupShardState::Unspecified,
        Some([]) => GroupShardState::Free,
        Some(_) => GroupShardState::Reading,
    });
    if let [only] = readers(stream, id, members.unwrap_or_default())[..]
        && shard.state() == GroupShardState::Reading
    {
        shard.member.clone_from(&only.name);
    }
    shard.waits_for.clear();
    shard.position.clear();
}

/// Fails if a worker would join a group of Kafka's clients.
pub(crate) fn check_protocol(image: &ConsumerGroupImage) -> Result<(), WireError> {
    if !image.group.is_kafka {
        return Ok(());
    }
    let refusal = Refusal::GroupProtocol { stream: image.stream.name.clone(), group: image.group.name.clone() };
    Err(WireError::new(Reason::InvalidArgument, refusal.to_string()))
}
