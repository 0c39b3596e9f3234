package thalweg;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * The records that wait for a handler, in lanes: one for each shard, or one for each partition key. The lanes take
 * turns. Guarded by the lock of the worker.
 *
 * <p>Holds: the records of a lane are handled one after the other, also when a new call delivers them while a handler
 * still has a record of the earlier call. Records of a lease that has ended are not handed out.
 */
final class Lanes {
    final boolean isByKey;
    private final Map<Object, Lane> lanes = new HashMap<>();

    /** Lanes with waiting records that no handler works on. */
    private final ArrayDeque<Lane> ready = new ArrayDeque<>();

    private static final class Lane {
        final Object id;
        final ArrayDeque<StreamRecord> waiting = new ArrayDeque<>();
        boolean isReady;
        boolean isBusy;

        Lane(Object id) {
            this.id = id;
        }
    }

    Lanes(boolean isByKey) {
        this.isByKey = isByKey;
    }

    void add(StreamRecord record) {
        Lane lane = lanes.computeIfAbsent(id(record), Lane::new);
        lane.waiting.add(record);
        makeReady(lane);
    }

    /** Removes a record that no handler has got. */
    void withdraw(StreamRecord record) {
        lanes.get(id(record)).waiting.removeLastOccurrence(record);
    }

    /** The next records of a lane, which is busy until {@link #free} is called. Empty if no lane is ready. */
    List<StreamRecord> take(int max) {
        List<StreamRecord> taken = new ArrayList<>(Math.min(max, 16));
        while (taken.isEmpty() && !ready.isEmpty()) {
            Lane lane = ready.poll();
            lane.isReady = false;
            while (taken.size() < max && !lane.waiting.isEmpty()) {
                StreamRecord record = lane.waiting.poll();
                if (!record.lease().hasEnded) {
                    record.isTaken = true;
                    taken.add(record);
                }
            }
            lane.isBusy = !taken.isEmpty();
            if (!lane.isBusy) {
                lanes.remove(lane.id);
            }
        }
        return taken;
    }

    /** Lets the next records of the lane be handled. */
    void free(StreamRecord handled) {
        Lane lane = lanes.get(id(handled));
        lane.isBusy = false;
        if (lane.waiting.isEmpty()) {
            lanes.remove(lane.id);
        } else {
            makeReady(lane);
        }
    }

    private void makeReady(Lane lane) {
        if (!lane.isBusy && !lane.isReady) {
            lane.isReady = true;
            ready.add(lane);
        }
    }

    Object id(StreamRecord record) {
        return isByKey ? record.partitionKey() : (Object) record.shard();
    }
}
