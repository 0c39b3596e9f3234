package thalweg;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.ReentrantLock;
import thalweg.proto.v1.Ack;
import thalweg.proto.v1.Batch;
import thalweg.proto.v1.Flush;
import thalweg.proto.v1.Heartbeat;
import thalweg.proto.v1.Leased;
import thalweg.proto.v1.Release;
import thalweg.proto.v1.WorkRecord;
import thalweg.proto.v1.WorkRequest;
import thalweg.proto.v1.WorkResponse;

/**
 * What a worker has of its shards during one Work call. No network: messages go in and out.
 *
 * <p>Holds: an acknowledgement is sent only when all earlier records of its lease are handled.
 */
final class Session {
    private final ReentrantLock lock;
    private final Lanes lanes;
    private final Shards shards;
    private final Runnable onArrival;

    /** Signalled when there is a message to send, and at the end. */
    private final Condition outgoing;

    private final Map<Long, Lease> leases = new HashMap<>();

    /** The newest acknowledgement of each lease that is not sent yet. */
    private final Map<Long, Ack> acks = new LinkedHashMap<>();

    private final List<Long> releases = new ArrayList<>();
    private boolean isHeartbeatDue;
    private boolean isStopping;
    private boolean isLeaving;
    private boolean hasEnded;

    /**
     * @param lock guards the session, the lanes, and the worker's waiting for records
     * @param onArrival runs with the lock held, when there may be a record to take
     */
    Session(ReentrantLock lock, Lanes lanes, Shards shards, Runnable onArrival) {
        this.lock = lock;
        this.lanes = lanes;
        this.shards = shards;
        this.onArrival = onArrival;
        this.outgoing = lock.newCondition();
    }

    /**
     * Messages for the node.
     *
     * @param isLast whether no more follow: the member leaves, or the call has ended
     */
    record Outgoing(List<WorkRequest> messages, boolean isLast) {}

    /** Waits for messages to send. */
    Outgoing awaitOutgoing() throws InterruptedException {
        lock.lockInterruptibly();
        try {
            long nanos = offerDue();
            while (acks.isEmpty() && releases.isEmpty() && !isHeartbeatDue && !isLeaving && !hasEnded) {
                outgoing.awaitNanos(nanos);
                nanos = offerDue();
            }
            List<WorkRequest> messages = new ArrayList<>();
            acks.values().forEach(ack -> messages.add(WorkRequest.newBuilder().setAck(ack).build()));
            releases.forEach(lease -> messages.add(release(lease)));
            if (isHeartbeatDue) {
                messages.add(WorkRequest.newBuilder().setHeartbeat(heartbeat()).build());
            }
            isHeartbeatDue = false;
            acks.clear();
            releases.clear();
            return new Outgoing(hasEnded ? List.of() : messages, isLeaving || hasEnded);
        } finally {
            lock.unlock();
        }
    }

    /** Reports the waits that the program has chosen, so that the group does not count as late because of them. */
    private Heartbeat heartbeat() {
        Heartbeat.Builder heartbeat = Heartbeat.newBuilder();
        heartbeat.setBatchWaitMs((long) Math.ceil(shards.reportedWaitNanos(System.nanoTime()) / 1e6));
        leases.forEach((id, lease) -> {
            if (shards.isPaused(lease)) {
                heartbeat.addPausedLeases(id);
            }
        });
        return heartbeat.build();
    }

    /** Notes a message of the node. */
    void receive(WorkResponse response) {
        lock.lock();
        try {
            switch (response.getWhatCase()) {
                case LEASED -> begin(response.getLeased());
                case BATCH -> add(response.getBatch());
                case REVOKING -> revoke(leases.get(response.getRevoking().getLease()));
                case LOST -> end(response.getLost().getLease(), false);
                case FINISHED -> end(response.getFinished().getLease(), true);
                case FLUSH -> flush(response.getFlush());
                case HEARTBEAT -> {
                    // Only as an answer, because an older node refuses it.
                    isHeartbeatDue = true;
                    outgoing.signalAll();
                }
                // `committed` needs no answer, and later versions may send further messages.
                default -> {}
            }
            if (shards.hasEvents() || isStopping) {
                onArrival.run();
            }
        } finally {
            lock.unlock();
        }
    }

