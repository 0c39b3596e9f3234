"""Creating, describing, moving and deleting consumer groups."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Literal, TypeAlias

from thalweg._calls import Service, millis_of, time_of
from thalweg._cluster import Cluster
from thalweg._errors import GroupNotFoundError
from thalweg._proto import cursor_pb2, groups_pb2

#: Where a consumer group starts to read: at the oldest record, at the records that arrive from now on, or at those that
#: arrived at or after a time.
Start: TypeAlias = Literal["trim-horizon", "latest"] | datetime


@dataclass(frozen=True)
class Group:
    """A consumer group."""

    name: str
    stream: str
    #: Where it started; `None` for the oldest record.
    started_at: datetime | None
    created: datetime
    #: Rises when the group is moved to another position.
    generation: int


@dataclass(frozen=True)
class Member:
    """A worker of a consumer group."""

    name: str
    state: Literal["working", "disconnected", "left", "unknown"]
    #: The shards that it reads.
    shards: tuple[int, ...]
    #: The node that serves it.
    node: str
    #: How long its oldest unacknowledged record has been waiting.
    oldest_unacked_ms: int


@dataclass(frozen=True)
class ShardProgress:
    """The position of a consumer group in one shard."""

    shard: int
    #: `free` means that no member reads it. A shard that `waits-for-parents` is read when their records are done.
    state: Literal["reading", "free", "waits-for-parents", "finished", "unknown"]
    #: The member that reads it, or was the last to do so.
    member: str
    #: The last record up to which all are done; empty if none is.
    position: str
    #: Records that are not done. If `has_more_records` is set, there are more than were counted.
    records_behind: int
    has_more_records: bool
    #: The age of the oldest of them.
    millis_behind: int
    #: The time until it expires; `None` if all records are done.
    millis_to_loss: int | None
    #: The size of all records that are not done, as they are stored. An estimate if not all were counted.
    bytes_behind: int = 0


@dataclass(frozen=True)
class GroupDescription:
    """A consumer group with its members and positions."""

    group: Group
    members: tuple[Member, ...]
    shards: tuple[ShardProgress, ...]


class Groups:
    """The consumer groups of a cluster."""

    def __init__(self, cluster: Cluster | None = None, *, timeout: float = 10.0) -> None:
        """Uses the cluster that the environment names by default. `timeout` limits each call, in seconds."""
        self._service = Service("GroupService", cluster or Cluster(), timeout)

    def create(self, stream: str, group: str, start: Start = "trim-horizon") -> Group:
        """Creates a group. If it exists with the same start, nothing changes."""
        request = groups_pb2.CreateGroupRequest(stream_name=stream, group=group, start=start_message(start))
        return _group(self._service.call("CreateGroup", request, groups_pb2.CreateGroupResponse).group)

    def describe(self, stream: str, group: str) -> GroupDescription:
        """Returns the members of a group, its position in each shard, and how far it is behind."""
        request = groups_pb2.DescribeGroupRequest(stream_name=stream, group=group)
        described = self._service.call("DescribeGroup", request, groups_pb2.DescribeGroupResponse)
        return GroupDescription(
            group=_group(described.group),
            members=tuple(map(_member, described.members)),
            shards=tuple(map(progress_of, described.shards)),
        )

    def seek(self, stream: str, group: str, start: Start) -> Group:
        """Moves a group to another position in all shards. Its workers go on there.

        After an error with `perhaps_applied`, look at the `generation` of the group before you call it again.
        """
        request = groups_pb2.SeekGroupRequest(stream_name=stream, group=group, start=start_message(start))
        # Each seek begins a new generation. A second one to `latest` would pass over the records since the first.
        response = groups_pb2.SeekGroupResponse
        return _group(self._service.call("SeekGroup", request, response, is_idempotent=False).group)

    def delete(self, stream: str, group: str) -> None:
        """Deletes a group and its positions. Its workers end with an error."""
        request = groups_pb2.DeleteGroupRequest(stream_name=stream, group=group)
        self._service.call("DeleteGroup", request, groups_pb2.DeleteGroupResponse, done=GroupNotFoundError)

    def list(self, stream: str) -> Sequence[Group]:
        """Returns the groups of a stream, ordered by name."""
        request = groups_pb2.ListGroupsRequest(stream_name=stream)
        return tuple(map(_group, self._service.call("ListGroups", request, groups_pb2.ListGroupsResponse).groups))


def start_message(start: Start) -> groups_pb2.GroupStart:
    """A start for the cluster."""
    if isinstance(start, datetime):
        return groups_pb2.GroupStart(at_timestamp_ms=millis_of(start, "start"))
    if start == "latest":
        return groups_pb2.GroupStart(latest=True)
    if start == "trim-horizon":
        return groups_pb2.GroupStart(trim_horizon=True)
    raise ValueError(f"{start!r} is not a valid start position: expected 'trim-horizon', 'latest' or a datetime")


def _group(group: groups_pb2.Group) -> Group:
    return Group(
        name=group.name,
        stream=group.stream_name,
        started_at=time_of(group.start_ms) if group.start_ms else None,
        created=time_of(group.created_ms),
        generation=group.generation,
    )


_MEMBER_STATES: dict[int, Literal["working", "disconnected", "left"]] = {
    cursor_pb2.MEMBER_STATE_WORKING: "working",
    cursor_pb2.MEMBER_STATE_DISCONNECTED: "disconnected",
    cursor_pb2.MEMBER_STATE_LEFT: "left",
}

_SHARD_STATES: dict[int, Literal["reading", "free", "waits-for-parents", "finished"]] = {
    groups_pb2.GROUP_SHARD_STATE_READING: "reading",
    groups_pb2.GROUP_SHARD_STATE_FREE: "free",
    groups_pb2.GROUP_SHARD_STATE_WAITS_FOR_PARENTS: "waits-for-parents",
    groups_pb2.GROUP_SHARD_STATE_FINISHED: "finished",
}


def _member(member: cursor_pb2.GroupMember) -> Member:
    return Member(
        name=member.name,
        state=_MEMBER_STATES.get(member.state, "unknown"),
        shards=tuple(member.shards),
        node=member.node_address,
        oldest_unacked_ms=member.oldest_unacked_ms,
    )


def progress_of(shard: groups_pb2.GroupShard) -> ShardProgress:
    """The position of a consumer group or a trigger."""
    return ShardProgress(
        shard=shard.shard,
        state=_SHARD_STATES.get(shard.state, "unknown"),
        member=shard.member,
        position=shard.position,
        records_behind=shard.records_behind,
        has_more_records=shard.has_more_records,
        millis_behind=shard.millis_behind,
        millis_to_loss=shard.millis_to_loss if shard.HasField("millis_to_loss") else None,
        bytes_behind=shard.bytes_behind,
    )
