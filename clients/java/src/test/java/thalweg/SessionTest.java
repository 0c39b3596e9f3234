package thalweg;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.concurrent.locks.ReentrantLock;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import thalweg.proto.v1.Ack;
import thalweg.proto.v1.Batch;
import thalweg.proto.v1.Heartbeat;
import thalweg.proto.v1.Leased;
import thalweg.proto.v1.Revoking;
import thalweg.proto.v1.WorkRecord;
import thalweg.proto.v1.WorkRequest;
import thalweg.proto.v1.WorkResponse;

/** What a worker does with the messages of a node. */
class SessionTest {
    private final ReentrantLock lock = new ReentrantLock();

    /** Records {@code KEY:SEQUENCE-NUMBER} of shard 0 under lease 7. */
    private Session session(Lanes lanes, String... records) {
        Session session = new Session(lock, lanes, new Shards(false), () -> {});
        session.receive(WorkResponse.newBuilder().setLeased(Leased.newBuilder().setLease(7)).build());
        Batch.Builder batch = Batch.newBuilder().setLease(7);
        for (String record : records) {
            String[] parts = record.split(":");
            batch.addRecords(WorkRecord.newBuilder().setPartitionKey(parts[0]).setSequenceNumber(parts[1]));
        }
        session.receive(WorkResponse.newBuilder().setBatch(batch).build());
        return session;
    }

    private static void revoke(Session session) {
        session.receive(WorkResponse.newBuilder().setRevoking(Revoking.newBuilder().setLease(7)).build());
    }

    private static StreamRecord take(Lanes lanes) {
        return lanes.take(1).get(0);
    }

    private static List<String> numbers(List<StreamRecord> records) {
        return records.stream().map(StreamRecord::sequenceNumber).toList();
    }

    /** What the session sends: {@code ack NUMBER} or {@code release}. */
    private static List<String> sent(Session session) throws InterruptedException {
        session.leave();
        Stream<WorkRequest> messages = session.awaitOutgoing().messages().stream();
        return messages.map(message -> message.hasAck() ? "ack " + message.getAck().getUpTo() : "release").toList();
    }

    @Test
    void aHeartbeatIsAnsweredOnce() throws InterruptedException {
        Session session = session(new Lanes(false), "a:1");
        session.receive(WorkResponse.newBuilder().setHeartbeat(Heartbeat.getDefaultInstance()).build());
        assertEquals(List.of(true), session.awaitOutgoing().messages().stream().map(one -> one.hasHeartbeat()).toList());
        assertEquals(List.of(), sent(session));
    }

    private static Heartbeat answer(Session session) throws InterruptedException {
        session.receive(WorkResponse.newBuilder().setHeartbeat(Heartbeat.getDefaultInstance()).build());
        return session.awaitOutgoing().messages().get(0).getHeartbeat();
    }

    @Test
    void aHeartbeatReportsTheBatchWaitAndThePausedLeases() throws InterruptedException {
        // The first event of each lease is still pending, which is not a pause.
        Shards shards = new Shards(true);
        Session session = new Session(lock, new Lanes(false), shards, () -> {});
        Leased.Builder child = Leased.newBuilder().setLease(8).setShard(2).addAncestors(0);
        session.receive(WorkResponse.newBuilder().setLeased(Leased.newBuilder().setLease(7).setShard(1)).build());
        session.receive(WorkResponse.newBuilder().setLeased(child).build());

        shards.batchWaitNanos = 1_500_000;
        assertEquals(Heartbeat.newBuilder().setBatchWaitMs(2).build(), answer(session));
        shards.setPaused(new int[] {0}, true);
        assertEquals(List.of(8L), answer(session).getPausedLeasesList());
        shards.setPaused(new int[0], true);
        assertEquals(List.of(7L, 8L), answer(session).getPausedLeasesList().stream().sorted().toList());
    }

    private static long waitAfter(Shards shards, long seconds) {
        return shards.reportedWaitNanos(System.nanoTime() + seconds * 1_000_000_000);
    }

    @Test
    void theBatchWaitIsNotReportedWhileTheProgramIsStuck() {
        Shards shards = new Shards(true);
        shards.batchWaitNanos = 60;
        Session session = new Session(lock, new Lanes(false), shards, () -> {});
        session.receive(WorkResponse.newBuilder().setLeased(Leased.newBuilder().setLease(7)).build());

        assertTrue(shards.beginEvent().isPresent());
        assertEquals(60, waitAfter(shards, 5));
        assertEquals(0, waitAfter(shards, 11));
        shards.endEvent();
        assertEquals(60, waitAfter(shards, 11));

        shards.beginCall("stuck");
        shards.beginCall("quick");
        shards.endCall("quick");
        assertEquals(0, waitAfter(shards, 11));
        shards.endCall("stuck");
        assertEquals(60, waitAfter(shards, 11));
    }

