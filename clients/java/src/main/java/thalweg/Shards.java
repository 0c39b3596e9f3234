package thalweg;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;

/**
 * What outlasts the calls of a worker: how batches fill, which shards are paused, and the events for the program.
 * Guarded by the lock of the worker.
 *
 * <p>Holds: each lease has ASSIGNED before its first record, and one other event after its last record. Events come one
 * at a time, and never while a handler has a record of their shard.
 */
final class Shards {
    /** How long a handler or the listener may take before the worker stops reporting its batch wait. */
    private static final Duration BUSY_MAX = Duration.ofSeconds(10);

    int batchRecords = 1;
    long batchWaitNanos;

    /** Without a listener, there are no events. */
    private final boolean hasListener;

    private boolean areAllPaused;

    /** The shards that were paused or resumed by their numbers. */
    private final Map<Integer, Boolean> paused = new HashMap<>();

    /** A lease for each event that the program has not finished, in order. */
    private final List<Lease> events = new ArrayList<>();

    /** The number of handlers that have records of each shard. */
    private final Map<Integer, Integer> handlers = new HashMap<>();

    /** When each running call of the program began: a handler's by its lane, and the listener's by its lease. */
    private final Map<Object, Long> busySince = new HashMap<>();

    private Lease notifying;

    Shards(boolean hasListener) {
        this.hasListener = hasListener;
    }

    void setPaused(int[] shards, boolean isPaused) {
        if (shards.length == 0) {
            areAllPaused = isPaused;
            paused.clear();
        }
        Arrays.stream(shards).forEach(shard -> paused.put(shard, isPaused));
    }

    boolean mayRun(Lease lease) {
        return lease.isAnnounced && !isPaused(lease);
    }

    /** A shard without a setting of its own has that of its nearest ancestor. */
    boolean isPaused(Lease lease) {
        if (paused.isEmpty()) {
            return areAllPaused;
        }
        Optional<Boolean> inherited = lease.ancestors.stream().filter(paused::containsKey).findFirst().map(paused::get);
        return paused.getOrDefault(lease.shard, inherited.orElse(areAllPaused));
    }

    void countHandlers(int shard, int more) {
        if (hasListener && handlers.merge(shard, more, Integer::sum) == 0) {
            handlers.remove(shard);
        }
    }

    /** Notes that a handler or the listener is about to be called. */
    void beginCall(Object key) {
        if (batchWaitNanos > 0) {
            busySince.put(key, System.nanoTime());
        }
    }

    void endCall(Object key) {
        busySince.remove(key);
    }

    /** The batch wait for a heartbeat. It is 0 while the program is stuck, because the wait would hide that. */
    long reportedWaitNanos(long now) {
        boolean isStuck = busySince.values().stream().anyMatch(since -> now - since > BUSY_MAX.toNanos());
        return isStuck ? 0 : batchWaitNanos;
    }

    void open(Lease lease) {
        lease.isAnnounced = !hasListener;
        lease.isOpen = hasListener;
        if (hasListener) {
            events.add(lease);
        }
    }

    /** Queues the last event of a lease, once. */
    void close(Lease lease) {
        if (!lease.isAnnounced && lease.hasEnded && lease != notifying) {
            events.removeIf(other -> other == lease);
        } else if (lease.isOpen) {
            events.add(lease);
        }
        lease.isOpen = false;
    }

    boolean hasEvents() {
        return !events.isEmpty();
    }

    /** The next event, if one is due. {@link #endEvent} has to follow. */
    Optional<ShardEvent> beginEvent() {
        if (events.isEmpty() || notifying != null) {
            return Optional.empty();
        }
        Set<Integer> blocked = new HashSet<>(handlers.keySet());
        for (Lease lease : events) {
            if (blocked.add(lease.shard) && !(lease.isAnnounced && lease.hasUntaken())) {
                notifying = lease;
                beginCall(lease);
                return Optional.of(new ShardEvent(kind(lease), lease.shard, lease.token));
            }
        }
        return Optional.empty();
    }

    void endEvent() {
        endCall(notifying);
        events.remove(notifying);
        notifying.isAnnounced = true;
        notifying.session.offer(notifying);
        notifying = null;
    }

    private static ShardEvent.Kind kind(Lease lease) {
        if (!lease.isAnnounced) {
            return ShardEvent.Kind.ASSIGNED;
        }
        if (lease.isComplete) {
            return ShardEvent.Kind.ENDED;
        }
        return lease.hasEnded && !lease.isReleased ? ShardEvent.Kind.LOST : ShardEvent.Kind.REVOKED;
    }
}
