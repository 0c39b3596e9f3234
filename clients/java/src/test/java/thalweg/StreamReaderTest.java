package thalweg;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import io.grpc.Server;
import io.grpc.Status;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.stub.ServerCallStreamObserver;
import io.grpc.stub.StreamObserver;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import thalweg.proto.v1.FollowEnd;
import thalweg.proto.v1.FollowPosition;
import thalweg.proto.v1.FollowRequest;
import thalweg.proto.v1.FollowResponse;
import thalweg.proto.v1.GroupStart;
import thalweg.proto.v1.PlainRecordServiceGrpc.PlainRecordServiceImplBase;
import thalweg.proto.v1.WorkRecord;

/** Readers without a consumer group, and nodes that fail. */
@Timeout(180)
class StreamReaderTest {
    private static final FollowPosition END = upTo(9, 0);

    /** What a node does with one call. */
    private interface Answer {
        void to(ServerCallStreamObserver<FollowResponse> call);
    }

    /** Gives each call the next answer. The last one is for all further calls. */
    private static final class Node extends PlainRecordServiceImplBase implements AutoCloseable {
        private final List<Answer> answers;
        private final List<FollowRequest> requests = new ArrayList<>();
        private final Server server;

        /** Open until the program has ended a call. */
        private final CountDownLatch cancelled = new CountDownLatch(1);

        Node(Answer... answers) {
            this.answers = List.of(answers);
            try {
                server = NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0))
                        .addService(this)
                        .build()
                        .start();
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        }

        @Override
        public void follow(FollowRequest request, StreamObserver<FollowResponse> responses) {
            Answer answer;
            synchronized (this) {
                answer = answers.get(Math.min(requests.size(), answers.size() - 1));
                requests.add(request);
            }
            ServerCallStreamObserver<FollowResponse> call = (ServerCallStreamObserver<FollowResponse>) responses;
            call.setOnCancelHandler(cancelled::countDown);
            answer.to(call);
        }

        synchronized List<FollowRequest> requests() {
            return List.copyOf(requests);
        }

        StreamReaderBuilder reader() {
            Cluster cluster = new Cluster.Builder(Map.of()).endpoints("127.0.0.1:" + server.getPort()).build();
            return StreamReader.builder("orders").cluster(cluster).timeout(Eventually.LIMIT);
        }

