package thalweg;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.ReentrantLock;
import thalweg.proto.v1.Ack;
import thalweg.proto.v1.Batch;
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
    private static final Logger LOG = System.getLogger("thalweg");

    private final ReentrantLock lock;
    private final Lanes lanes;
    private final Runnable onArrival;

    /** Signalled when there is a message to send, and at the end. */
    private final Condition outgoing;

    private final Map<Long, Lease> leases = new HashMap<>();

    /** The newest acknowledgement of each lease that is not sent yet. */
    private final Map<Long, Ack> acks = new LinkedHashMap<>();

    private final List<Long> releases = new ArrayList<>();
    private boolean isHeartbeatDue;
    private boolean isBlocked;
    private boolean isStopping;
    private boolean isLeaving;
    private boolean hasEnded;

    /**
     * @param lock guards the session, the lanes, and the worker's waiting for records
     * @param onArrival runs with the lock held, when there may be a record to take
     */
    Session(ReentrantLock lock, Lanes lanes, Runnable onArrival) {
        this.lock = lock;
        this.lanes = lanes;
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
            while (acks.isEmpty() && releases.isEmpty() && !isHeartbeatDue && !isLeaving && !hasEnded) {
                outgoing.await();
            }
            List<WorkRequest> messages = new ArrayList<>();
            acks.values().forEach(ack -> messages.add(WorkRequest.newBuilder().setAck(ack).build()));
            releases.forEach(lease -> messages.add(release(lease)));
            if (isHeartbeatDue) {
                messages.add(WorkRequest.newBuilder().setHeartbeat(Heartbeat.getDefaultInstance()).build());
            }
            isHeartbeatDue = false;
            acks.clear();
            releases.clear();
            return new Outgoing(hasEnded ? List.of() : messages, isLeaving || hasEnded);
        } finally {
            lock.unlock();
        }
    }

    /** Notes a message of the node. */
    void receive(WorkResponse response) {
        lock.lock();
        try {
            switch (response.getWhatCase()) {
                case LEASED -> begin(response.getLeased());
                case BATCH -> add(response.getBatch());
                case REVOKING -> revoke(leases.get(response.getRevoking().getLease()));
                case LOST -> end(response.getLost().getLease());
                case FINISHED -> end(response.getFinished().getLease());
                case HEARTBEAT -> {
                    String problem = response.getHeartbeat().getProblem();
                    if (!isBlocked && !problem.isEmpty()) {
                        LOG.log(Level.WARNING, "the worker is waiting: {0}", problem);
                    }
                    isBlocked = !problem.isEmpty();
                    // Only as an answer, because an older node refuses it.
                    isHeartbeatDue = true;
                    outgoing.signalAll();
                }
                // `committed` needs no answer, and later versions may send further messages.
                default -> {}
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
            isStopping = true;
            leases.values().forEach(Session::dropUntaken);
        } finally {
            lock.unlock();
        }
    }

    /** Whether there are records that no handler has got. The caller holds the lock. */
    boolean hasWaiting() {
        return leases.values().stream()
                .flatMap(lease -> lease.unacked.stream())
                .anyMatch(record -> !record.isTaken);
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
            leases.values().forEach(lease -> lease.hasEnded = true);
            leases.clear();
            outgoing.signalAll();
        } finally {
            lock.unlock();
        }
    }

    private void begin(Leased leased) {
        leases.put(leased.getLease(), new Lease(this, leased.getLease(), leased.getShard(), leased.getToken()));
    }

    private void add(Batch batch) {
        Lease lease = leases.get(batch.getLease());
        if (lease == null || lease.isRevoked || isStopping || batch.getRecordsCount() == 0) {
            return;
        }
        WorkRecord last = batch.getRecords(batch.getRecordsCount() - 1);
        long behind = batch.getMillisBehindLatest();
        for (WorkRecord message : batch.getRecordsList()) {
            StreamRecord record = new StreamRecord(lease, message, millisBehindLatest(behind, message, last));
            lease.unacked.add(record);
            lanes.add(record);
        }
        onArrival.run();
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
        lease.isRevoked = true;
        dropUntaken(lease);
        releaseIfHandled(lease);
        outgoing.signalAll();
    }

    /**
     * Forgets the records after the last one that a handler has got. The next owner of the shard gets them. The records
     * before that are still handled here: otherwise it would be delivered again, since acknowledgements have no gaps.
     */
    private static void dropUntaken(Lease lease) {
        while (!lease.unacked.isEmpty() && !lease.unacked.peekLast().isTaken) {
            lease.unacked.pollLast().isDropped = true;
        }
    }

    private void releaseIfHandled(Lease lease) {
        if (lease.isRevoked && lease.unacked.isEmpty()) {
            releases.add(lease.id);
        }
    }

    private void end(long id) {
        Lease lease = leases.remove(id);
        if (lease != null) {
            lease.hasEnded = true;
            acks.remove(id);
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
