package thalweg;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import thalweg.proto.v1.DescribeGroupResponse;
import thalweg.proto.v1.GroupMember;
import thalweg.proto.v1.GroupShard;

/**
 * A consumer group with its members and positions.
 *
 * @param group the group
 * @param members its workers
 * @param shards all shards with records within retention, ordered by number
 */
public record GroupDescription(Group group, List<Member> members, List<ShardProgress> shards) {

    /** What a member does. */
    public enum MemberState {
        /** It reads its shards. */
        WORKING,
        /** Its connection is broken. Its shards wait for it. */
        DISCONNECTED,
        /** It has left the group. */
        LEFT,
        /** A later version of the cluster has another state. */
        UNKNOWN
    }

    /** What happens to a shard. */
    public enum ShardState {
        /** A member reads it. */
        READING,
        /** It may be read, and no member does. */
        FREE,
        /** It is read when all records of its parents are done, so that the records of a key stay in order. */
        WAITS_FOR_PARENTS,
        /** It is closed, and all its records are done. */
        FINISHED,
        /** Its leader did not answer. */
        UNKNOWN
    }

    /**
     * A worker of a consumer group.
     *
     * @param name its name
     * @param state what it does
     * @param shards the shards that it reads
     * @param node the node that serves it
     * @param oldestUnacked how long its oldest unacknowledged record has been waiting
     */
    public record Member(String name, MemberState state, List<Integer> shards, String node, Duration oldestUnacked) {}

    /**
     * The position of a consumer group in one shard.
     *
     * @param shard the number of the shard
     * @param state what happens to it
     * @param member the member that reads it, or was the last to do so
     * @param position the last record up to which all are done; empty if none is
     * @param recordsBehind records that are not done
     * @param hasMoreRecords whether there are more of them than were counted
     * @param behind the age of the oldest of them
     * @param untilLoss the time until it expires; empty if all records are done
     * @param bytesBehind size of all records that are not done, as they are stored; an estimate if not all were counted
     */
    public record ShardProgress(
            int shard,
            ShardState state,
            String member,
            String position,
            long recordsBehind,
            boolean hasMoreRecords,
            Duration behind,
            Optional<Duration> untilLoss,
            long bytesBehind) {}

    static GroupDescription from(DescribeGroupResponse described) {
        return new GroupDescription(
                Group.from(described.getGroup()),
                described.getMembersList().stream().map(GroupDescription::member).toList(),
                described.getShardsList().stream().map(GroupDescription::shard).toList());
    }

    private static Member member(GroupMember member) {
        MemberState state =
                switch (member.getState()) {
                    case MEMBER_STATE_WORKING -> MemberState.WORKING;
                    case MEMBER_STATE_DISCONNECTED -> MemberState.DISCONNECTED;
                    case MEMBER_STATE_LEFT -> MemberState.LEFT;
                    default -> MemberState.UNKNOWN;
                };
        return new Member(
                member.getName(),
                state,
                List.copyOf(member.getShardsList()),
                member.getNodeAddress(),
                Duration.ofMillis(member.getOldestUnackedMs()));
    }

    static ShardProgress shard(GroupShard shard) {
        ShardState state =
                switch (shard.getState()) {
                    case GROUP_SHARD_STATE_READING -> ShardState.READING;
                    case GROUP_SHARD_STATE_FREE -> ShardState.FREE;
                    case GROUP_SHARD_STATE_WAITS_FOR_PARENTS -> ShardState.WAITS_FOR_PARENTS;
                    case GROUP_SHARD_STATE_FINISHED -> ShardState.FINISHED;
                    default -> ShardState.UNKNOWN;
                };
        return new ShardProgress(
                shard.getShard(),
                state,
                shard.getMember(),
                shard.getPosition(),
                shard.getRecordsBehind(),
                shard.getHasMoreRecords(),
                Duration.ofMillis(shard.getMillisBehind()),
                shard.hasMillisToLoss() ? Optional.of(Duration.ofMillis(shard.getMillisToLoss())) : Optional.empty(),
                shard.getBytesBehind());
    }
}