        @Override
        public void close() {
            Eventually.check(server.shutdownNow()::isTerminated);
        }
    }

    /** A position in shard 3. */
    private static FollowPosition upTo(long index, int skip) {
        return FollowPosition.newBuilder().setShard(3).setNextIndex(index).setSkipRecords(skip).build();
    }

    /** The first response of a call. */
    private static FollowResponse begun(FollowPosition position) {
        return FollowResponse.newBuilder().setStreamId(7).addPositions(position).addEnds(END).build();
    }

    private static FollowResponse page(FollowPosition position, String... texts) {
        FollowResponse.Builder made = FollowResponse.newBuilder().setStreamId(7).addPositions(position);
        for (String text : texts) {
            made.addRecords(WorkRecord.newBuilder().setPartitionKey("key").setData(ByteString.copyFromUtf8(text)));
        }
        return made.build();
    }

    private static Answer stays(FollowResponse... responses) {
        return call -> Stream.of(responses).forEach(call::onNext);
    }

    private static Answer breaks(FollowResponse... responses) {
        return call -> {
            stays(responses).to(call);
            call.onError(Status.UNAVAILABLE.withDescription("the connection broke").asException());
        };
    }

    private static Answer ends(FollowResponse... responses) {
        return call -> {
            stays(responses).to(call);
            call.onCompleted();
        };
    }

    private static List<String> texts(StreamReaderBuilder settings) {
        try (Stream<StreamRecord> records = settings.build().stream()) {
            return records.map(StreamRecord::text).toList();
        }
    }

    @Test
    void aReaderGoesOnExactlyWhereACallHasBroken() {
        try (Node node =
                new Node(
                        breaks(begun(upTo(1, 0)), page(upTo(4, 2), "a", "b")),
                        breaks(begun(upTo(4, 2))),
                        ends(begun(upTo(4, 2)), page(END, "c")))) {
            assertEquals(List.of("a", "b", "c"), texts(node.reader().last(3)));
            FollowRequest.Builder first = FollowRequest.newBuilder().setStreamName("orders").setLast(3);
            first.setStart(GroupStart.newBuilder().setLatest(true)).setEnd(FollowEnd.newBuilder().setNow(true));
            FollowRequest.Builder again = first.clone().setStreamId(7).addPositions(upTo(4, 2));
            again.getEndBuilder().addPositions(END);
            assertEquals(List.of(first.build(), again.build(), again.build()), node.requests());
        }
    }

    private static void assertRequest(UnaryOperator<StreamReaderBuilder> settings, FollowRequest.Builder expected) {
        FollowRequest made = settings.apply(StreamReader.builder("orders")).request();
        assertEquals(expected.setStreamName("orders").build(), made);
    }

    @Test
    void theSettingsTellWhereAReaderBeginsAndEnds() {
        GroupStart oldest = GroupStart.newBuilder().setTrimHorizon(true).build();
        GroupStart latest = GroupStart.newBuilder().setLatest(true).build();
        GroupStart second = GroupStart.newBuilder().setAtTimestampMs(1000).build();
        FollowEnd now = FollowEnd.newBuilder().setNow(true).build();
        FollowEnd third = FollowEnd.newBuilder().setAtTimestampMs(2000).build();
        Instant start = Instant.ofEpochSecond(1);
        Instant end = Instant.ofEpochSecond(2);
        assertRequest(reader -> reader, FollowRequest.newBuilder().setStart(oldest).setEnd(now));
        assertRequest(
                reader -> reader.last(100), FollowRequest.newBuilder().setStart(latest).setLast(100).setEnd(now));
        assertRequest(
                reader -> reader.last(100).follow(true), FollowRequest.newBuilder().setStart(latest).setLast(100));
        assertRequest(reader -> reader.follow(true), FollowRequest.newBuilder().setStart(latest));
        assertRequest(reader -> reader.follow(true).start(start), FollowRequest.newBuilder().setStart(second));
        assertRequest(
                reader -> reader.start(start).end(end), FollowRequest.newBuilder().setStart(second).setEnd(third));
        assertRequest(
                reader -> reader.shard(0).wholeRecords(true),
                FollowRequest.newBuilder().setStart(oldest).setEnd(now).setShard(0).setWholeRecords(true));
    }

    private static void assertRefused(String remedy, UnaryOperator<StreamReaderBuilder> settings) {
        StreamReaderBuilder reader = StreamReader.builder("orders");
        String message =
                assertThrows(IllegalArgumentException.class, () -> settings.apply(reader).build()).getMessage();
        assertTrue(message.contains(remedy), message);
    }

    @Test
    void settingsThatContradictEachOtherAreRefused() {
        Instant now = Instant.now();
        assertRefused("use only one of them", reader -> reader.start(now).last(1));
        assertRefused("cannot be combined with `end`", reader -> reader.end(now).follow(true));
        assertRefused("swap them", reader -> reader.start(now).end(now.minusMillis(1)));
        assertRefused("`last` is 100001, but must be 1", reader -> reader.last(100_001));
        assertRefused("`last` is 0, but must be 1", reader -> reader.last(0));
        assertRefused("`shard` must be", reader -> reader.shard(-1));
        assertRefused("the timeout must be", reader -> reader.timeout(Duration.ZERO));
    }

    @Test
    void aNodeThatCannotEndReadingMustBeUpgraded() {
        FollowResponse older = begun(upTo(1, 0)).toBuilder().clearEnds().build();
        try (Node node = new Node(breaks(older, page(upTo(2, 0), "a")))) {
            String message = assertThrows(InvalidRequestException.class, () -> texts(node.reader())).getMessage();
            assertTrue(message.contains("upgrade all nodes"), message);
        }
    }

    @Test
    void aReaderGivesUpWhenNoNodeBringsItForward() {
        FollowResponse[] first = {begun(upTo(1, 0)), page(upTo(2, 0), "a")};
        for (Answer[] answers : new Answer[][] {{stays(first)}, {breaks(first), breaks(begun(upTo(2, 0)))}}) {
            try (Node node = new Node(answers)) {
                StreamReaderBuilder reader = node.reader().timeout(Duration.ofMillis(300));
                UnavailableException silent = assertThrows(UnavailableException.class, () -> texts(reader));
                assertTrue(silent.getMessage().contains("no node could serve the request"), silent.getMessage());
                assertFalse(silent.perhapsApplied());
            }
        }
    }

    @Test
    void aReaderThatFollowsConnectsAgainForAsLongAsItTakes() {
        Duration timeout = Duration.ofMillis(500);
        AtomicReference<Instant> isBackAt = new AtomicReference<>(Instant.MIN);
        Answer answer =
                call -> {
                    if (isBackAt.get() == Instant.MIN) {
                        breaks(begun(upTo(1, 0)), page(upTo(2, 0), "a")).to(call);
                    } else if (Instant.now().isBefore(isBackAt.get())) {
                        breaks().to(call);
                    } else {
                        stays(begun(upTo(2, 0)), page(END, "b")).to(call);
                    }
                };
        try (Node node = new Node(answer);
                StreamReader reader = node.reader().follow(true).timeout(timeout).build()) {
            AtomicReference<Iterator<StreamRecord>> records = new AtomicReference<>();
            Eventually.check(
                    () -> {
                        records.set(reader.iterator());
                        try {
                            return records.get().next().text().equals("a");
                        } catch (UnavailableException isBusy) {
                            // A new reader does not wait for long.
                            return false;
                        }
                    });
            isBackAt.set(Instant.now().plus(timeout.multipliedBy(3)));
            assertEquals("b", records.get().next().text());
            assertFalse(Instant.now().isBefore(isBackAt.get()));
        }
    }

    @Test
    void closingAReaderEndsItsCallAndItsLoop() throws InterruptedException {
        Answer answer = stays(begun(upTo(1, 0)), page(upTo(2, 0), "a"));
        for (boolean follows : new boolean[] {false, true}) {
            try (Node node = new Node(answer)) {
                StreamReader reader = node.reader().follow(follows).build();
                Iterator<StreamRecord> records = reader.iterator();
                assertEquals("a", records.next().text());
                Thread other = new Thread(reader::close);
                other.start();
                if (follows) {
                    assertFalse(records.hasNext());
                } else {
                    // It has not read all.
                    assertThrows(UnavailableException.class, records::hasNext);
                }
                other.join();
                node.cancelled.await();
            }
        }
    }

    @Test
    void anInterruptedThreadEndsItsLoop() {
        try (Node node = new Node(stays(begun(upTo(1, 0)), page(upTo(2, 0), "a")));
                StreamReader reader = node.reader().follow(true).build()) {
            Iterator<StreamRecord> records = reader.iterator();
            records.next().ack();
            Thread.currentThread().interrupt();
            assertFalse(records.hasNext());
            assertTrue(Thread.interrupted());
        }
    }

    @Test
    void aReaderGetsTheLastRecordsAndThoseOfATime() {
        DevCluster cluster = DevCluster.open();
        String stream = cluster.stream(2);
        Supplier<StreamReaderBuilder> reader =
                () -> StreamReader.builder(stream).cluster(cluster.client()).timeout(Eventually.LIMIT);
        assertEquals(List.of(), texts(reader.get()));
        cluster.put(stream, List.of("key:a", "key:b"));
        Instant later;
        try (Stream<StreamRecord> records = reader.get().build().stream()) {
            later = records.map(StreamRecord::arrived).max(Comparator.naturalOrder()).orElseThrow().plusMillis(1);
        }
        Eventually.check(() -> Instant.now().isAfter(later.plusMillis(1)));
        cluster.put(stream, List.of("key:c", "key:d"));
        assertEquals(List.of("a", "b", "c", "d"), texts(reader.get()));
        assertEquals(List.of("b", "c", "d"), texts(reader.get().last(3)));
        assertEquals(List.of("c", "d"), texts(reader.get().start(later)));
        assertEquals(List.of("a", "b"), texts(reader.get().end(later)));
        StreamReaderBuilder missing = StreamReader.builder("missing").cluster(cluster.client());
        assertThrows(StreamNotFoundException.class, () -> texts(missing.timeout(Eventually.LIMIT)));
    }

    @Test
    void aReaderFollowsAStreamThatIsSplitWhileConnectionsBreak() throws IOException {
        DevCluster cluster = DevCluster.open();
        String stream = cluster.stream(1);
        // Each key has every tenth number.
        cluster.put(stream, IntStream.range(0, 500).mapToObj(n -> n % 10 + ":" + n).toList());
        try (Relay relay = new Relay(cluster.endpoint);
                StreamReader reader =
                        StreamReader.builder(stream)
                                .cluster(relay.client())
                                .last(500)
                                .follow(true)
                                .timeout(Eventually.LIMIT)
                                .build()) {
            int count = 0;
            int[] next = new int[10];
            for (StreamRecord record : reader) {
                int key = Integer.parseInt(record.partitionKey());
                assertEquals(next[key]++ * 10 + key, Integer.parseInt(record.text()));
                if (++count == 1000) {
                    break;
                }
                if (count % 150 == 0) {
                    relay.cut();
                }
                if (count == 500) {
                    cluster.streams().setShards(stream, 3);
                    cluster.put(stream, IntStream.range(500, 1000).mapToObj(n -> n % 10 + ":" + n).toList());
                }
            }
            assertEquals(1000, count);
        }
    }
}
