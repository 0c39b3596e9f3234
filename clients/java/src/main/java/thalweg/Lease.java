package thalweg;

import java.util.ArrayDeque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** One shard in the hands of a worker, during one call. Guarded by the lock of the session. */
final class Lease {
    /** Null for the records of a reader, which nobody acknowledges. */
    final Session session;

    final long id;
    final int shard;
    final long token;

    /** The shard's ancestors, the nearest first. */
    List<Integer> ancestors = List.of();

    /** In the order of the shard, from the oldest record that is not handled. */
    final ArrayDeque<StreamRecord> unacked = new ArrayDeque<>();

    /** Whether another member is about to get the shard. */
    boolean isRevoked;

    boolean isReleased;
    boolean hasEnded;

    /** The records after {@link #unacked}, which wait for a fuller batch or for the end of a pause. */
    final ArrayDeque<StreamRecord> held = new ArrayDeque<>();

    /** Until when they wait for a fuller batch, in the time of {@link System#nanoTime}. */
    long dueAt = System.nanoTime();

    /** If each key has its own batches, the sizes of those that are filling. */
    final Map<String, Integer> keyCounts = new HashMap<>();

    /** Whether the program has had the first event. */
    boolean isAnnounced;

    /** Whether the last event has yet to be queued. */
    boolean isOpen;

    /** Whether the program gets all records up to the end of the shard. */
    boolean isComplete;

    Lease(Session session, long id, int shard, long token) {
        this.session = session;
        this.id = id;
        this.shard = shard;
        this.token = token;
    }

    boolean hasUntaken() {
        if (hasEnded || unacked.isEmpty()) {
            return !held.isEmpty();
        }
        return !held.isEmpty() || !unacked.peekLast().isTaken || unacked.stream().anyMatch(record -> !record.isTaken);
    }
}
