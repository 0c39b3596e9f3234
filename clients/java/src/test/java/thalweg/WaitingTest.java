package thalweg;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Optional;
import org.junit.jupiter.api.Test;
import thalweg.proto.v1.DescribeGroupResponse;
import thalweg.proto.v1.GroupMember;
import thalweg.proto.v1.GroupShard;
import thalweg.proto.v1.GroupShardState;
import thalweg.proto.v1.MemberState;

/** What the log says of a worker without a shard. */
class WaitingTest {
    private static final GroupMember.Builder NEW =
            GroupMember.newBuilder().setName("new").setState(MemberState.MEMBER_STATE_WORKING);

    private static Optional<String> reason(MemberState stateOfOld, GroupShardState... shards) {
        DescribeGroupResponse.Builder group = DescribeGroupResponse.newBuilder().addMembers(NEW);
        group.addMembers(GroupMember.newBuilder().setName("old").setState(stateOfOld).addShards(0));
        for (GroupShardState state : shards) {
            group.addShards(GroupShard.newBuilder().setState(state).setMember("old"));
        }
        return Waiting.reason(GroupDescription.from(group.build()), "new");
    }

    @Test
    void theLogNamesWhatAWorkerWithoutAShardWaitsFor() {
        GroupShardState read = GroupShardState.GROUP_SHARD_STATE_READING;
        String gone = reason(MemberState.MEMBER_STATE_DISCONNECTED, read).orElseThrow();
        assertTrue(gone.contains("up to 10 s") && gone.endsWith("`old`"), gone);
        GroupShardState done = GroupShardState.GROUP_SHARD_STATE_FINISHED;
        String few = reason(MemberState.MEMBER_STATE_WORKING, read, done).orElseThrow();
        assertTrue(few.startsWith("there are more workers than shards (1)"), few);
        String soon = reason(MemberState.MEMBER_STATE_WORKING, read, read).orElseThrow();
        assertTrue(soon.startsWith("the cluster will reassign"), soon);
        DescribeGroupResponse served = DescribeGroupResponse.newBuilder().addMembers(NEW.clone().addShards(1)).build();
        assertEquals(Optional.empty(), Waiting.reason(GroupDescription.from(served), "new"));
    }
}
