package thalweg;

import java.time.Instant;
import java.util.List;
import thalweg.proto.v1.DescribeTriggerResponse;
import thalweg.proto.v1.GroupMember;
import thalweg.proto.v1.Trigger;

/**
 * A trigger with its positions.
 *
 * @param name unique in the cluster
 * @param stream the stream that it reads
 * @param paused whether it is paused
 * @param created when it was created
 * @param url that of its webhook, or empty
 * @param function its function, or empty
 * @param deadLetters the stream for records that are given up, or empty
 * @param headerNames those of its fixed headers
 * @param problems what keeps nodes from calling
 * @param shards how far it is in each shard
 */
public record TriggerDescription(
        String name,
        String stream,
        boolean paused,
        Instant created,
        String url,
        String function,
        String deadLetters,
        List<String> headerNames,
        List<String> problems,
        List<GroupDescription.ShardProgress> shards) {

    static TriggerDescription from(DescribeTriggerResponse described) {
        Trigger trigger = described.getTrigger();
        return new TriggerDescription(
                trigger.getName(),
                trigger.getStreamName(),
                trigger.getPaused(),
                Instant.ofEpochMilli(trigger.getCreatedMs()),
                trigger.getSettings().getUrl(),
                trigger.getSettings().getFunction(),
                trigger.getSettings().getDeadLetters(),
                List.copyOf(trigger.getHeaderNamesList()),
                described.getNodesList().stream().map(GroupMember::getProblem).filter(one -> !one.isEmpty()).toList(),
                described.getShardsList().stream().map(GroupDescription::shard).toList());
    }
}
