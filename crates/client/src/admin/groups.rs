//! Consumer groups: creating, describing, moving and deleting them. Any node answers.
//!
//! [`ConsumerBuilder::group`](crate::ConsumerBuilder::group) makes a member of a group.

mod kafka;
mod lag;

use thalweg_catalog::{ConsumerGroup, FeatureLevel, GroupStart};
use thalweg_proto::convert::sequence_number;
use thalweg_proto::errors::WireError;
use thalweg_proto::v1::{self, MemberState};
use thalweg_proto::wire;
use thalweg_types::{SequenceNumber, ShardId, StreamName, UnixMillis};

pub use self::kafka::{GroupPartition, KafkaClient, KafkaGroup};
pub use self::lag::{GroupShard, Lag, MoveEffect};
use crate::client::Client;
use crate::transport::retry::{CallError, Idempotency};
use crate::transport::stub;

/// Calls about consumer groups. Made by [`Client::groups`].
#[derive(Clone, Debug)]
pub struct Groups(Client);

/// A consumer group, its members, and its position in each shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// The group.
    pub group: ConsumerGroup,
    /// Its members by name.
    pub members: Vec<GroupMember>,
    /// The shards of the stream by number.
    pub shards: Vec<GroupShard>,
}

/// A worker of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMember {
    /// Its name.
    pub name: String,
    /// Whether it is connected.
    pub state: MemberState,
    /// The shards that it reads.
    pub shards: Vec<ShardId>,
    /// When its call began; `None` if that is not known at the moment.
    pub joined: Option<UnixMillis>,
    /// How long its oldest unacknowledged record has been waiting, in milliseconds.
    pub oldest_unacked_ms: u64,
    /// The node that serves its call.
    pub node_address: String,
}

/// Where a consumer group continues in one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardStart {
    /// At a place that every shard has.
    Common(GroupStart),
    /// At this record.
    At(SequenceNumber),
    /// After this record, as if it were handled.
    After(SequenceNumber),
}

/// An older node would move the group in all shards.
const SHARD_MOVES: (FeatureLevel, &str) = (FeatureLevel::INCIDENTS, "seeks in a single shard");

pub(super) fn to_shard_start(shard: ShardId, start: ShardStart) -> v1::ShardStart {
    use v1::shard_start::At;
    let at = match start {
        ShardStart::Common(start) => At::Start(wire::to_group_start(start)),
        ShardStart::At(number) => At::AtSequenceNumber(number.to_string()),
        ShardStart::After(number) => At::AfterSequenceNumber(number.to_string()),
    };
    v1::ShardStart { shard: shard.0, at: Some(at) }
}

impl Client {
    /// Creating, describing, moving and deleting consumer groups.
    pub fn groups(&self) -> Groups {
        Groups(self.clone())
    }
}

/// Calls one method of the group service. The request is cloned for each attempt.
macro_rules! call {
    ($self:ident, $repeat:ident, $method:ident, $request:expr) => {
        call!($self, $repeat, $method, $request, None)
    };
    ($self:ident, $repeat:ident, $method:ident, $request:expr, $needs:expr) => {{
        let needs: crate::transport::version::Needs = $needs;
        let request = $request;
        let call = |line: crate::transport::retry::CallChannel| {
            let request = request.clone();
            async move { stub::groups(crate::transport::version::checked(line, needs).await?).$method(request).await }
        };
        $self.0.call(Idempotency::$repeat, call).await
    }};
}

impl Groups {
    /// Creates a group. If it exists and was created with the same start, nothing changes, even if it has been moved
    /// since.
    pub async fn create(
        &self,
        stream: &StreamName,
        group: &str,
        start: GroupStart,
    ) -> Result<ConsumerGroup, CallError> {
        self.create_filtered(stream, group, start, "").await
    }

    /// As [`Groups::create`], for a group whose workers get only the records that meet `filter`, a condition of SQL.
    pub async fn create_filtered(
        &self,
        stream: &StreamName,
        group: &str,
        start: GroupStart,
        filter: &str,
    ) -> Result<ConsumerGroup, CallError> {
        let (stream_name, group, start) = (stream.to_string(), group.to_owned(), Some(wire::to_group_start(start)));
        let request = v1::CreateGroupRequest { stream_name, group, start, filter: filter.to_owned() };
        let needs = (!filter.is_empty()).then_some((FeatureLevel::JOBS, "filters"));
        let created = known(call!(self, Idempotent, create_group, request, needs)?.group)?;
        if !filter.is_empty() && created.filter.is_none() {
            return Err(CallError::BadAnswer("the node has created the group without its filter".to_owned()));
        }
        Ok(created)
    }

    /// The groups of a stream by name.
    pub async fn list(&self, stream: &StreamName) -> Result<Vec<ConsumerGroup>, CallError> {
        let request = v1::ListGroupsRequest { stream_name: stream.to_string() };
        Ok(call!(self, Idempotent, list_groups, request)?.groups.into_iter().map(wire::group).collect())
    }

    /// A group with its members, positions and lag.
    pub async fn describe(&self, stream: &StreamName, group: &str) -> Result<GroupDescription, CallError> {
        Ok(self.describe_with_clients(stream, group).await?.0)
    }