    /** Notes that a record is handled. */
    void acknowledge(StreamRecord record) {
        lock.lock();
        try {
            record.isHandled = true;
            Lease lease = record.lease();
            StreamRecord last = null;
            while (!lease.unacked.isEmpty() && lease.unacked.peek().isHandled) {
                last = lease.unacked.poll();
            }
            // The records of a lease that has ended are delivered again, with another lease.
            if (last != null && !lease.hasEnded) {
                acks.put(lease.id, upTo(last));
                releaseIfHandled(lease);
                outgoing.signalAll();
            }
        } finally {
            lock.unlock();
        }
    }

    /** Drops the records that the next owners of the shards get, and accepts no more. */
    void stop() {
        lock.lock();
        try {
            leases.values().stream().filter(this::isReceiving).forEach(this::handOver);
            isStopping = true;
        } finally {
            lock.unlock();
        }
    }

    /** Whether there are records that no handler has got. The caller holds the lock. */
    boolean hasWaiting() {
        return leases.values().stream().anyMatch(Lease::hasUntaken);
    }

    /** Follows a change of the paused shards. The caller holds the lock. */
    void applyPauses() {
        for (Lease lease : leases.values()) {
            if (isReceiving(lease) && !shards.mayRun(lease)) {
                withhold(lease);
            }
            offer(lease);
        }
    }

    /** Lets handlers take the held records that are due: full batches, and after the waiting time the rest. */
    void offer(Lease lease) {
        if (shards.mayRun(lease) && !isFillingByKey(lease)) {
            int rest = System.nanoTime() - lease.dueAt < 0 ? lease.held.size() % shards.batchRecords : 0;
            offerFirst(lease, lease.held.size() - rest);
        }
    }

    /** Whether the worker has a shard. */
    boolean hasShard() {
        lock.lock();
        try {
            return !leases.isEmpty();
        } finally {
            lock.unlock();
        }
    }

    /** Sends what is acknowledged, and then closes this side of the call. */
    void leave() {
        lock.lock();
        try {
            isLeaving = true;
            outgoing.signalAll();
        } finally {
            lock.unlock();
        }
    }

    /** Notes that the call has ended. Its records are delivered again by the next one. */
    void end() {
        lock.lock();
        try {
            hasEnded = true;
            List.copyOf(leases.keySet()).forEach(id -> end(id, false));
            onArrival.run();
            outgoing.signalAll();
        } finally {
            lock.unlock();
        }
    }

    private void begin(Leased leased) {
        Lease lease = new Lease(this, leased.getLease(), leased.getShard(), leased.getToken());
        lease.ancestors = leased.getAncestorsList();
        leases.put(lease.id, lease);
        if (!isStopping) {
            shards.open(lease);
        }
    }

    private boolean isReceiving(Lease lease) {
        return lease != null && !lease.isRevoked && !isStopping;
    }

    private boolean isFillingByKey(Lease lease) {
        return lanes.isByKey && System.nanoTime() - lease.dueAt < 0;
    }

    private void add(Batch batch) {
        Lease lease = leases.get(batch.getLease());
        if (!isReceiving(lease) || batch.getRecordsCount() == 0) {
            return;
        }
        // A new batch begins with this message, unless it only adds to one that is filling.
        boolean isFull = !lanes.isByKey && lease.held.size() + batch.getRecordsCount() >= shards.batchRecords;
        if ((lease.held.isEmpty() || isFull) && shards.batchWaitNanos > 0) {
            lease.keyCounts.clear();
            lease.dueAt = System.nanoTime() + shards.batchWaitNanos;
            outgoing.signalAll();
        }
        WorkRecord last = batch.getRecords(batch.getRecordsCount() - 1);
        long behind = batch.getMillisBehindLatest();
        for (WorkRecord message : batch.getRecordsList()) {
            lease.held.add(new StreamRecord(lease, message, millisBehindLatest(behind, message, last)));
            if (isFillingByKey(lease)
                    && lease.keyCounts.merge(message.getPartitionKey(), 1, Integer::sum) >= shards.batchRecords) {
                lease.dueAt = System.nanoTime();
            }
        }
        offer(lease);
    }