    @Test
    void anAcknowledgementWaitsForAllEarlierRecords() throws InterruptedException {
        Lanes lanes = new Lanes(false);
        Session session = session(lanes, "a:1", "a:2", "a:3");
        List<StreamRecord> taken = lanes.take(3);
        assertEquals(List.of("1", "2", "3"), numbers(taken));
        taken.get(2).ack();
        assertEquals(List.of(), sent(session));
        taken.get(0).ack();
        assertEquals(List.of("ack 1"), sent(session));
        taken.get(1).ack();
        assertEquals(List.of("ack 3"), sent(session));
    }

    @Test
    void aRecordThatWasPackedWithOthersIsAcknowledgedByItsPlace() throws InterruptedException {
        Lanes lanes = new Lanes(false);
        Session session = session(lanes);
        Batch.Builder batch = Batch.newBuilder().setLease(7);
        for (int place : new int[] {0, 2, 3}) {
            batch.addRecords(WorkRecord.newBuilder().setSequenceNumber("1").setSubSequenceNumber(place));
        }
        session.receive(WorkResponse.newBuilder().setBatch(batch).build());
        lanes.take(2).forEach(StreamRecord::ack);
        session.leave();
        Ack expected = Ack.newBuilder().setLease(7).setUpTo("1").setSubSequenceNumber(2).build();
        assertEquals(expected, session.awaitOutgoing().messages().get(0).getAck());
    }

    @Test
    void aRecordTellsHowFarItIsBehindTheNewestOfItsShard() {
        Lanes lanes = new Lanes(false);
        Session session = session(lanes);
        Batch.Builder batch = Batch.newBuilder().setLease(7).setMillisBehindLatest(1500);
        for (int arrived : new int[] {1000, 5000, 5000}) {
            batch.addRecords(WorkRecord.newBuilder().setArrivedMs(arrived));
        }
        session.receive(WorkResponse.newBuilder().setBatch(batch).build());
        session.receive(WorkResponse.newBuilder().setBatch(batch.setMillisBehindLatest(0)).build());
        List<Long> behind = lanes.take(6).stream().map(record -> record.behindLatest().toMillis()).toList();
        assertEquals(List.of(5500L, 1501L, 1500L, 4000L, 1L, 0L), behind);
    }

    @Test
    void recordsOfAShardAreHandledOneAfterTheOther() {
        Lanes lanes = new Lanes(false);
        session(lanes, "a:1", "b:2");
        StreamRecord first = take(lanes);
        assertEquals(List.of(), lanes.take(1));
        lanes.free(first);
        assertEquals("2", take(lanes).sequenceNumber());
    }

    @Test
    void severalKeysOfAShardAreHandledAtATimeAndEachInOrder() {
        Lanes lanes = new Lanes(true);
        session(lanes, "a:1", "a:2", "b:3");
        StreamRecord first = take(lanes);
        assertEquals("3", take(lanes).sequenceNumber());
        assertEquals(List.of(), lanes.take(1));
        lanes.free(first);
        assertEquals("2", take(lanes).sequenceNumber());
    }

    @Test
    void aShardThatComesAgainWaitsForTheHandlerThatStillHasIt() {
        Lanes lanes = new Lanes(false);
        Session broken = session(lanes, "a:1", "a:2");
        StreamRecord first = take(lanes);
        broken.end();
        session(lanes, "a:1", "a:2");
        assertEquals(List.of(), lanes.take(1));
        lanes.free(first);
        assertEquals(List.of("1", "2"), numbers(lanes.take(9)));
    }

    @Test
    void anotherMemberGetsTheRecordsThatNoHandlerHas() throws InterruptedException {
        Lanes lanes = new Lanes(false);
        Session session = session(lanes, "a:1", "a:2");
        StreamRecord first = take(lanes);
        revoke(session);
        lanes.free(first);
        assertEquals(List.of(), lanes.take(1));
        assertEquals(List.of(), sent(session));
        first.ack();
        assertEquals(List.of("ack 1", "release"), sent(session));
    }

    @Test
    void whatWasHandledIsAcknowledgedBeforeAnotherMemberGetsTheShard() throws InterruptedException {
        Lanes lanes = new Lanes(true);
        Session session = session(lanes, "a:1", "a:2", "b:3", "b:4");
        StreamRecord first = take(lanes);
        take(lanes).ack();
        revoke(session);
        first.ack();
        lanes.free(first);
        take(lanes).ack();
        assertEquals(List.of("ack 3", "release"), sent(session));
        assertTrue(lanes.take(1).isEmpty());
    }

    @Test
    void whatWasHandledIsAcknowledgedBeforeTheWorkerLeaves() throws InterruptedException {
        Lanes lanes = new Lanes(true);
        Session session = session(lanes, "a:1", "a:2", "b:3", "b:4");
        StreamRecord first = take(lanes);
        take(lanes).ack();
        session.stop();
        first.ack();
        assertTrue(session.hasWaiting());
        lanes.free(first);
        take(lanes).ack();
        assertFalse(session.hasWaiting());
        assertEquals(List.of("ack 3"), sent(session));
    }
}
