package thalweg;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.TraceFlags;
import io.opentelemetry.api.trace.TraceState;
import io.opentelemetry.context.Context;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import thalweg.proto.v1.PutRecord;
import thalweg.proto.v1.PutResponse;
import thalweg.proto.v1.WorkRecord;

/** Headers, the producer's time, and the traces of OpenTelemetry. */
@Timeout(180)
class HeadersTest {
    private static final Instant TIME = Instant.ofEpochMilli(-1500);
    private static final List<RecordHeader> HEADERS =
            List.of(
                    RecordHeader.of("type", "first"),
                    RecordHeader.of("bytes", new byte[] {0, -1}),
                    RecordHeader.of("empty", ""),
                    RecordHeader.of("null", (byte[]) null),
                    // A node shortens such headers unless the worker accepts them.
                    RecordHeader.of("stacktrace", "x".repeat(70_000)),
                    RecordHeader.of("type", "läst"));
    private static final SpanContext SPAN =
            SpanContext.createFromRemoteParent(
                    "1".repeat(32), "2".repeat(16), TraceFlags.getSampled(), TraceState.getDefault());

    private static NewRecord record() {
        return new NewRecord("key", "data");
    }

    private static Producer producer(DevCluster cluster, String stream) {
        return Producer.builder(stream).cluster(cluster.client()).build();
    }

    private static List<StreamRecord> handleSome(WorkerBuilder settings, int count, Consumer<StreamRecord> handler) {
        List<StreamRecord> handled = Collections.synchronizedList(new ArrayList<>());
        try (Worker worker = settings.build()) {
            worker.run(
                    record -> {
                        handler.accept(record);
                        handled.add(record);
                        if (handled.size() == count) {
                            worker.stop();
                        }
                    });
        }
        return handled;
    }

    private static ThalwegException failure(CompletableFuture<Position> result, String words) {
        Throwable cause = assertThrows(CompletionException.class, result::join).getCause();
        assertTrue(cause.getMessage().contains(words), cause.getMessage());
        return assertInstanceOf(InvalidRequestException.class, cause);
    }

    private static void check(List<StreamRecord> records) {
        List<StreamRecord> sorted = records.stream().sorted(Comparator.comparing(StreamRecord::text)).toList();
        assertEquals(List.of(HEADERS, List.of()), sorted.stream().map(StreamRecord::headers).toList());
        StreamRecord full = sorted.get(0);
        assertEquals(Optional.of("läst"), full.headerText("type"));
        assertArrayEquals(new byte[] {0, -1}, full.header("bytes").orElseThrow());
        assertEquals(Optional.empty(), full.header("null"));
        assertEquals(Optional.of(TIME), full.producerTime());
        assertEquals(Optional.empty(), full.binaryKey());
        assertFalse(full.isTombstone());
        assertEquals(Optional.empty(), sorted.get(1).producerTime());
    }

    @Test
    void headersAndTheTimeReachEveryKindOfReader() {
        DevCluster cluster = DevCluster.open();
        String stream = cluster.stream(1);
        try (Producer producer = producer(cluster, stream)) {
            producer.send(record().headers(HEADERS).producerTime(TIME));
            producer.send("key", "plain");
        }
        try (StreamReader reader = StreamReader.builder(stream).cluster(cluster.client()).build()) {
            check(reader.stream().toList());
        }
        check(handleSome(cluster.worker(stream, "readers"), 2, record -> {}));
        String queue = stream + "-jobs";
        check(handleSome(cluster.worker(stream, queue).queue(true), 2, record -> record.giveUp("later")));
        Queues queues = new Queues(cluster.client(), Eventually.LIMIT);
        queues.deadLetters(queue).forEach(letter -> queues.restoreDeadLetter(queue, letter.sequenceNumber()));
        check(handleSome(cluster.worker(stream, queue).queue(true), 2, record -> {}));
    }

    @Test
    void aRecordOfKafkaShowsItsBinaryKeyAndItsNulls() {
        WorkRecord message = WorkRecord.newBuilder().setBinaryKey(ByteString.EMPTY).setIsTombstone(true).build();
        StreamRecord record = new StreamRecord(new Lease(null, 0, 0, 0), message, 0);
        assertArrayEquals(new byte[0], record.binaryKey().orElseThrow());
        assertTrue(record.isTombstone());
        assertFalse(record.hasNullKey());
        WorkRecord withoutKey = WorkRecord.newBuilder().setHasNullKey(true).build();
        assertTrue(new StreamRecord(new Lease(null, 0, 0, 0), withoutKey, 0).hasNullKey());
    }

    private static NewRecord forwarded(WorkRecord.Builder message) {
        return new NewRecord(new StreamRecord(new Lease(null, 0, 0, 0), message.setPartitionKey("key").build(), 0));
    }