    private void offerFirst(Lease lease, int count) {
        for (int i = 0; i < count; i++) {
            StreamRecord record = lease.held.remove();
            lease.unacked.add(record);
            lanes.add(record);
        }
        if (count > 0) {
            onArrival.run();
        }
    }

    /** Offers the batches that have waited long enough. Returns the nanoseconds until the next one has. */
    private long offerDue() {
        long next = Long.MAX_VALUE;
        if (shards.batchWaitNanos > 0) {
            for (Lease lease : leases.values()) {
                long left = lease.dueAt - System.nanoTime();
                if (left > 0) {
                    next = Math.min(next, left);
                } else {
                    offer(lease);
                }
            }
        }
        return next;
    }

    private void flush(Flush flush) {
        Lease lease = leases.get(flush.getLease());
        if (isReceiving(lease)) {
            lease.dueAt = System.nanoTime();
            offer(lease);
            if (flush.getIsShardEnd()) {
                lease.isComplete = true;
                shards.close(lease);
            }
        }
    }

    /**
     * How far a record is behind the newest one of its shard. A node tells it of the last record that it sends. One
     * before that is behind at least by the last one, even if both have arrived within a millisecond.
     */
    static long millisBehindLatest(long ofLast, WorkRecord message, WorkRecord last) {
        return ofLast + (message == last ? 0 : Math.max(1, last.getArrivedMs() - message.getArrivedMs()));
    }

    /** Another member gets the shard. */
    private void revoke(Lease lease) {
        if (lease == null) {
            return;
        }
        if (isReceiving(lease)) {
            handOver(lease);
        }
        lease.isRevoked = true;
        releaseIfHandled(lease);
        outgoing.signalAll();
    }

    /** Leaves the waiting records to the next owner of the shard, except for a batch that was filling. */
    private void handOver(Lease lease) {
        withhold(lease);
        if (shards.batchWaitNanos > 0 && shards.mayRun(lease)) {
            int held = lease.held.size();
            offerFirst(lease, isFillingByKey(lease) ? held : Math.min(held, shards.batchRecords));
        }
        lease.isComplete &= lease.held.isEmpty();
        lease.held.clear();
        shards.close(lease);
    }

    /**
     * Takes back the records after the last one that a handler has got. The records before that are still handled here:
     * otherwise it would be delivered again, since acknowledgements have no gaps.
     */
    private void withhold(Lease lease) {
        while (!lease.unacked.isEmpty() && !lease.unacked.peekLast().isTaken) {
            lanes.withdraw(lease.unacked.peekLast());
            lease.held.addFirst(lease.unacked.pollLast());
        }
    }

    private void releaseIfHandled(Lease lease) {
        if (lease.isRevoked && lease.unacked.isEmpty()) {
            lease.isReleased = true;
            releases.add(lease.id);
        }
    }

    private void end(long id, boolean isComplete) {
        Lease lease = leases.remove(id);
        if (lease != null) {
            lease.hasEnded = true;
            acks.remove(id);
            lease.isComplete = isComplete;
            lease.held.clear();
            shards.close(lease);
        }
    }

    private static Ack upTo(StreamRecord last) {
        return Ack.newBuilder()
                .setLease(last.lease().id)
                .setUpTo(last.sequenceNumber())
                .setSubSequenceNumber(last.subSequenceNumber().orElse(0))
                .build();
    }

    private static WorkRequest release(long lease) {
        return WorkRequest.newBuilder().setRelease(Release.newBuilder().setLease(lease)).build();
    }
}
