package thalweg;

import java.util.List;
import java.util.Optional;
import java.util.stream.Collectors;
import thalweg.GroupDescription.MemberState;
import thalweg.GroupDescription.ShardProgress;
import thalweg.GroupDescription.ShardState;

/** What a worker without a shard waits for, for the log. */
final class Waiting {
    private Waiting() {}

    /** What has to happen before a worker gets a shard. Empty if it has one. */
    static Optional<String> reason(GroupDescription group, String member) {
        if (group.members().stream().anyMatch(one -> one.name().equals(member) && !one.shards().isEmpty())) {
            return Optional.empty();
        }
        List<ShardProgress> open =
                group.shards().stream().filter(shard -> shard.state() != ShardState.FINISHED).toList();
        String gone =
                group.members().stream()
                        .filter(one -> one.state() == MemberState.DISCONNECTED)
                        .map(GroupDescription.Member::name)
                        .filter(name -> open.stream().anyMatch(shard -> shard.member().equals(name)))
                        .map(name -> "`" + name + "`")
                        .collect(Collectors.joining(", "));
        if (!gone.isEmpty()) {
            return Optional.of(
                    "shards are reserved for up to 10 s for workers that disconnected without leaving the group: "
                            + gone);
        }
        long readers =
                open.stream()
                        .filter(shard -> shard.state() == ShardState.READING)
                        .map(ShardProgress::member)
                        .distinct()
                        .count();
        return Optional.of(
                readers >= open.size()
                        ? ("there are more workers than shards (%d): this worker will get a shard when another worker "
                                + "leaves or a shard is split")
                                .formatted(open.size())
                        : "the cluster will reassign the shards when other workers have finished their current "
                                + "records");
    }
}