    @Test
    void aForwardedRecordKeepsEveryField() {
        ByteString key = ByteString.copyFrom(new byte[] {-1});
        WorkRecord.Builder tombstone = WorkRecord.newBuilder().setBinaryKey(key).setIsTombstone(true);
        tombstone.setExplicitHashKey("7").setProducerTimeMs(Long.MAX_VALUE).addHeaders(HEADERS.get(3).message);
        PutRecord.Builder wanted = PutRecord.newBuilder().setPartitionKey("key").setBinaryKey(key).setIsTombstone(true);
        wanted.setExplicitHashKey("7").setProducerTimeMs(Long.MAX_VALUE).addHeaders(HEADERS.get(3).message);
        assertEquals(wanted.build(), forwarded(tombstone).message.build());

        ByteString data = ByteString.copyFromUtf8("data");
        assertEquals(
                PutRecord.newBuilder().setPartitionKey("key").setData(data).setHasNullKey(true).build(),
                forwarded(WorkRecord.newBuilder().setData(data).setHasNullKey(true)).message.build());
    }

    @Test
    void aForwardedRecordFailsOnlyIfAnOldNodeDropsItsKafkaFields() {
        List<NewRecord> records =
                List.of(
                        forwarded(WorkRecord.newBuilder().setBinaryKey(ByteString.EMPTY)),
                        forwarded(WorkRecord.newBuilder().setHasNullKey(true)),
                        forwarded(WorkRecord.newBuilder().setIsTombstone(true)));
        PutResponse old = PutResponse.newBuilder().setKeepsHeaders(true).build();
        PutResponse current = old.toBuilder().setKeepsKafkaFields(true).build();
        for (NewRecord record : records) {
            assertEquals(Optional.of("Kafka key or tombstone"), Attributes.dropped(record.message.build(), old));
            assertEquals(Optional.empty(), Attributes.dropped(record.message.build(), current));
        }
        assertEquals(Optional.empty(), Attributes.dropped(record().headers(HEADERS).message.build(), old));
    }

    @Test
    void theLimitsOfHeadersAreThoseOfTheCluster() {
        DevCluster cluster = DevCluster.open();
        try (Producer producer = producer(cluster, cluster.stream(1))) {
            producer.send(record().headers(Collections.nCopies(50_000, HEADERS.get(0)))).join();
            producer.send(record().header("n".repeat(65_535), "")).join();
            producer.send(record().header("n", new byte[1_000_000]).producerTime(TIME)).join();
            failure(producer.send(record().header("é".repeat(32_768), "")), "has 65536 bytes");
            failure(producer.send(new NewRecord("key", new byte[10 << 20]).header("n", "")), "at most 10 MiB");
        }
        assertThrows(IllegalArgumentException.class, () -> record().producerTime(Instant.MAX));
    }

    @Test
    void headersCountTowardsRequestsAndTheBuffer() {
        PendingRecord with = new PendingRecord(record().header("n", new byte[1000]).message.build(), 0);
        assertEquals(1008, with.bytes - new PendingRecord(record().message.build(), 0).bytes);
    }

    @Test
    void anOldNodeFailsOnlyTheRecordsThatLoseHeadersOrATime() {
        try (FakeNode node = new FakeNode(new FakeNode.Log(), request -> FakeNode.Deed.ANSWER)) {
            Cluster cluster = new Cluster.Builder(Map.of()).endpoints(node.address()).build();
            try (Producer producer = Producer.builder("orders").cluster(cluster).build()) {
                for (NewRecord record : List.of(record().header("n", ""), record().producerTime(Instant.EPOCH))) {
                    assertTrue(failure(producer.send(record), "without its headers").perhapsApplied());
                }
                Context.root().with(Span.wrap(SPAN)).wrap((Runnable) () -> producer.send(record()).join()).run();
            }
        }
    }

    @Test
    void aHandlerRunsInTheTraceOfTheProducer() {
        DevCluster cluster = DevCluster.open();
        String stream = cluster.stream(1);
        try (Producer producer = producer(cluster, stream)) {
            Context.root().with(Span.wrap(SPAN)).wrap((Runnable) () -> producer.send("key", "traced")).run();
            producer.send("key", "plain");
            producer.send(new NewRecord("key", "malformed").header("traceparent", new byte[] {-1}));
        }
        WorkerBuilder queue = cluster.worker(stream, stream + "-jobs").queue(true).timeLimit(Eventually.LIMIT);
        for (WorkerBuilder worker : List.of(cluster.worker(stream, "readers"), queue)) {
            Map<String, SpanContext> seen = new ConcurrentHashMap<>();
            handleSome(worker, 3, record -> seen.put(record.text(), Span.current().getSpanContext()));
            SpanContext none = SpanContext.getInvalid();
            assertEquals(Map.of("traced", SPAN, "plain", none, "malformed", none), seen);
        }
    }

    @Test
    void aProgramWithoutOpenTelemetryHasNoTracing() {
        assertEquals(Optional.empty(), Tracing.find(ClassLoader.getPlatformClassLoader()));
    }
}
