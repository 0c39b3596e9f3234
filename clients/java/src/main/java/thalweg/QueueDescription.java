package thalweg;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import thalweg.proto.v1.DescribeQueueResponse;
import thalweg.proto.v1.Queue;
import thalweg.proto.v1.QueueCounts;

/**
 * A queue, and how many of its records are in each state.
 *
 * @param name unique in the cluster
 * @param stream the stream that it reads
 * @param paused whether it is paused
 * @param created when it was created
 * @param visibility when the records of a worker that has died come again
 * @param maxReceives after so many receives, a record becomes a dead letter; 0 for never
 * @param delay from the arrival of a record until a worker may get it
 * @param timeLimit when workers fail a job; zero for no limit
 * @param visible records that a worker could get now
 * @param hasMoreVisible whether there are more than were counted
 * @param inFlight records that are being handled, or wait for a retry
 * @param delayed records that wait for the delay
 * @param deadLetters records that were given up
 * @param unknownShards those that have not answered, and are missing in the counts
 */
public record QueueDescription(
        String name,
        String stream,
        boolean paused,
        Instant created,
        Duration visibility,
        int maxReceives,
        Duration delay,
        Duration timeLimit,
        long visible,
        boolean hasMoreVisible,
        long inFlight,
        long delayed,
        long deadLetters,
        List<Integer> unknownShards) {

    static QueueDescription from(DescribeQueueResponse described) {
        Queue queue = described.getQueue();
        QueueCounts counts = described.getCounts();
        return new QueueDescription(
                queue.getName(),
                queue.getStreamName(),
                queue.getPaused(),
                Instant.ofEpochMilli(queue.getCreatedMs()),
                Duration.ofMillis(queue.getSettings().getVisibilityMs()),
                queue.getSettings().getMaxReceives(),
                Duration.ofMillis(queue.getTiming().getDelayMs()),
                Duration.ofMillis(queue.getTiming().getTimeLimitMs()),
                counts.getVisible(),
                counts.getHasMoreVisible(),
                counts.getInFlight(),
                counts.getDelayed(),
                counts.getVisibleDeadLetters() + counts.getInFlightDeadLetters(),
                List.copyOf(described.getUnknownShardsList()));
    }
}