    /// The same, and in a group of Kafka's clients the host and the partitions of each member.
    pub async fn describe_with_clients(
        &self,
        stream: &StreamName,
        group: &str,
    ) -> Result<(GroupDescription, Vec<KafkaClient>), CallError> {
        let (described, kafka) = self.describe_with_partitions(stream, group).await?;
        Ok((described, kafka.clients))
    }

    /// The same, and in a group of Kafka's clients also the offsets and the lag of each partition.
    pub async fn describe_with_partitions(
        &self,
        stream: &StreamName,
        group: &str,
    ) -> Result<(GroupDescription, KafkaGroup), CallError> {
        self.description(stream, group, None, None).await
    }

    /// As [`Groups::describe`], with its shards as they would be right after [`Groups::seek`]. Nothing changes.
    pub async fn preview_seek(
        &self,
        stream: &StreamName,
        group: &str,
        start: GroupStart,
    ) -> Result<GroupDescription, CallError> {
        Ok(self.description(stream, group, Some(start), None).await?.0)
    }

    /// The same for [`Groups::seek_shard`].
    pub async fn preview_seek_shard(
        &self,
        stream: &StreamName,
        group: &str,
        shard: ShardId,
        start: ShardStart,
    ) -> Result<GroupDescription, CallError> {
        Ok(self.description(stream, group, None, Some(to_shard_start(shard, start))).await?.0)
    }

    async fn description(
        &self,
        stream: &StreamName,
        group: &str,
        if_moved_to: Option<GroupStart>,
        if_shard_moved_to: Option<v1::ShardStart>,
    ) -> Result<(GroupDescription, KafkaGroup), CallError> {
        let (stream_name, group) = (stream.to_string(), group.to_owned());
        let if_moved_to = if_moved_to.map(wire::to_group_start);
        let needs = if_shard_moved_to.is_some().then_some(SHARD_MOVES);
        let request = v1::DescribeGroupRequest { stream_name, group, if_moved_to, if_shard_moved_to };
        let answer = call!(self, Idempotent, describe_group, request, needs)?;
        let kafka = KafkaGroup::of(&answer);
        let described = GroupDescription {
            group: known(answer.group)?,
            members: answer.members.into_iter().map(GroupMember::from).collect(),
            shards: answer.shards.into_iter().map(GroupShard::try_from).collect::<Result<_, _>>()?,
        };
        Ok((described, kafka))
    }

    /// Moves a group to another position in all shards. Its members continue there.
    pub async fn seek(&self, stream: &StreamName, group: &str, start: GroupStart) -> Result<ConsumerGroup, CallError> {
        let (stream_name, group, start) = (stream.to_string(), group.to_owned(), Some(wire::to_group_start(start)));
        let request = v1::SeekGroupRequest { stream_name, group, start, shard_start: None };
        known(call!(self, NotIdempotent, seek_group, request)?.group)
    }

    /// Moves a group to another position in one shard. In the others it goes on.
    pub async fn seek_shard(
        &self,
        stream: &StreamName,
        group: &str,
        shard: ShardId,
        start: ShardStart,
    ) -> Result<ConsumerGroup, CallError> {
        let shard_start = Some(to_shard_start(shard, start));
        let (stream_name, group) = (stream.to_string(), group.to_owned());
        let request = v1::SeekGroupRequest { stream_name, group, start: None, shard_start };
        known(call!(self, NotIdempotent, seek_group, request, Some(SHARD_MOVES))?.group)
    }

    /// Deletes a group and its positions.
    pub async fn delete(&self, stream: &StreamName, group: &str) -> Result<(), CallError> {
        let request = v1::DeleteGroupRequest { stream_name: stream.to_string(), group: group.to_owned() };
        call!(self, NotIdempotent, delete_group, request).map(drop)
    }
}

fn known(group: Option<v1::Group>) -> Result<ConsumerGroup, CallError> {
    group
        .map(wire::group)
        .ok_or_else(|| CallError::BadAnswer("the consumer group is missing from the response".to_owned()))
}

impl From<v1::GroupMember> for GroupMember {
    fn from(member: v1::GroupMember) -> GroupMember {
        GroupMember {
            state: member.state(),
            name: member.name,
            shards: member.shards.into_iter().map(ShardId).collect(),
            joined: (member.joined_ms > 0).then_some(UnixMillis(member.joined_ms)),
            oldest_unacked_ms: member.oldest_unacked_ms,
            node_address: member.node_address,
        }
    }
}

impl TryFrom<v1::GroupShard> for GroupShard {
    type Error = WireError;

    fn try_from(shard: v1::GroupShard) -> Result<GroupShard, WireError> {
        Ok(GroupShard {
            shard: ShardId(shard.shard),
            state: shard.state(),
            member: shard.member,
            token: shard.token,
            position: match shard.position.as_str() {
                "" => None,
                number => Some(sequence_number(number)?),
            },
            waits_for: shard.waits_for.into_iter().map(ShardId).collect(),
            records_behind: shard.records_behind,
            has_more_records: shard.has_more_records,
            bytes_behind: shard.bytes_behind,
            millis_behind: shard.millis_behind,
            millis_to_loss: shard.millis_to_loss,
        })
    }
}
