package thalweg;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.math.BigInteger;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import thalweg.FakeNode.Deed;
import thalweg.proto.v1.PutRequest;

/** A producer and nodes that fail. */
@Timeout(120)
class ProducerTest {
    private final FakeNode.Log log = new FakeNode.Log();

    private static ProducerBuilder producer(FakeNode... nodes) {
        String[] addresses = List.of(nodes).stream().map(FakeNode::address).toArray(String[]::new);
        return Producer.builder("orders").cluster(new Cluster.Builder(Map.of()).endpoints(addresses).build());
    }

    private static ThalwegException failure(CompletableFuture<Position> result) {
        return (ThalwegException) assertThrows(CompletionException.class, result::join).getCause();
    }

    @Test
    void nothingIsWrittenTwiceAndKeysStayInOrderWhenCallsBreak() throws Exception {
        for (int seed = 0; seed < 5; seed++) {
            Random random = new Random(seed);
            FakeNode.Log log = new FakeNode.Log();
            Function<PutRequest, Deed> deeds =
                    request -> {
                        synchronized (random) {
                            int dice = random.nextInt(20);
                            return dice == 0 ? Deed.BREAK : dice == 1 ? Deed.WRITE_AND_BREAK : Deed.ANSWER;
                        }
                    };
            List<CompletableFuture<Position>> results = new ArrayList<>();
            try (FakeNode one = new FakeNode(log, deeds);
                    FakeNode two = new FakeNode(log, deeds);
                    Producer producer = producer(one, two).build()) {
                for (int i = 0; i < 3000; i++) {
                    results.add(producer.send("key", "" + i));
                    if (random.nextInt(100) == 0) {
                        producer.flush();
                    }
                }
            }
            assertEquals(IntStream.range(0, 3000).mapToObj(i -> "key:" + i).toList(), log.records(), "seed " + seed);
            for (int i = 0; i < 3000; i++) {
                assertEquals("" + (i + 1), results.get(i).join().sequenceNumber());
            }
        }
    }

    @Test
    void aSilentNodeIsLeftForAnother() throws Exception {
        AtomicBoolean isFirst = new AtomicBoolean(true);
        Function<PutRequest, Deed> deeds =
                request -> isFirst.getAndSet(false) ? Deed.WRITE_AND_STAY_SILENT : Deed.ANSWER;
        try (FakeNode one = new FakeNode(log, deeds);
                FakeNode two = new FakeNode(log, deeds);
                Producer producer = producer(one, two).timeout(Duration.ofSeconds(15)).build()) {
            assertEquals("1", producer.send("key", "a").join().sequenceNumber());
            assertEquals(List.of("key:a"), log.records());
            assertEquals(List.of(1L, 1L), log.arrived());
        }
    }

    @Test
    void aNodeThatIsCutOffAndGivesUpOnAllRecordsIsLeft() throws Exception {
        // The first node that gets a request is the one.
        AtomicInteger cutOff = new AtomicInteger();
        Function<Integer, Function<PutRequest, Deed>> deedsOf =
                node ->
                        request -> {
                            cutOff.compareAndSet(0, node);
                            return cutOff.get() == node ? Deed.FAIL_RECORDS : Deed.ANSWER;
                        };
        try (FakeNode one = new FakeNode(log, deedsOf.apply(1));
                FakeNode two = new FakeNode(log, deedsOf.apply(2));
                Producer producer = producer(one, two).timeout(Duration.ofSeconds(6)).build()) {
            Eventually.check(() -> producer.send("key", "a").handle((position, failure) -> failure == null).join());
        }
    }

    @Test
    void aStreamThatANodeDoesNotKnowYetIsNoError() throws Exception {
        AtomicInteger calls = new AtomicInteger();
        Function<PutRequest, Deed> deeds =
                request -> calls.incrementAndGet() == 1 ? Deed.REFUSE_UNKNOWN_STREAM : Deed.ANSWER;
        try (FakeNode node = new FakeNode(log, deeds);
                Producer producer = producer(node).build()) {
            assertEquals("1", producer.send("key", "a").join().sequenceNumber());
        }
    }

    @Test
    void aRefusalFailsTheRecordsOfItsRequestOnly() throws Exception {
        AtomicInteger calls = new AtomicInteger();
        try (FakeNode node = new FakeNode(log, request -> calls.getAndIncrement() == 0 ? Deed.REFUSE : Deed.ANSWER);
                Producer producer = producer(node).build()) {
            ThalwegException refused = failure(producer.send("key", "a"));
            assertInstanceOf(InvalidRequestException.class, refused);
            assertEquals("refused by the test", refused.getMessage());
            assertEquals("1", producer.send("key", "b").join().sequenceNumber());
        }
    }

    @Test
    void aNodeThatRefusesTheWholeCallHasWrittenNothing() throws Exception {
        try (FakeNode node = new FakeNode(log, request -> Deed.REFUSE_CALL);
                Producer producer = producer(node).build()) {
            for (int i = 0; i < 2; i++) {
                ThalwegException refused = failure(producer.send("key", "a"));
                assertInstanceOf(AuthenticationException.class, refused);
                assertFalse(refused.perhapsApplied());
            }
        }
    }

    @Test
    void aCertificateThatIsRenewedLateEndsNewProducersOnly() throws Exception {
        AtomicInteger calls = new AtomicInteger();
        Function<PutRequest, Deed> deeds =
                request -> calls.getAndIncrement() % 5 == 1 ? Deed.REFUSE_CERTIFICATE : Deed.ANSWER;
        try (FakeNode node = new FakeNode(log, deeds);
                Producer running = producer(node).build();
                Producer started = producer(node).build()) {
            running.send("key", "a").join();
            running.send("key", "b").join();
            assertEquals(3, calls.get());
            calls.set(1);
            assertInstanceOf(AuthenticationException.class, failure(started.send("key", "c")));
        }
    }

    @Test
    void aDeadlineHoldsAndTellsThatTheRecordMayBeWritten() throws Exception {
        try (FakeNode node = new FakeNode(log, request -> Deed.WRITE_AND_STAY_SILENT);
                Producer producer = producer(node).timeout(Duration.ofSeconds(5)).build()) {
            ThalwegException late = failure(producer.send("key", "a"));
            assertEquals("TIMEOUT", late.reason());
            assertTrue(late.perhapsApplied());
        }
    }

    @Test
    void aFullBufferHoldsUpTheProgramOrFailsTheRecord() throws Exception {
        AtomicBoolean isSilent = new AtomicBoolean(true);
        Function<PutRequest, Deed> deeds = request -> isSilent.get() ? Deed.BREAK : Deed.ANSWER;
        try (FakeNode node = new FakeNode(log, deeds);
                Producer impatient = producer(node).maxBufferedBytes(1000).waitForRoom(false).build();
                Producer patient = producer(node).maxBufferedBytes(1000).build()) {
            byte[] data = new byte[600];
            CompletableFuture<Position> accepted = impatient.send("key", data);
            assertEquals("THROTTLED", failure(impatient.send("key", data)).reason());
            patient.send("key", data);
            CompletableFuture<Position> waited = CompletableFuture.supplyAsync(() -> patient.send("key", data).join());
            assertThrows(
                    java.util.concurrent.TimeoutException.class,
                    () -> waited.get(200, java.util.concurrent.TimeUnit.MILLISECONDS));
            isSilent.set(false);
            accepted.join();
            waited.join();
        }
    }

    @Test
    void recordsThatNoClusterAcceptsFailAtOnce() throws Exception {
        try (FakeNode node = new FakeNode(log, request -> Deed.ANSWER);
                Producer producer = producer(node).build()) {
            assertTrue(failure(producer.send("", "a")).getMessage().startsWith("the partition key is empty, but must"));
            String missing = assertThrows(NullPointerException.class, () -> producer.send(null, "a")).getMessage();
            assertTrue(missing.startsWith("the partition key is null: set"), missing);
            assertTrue(failure(producer.send("k".repeat(257), "a")).getMessage().contains("257 characters"));
            assertEquals("INVALID_ARGUMENT", failure(producer.send("k", new byte[(10 << 20) + 1])).reason());
            BigInteger tooHigh = BigInteger.ONE.shiftLeft(128);
            assertTrue(failure(producer.send("k", tooHigh, new byte[1])).getMessage().contains("2^128 - 1"));
            producer.send("😀".repeat(256), "a").join();
            assertEquals(1, log.records().size());
        }
    }

    @Test
    void anUnreachableClusterIsNamed() throws Exception {
        FakeNode gone = new FakeNode(log, request -> Deed.ANSWER);
        gone.close();
        try (Producer producer = producer(gone).timeout(Duration.ofSeconds(5)).build()) {
            ThalwegException error = failure(producer.send("key", "a"));
            assertInstanceOf(UnavailableException.class, error);
            assertFalse(error.perhapsApplied());
            assertTrue(error.getMessage().contains(gone.address() + ": Connection refused"), error.getMessage());
            assertTrue(error.getMessage().contains("THALWEG_ENDPOINT"), error.getMessage());
        }
    }

    @Test
    void aClosedProducerAcceptsNothing() throws Exception {
        try (FakeNode node = new FakeNode(log, request -> Deed.ANSWER)) {
            Producer producer = producer(node).build();
            CompletableFuture<Position> last = producer.send("key", "a");
            producer.close();
            assertTrue(last.isDone());
            assertThrows(IllegalStateException.class, () -> producer.send("key", "b"));
            producer.flush();
            producer.close();
        }
    }

    /** A producer whose connections are refused while the socket is open. */
    private static Producer unconnected(Socket unused) throws Exception {
        unused.bind(new InetSocketAddress("127.0.0.1", 0));
        Cluster cluster = new Cluster.Builder(Map.of()).endpoints("127.0.0.1:" + unused.getLocalPort()).build();
        return Producer.builder("orders").cluster(cluster).build();
    }

    /** Returns when the flush waits or has ended. */
    private static FutureTask<Void> flushInAnotherThread(Producer producer) {
        FutureTask<Void> flush =
                new FutureTask<>(
                        () -> {
                            producer.flush();
                            return null;
                        });
        Thread thread = new Thread(flush);
        thread.start();
        Eventually.check(() -> flush.isDone() || thread.getState() == Thread.State.WAITING);
        return flush;
    }

    @Test
    void everyFlushThatWaitsForAFailedRecordThrows() throws Exception {
        try (Socket unused = new Socket()) {
            Producer producer = unconnected(unused);
            producer.send("key", "a");
            List<FutureTask<Void>> flushes = List.of(flushInAnotherThread(producer), flushInAnotherThread(producer));
            assertThrows(UnavailableException.class, () -> producer.close(Duration.ZERO));
            flushes.forEach(flush -> assertThrows(ExecutionException.class, flush::get));
        }
    }

    @Test
    void aThreadLearnsOfItsFailureOnceAlthoughAnotherThreadHasFlushed() throws Exception {
        try (Socket unused = new Socket();
                Producer producer = unconnected(unused)) {
            producer.send("", "a");
            assertThrows(ExecutionException.class, flushInAnotherThread(producer)::get);
            flushInAnotherThread(producer).get();
            assertThrows(InvalidRequestException.class, producer::flush);
        }
    }

    @Test
    void pollingAPendingResultDoesNotHideItsFailure() throws Exception {
        try (Socket unused = new Socket()) {
            Producer producer = unconnected(unused);
            CompletableFuture<Position> result = producer.send("key", "a");
            assertThrows(TimeoutException.class, () -> result.get(1, TimeUnit.MILLISECONDS));
            assertFalse(result.isCompletedExceptionally());
            result.getNow(null);
            assertThrows(UnavailableException.class, () -> producer.close(Duration.ZERO));
        }
    }

    @Test
    void aBoundedCloseNamesTheCurrentProblem() throws Exception {
        try (Socket unused = new Socket()) {
            Producer producer = unconnected(unused);
            producer.send("key", "a");
            Eventually.check(() -> producer.stats().problem().isPresent());
            String message = assertThrows(UnavailableException.class, () -> producer.close(Duration.ZERO)).getMessage();
            assertTrue(message.contains("127.0.0.1"), message);
        }
    }

    @Test
    void aFailureOfWhichTheProgramDoesNotKnowIsThrownAtTheEnd() throws Exception {
        try (FakeNode node = new FakeNode(log, request -> Deed.REFUSE)) {
            Producer careless = producer(node).build();
            careless.send("key", "a");
            assertThrows(InvalidRequestException.class, careless::flush);
            careless.flush();
            careless.send("", "b");
            assertThrows(InvalidRequestException.class, careless::close);
            try (Producer careful = producer(node).build()) {
                careful.send("key", "a").whenComplete((position, failure) -> {});
                careful.send("key", "b").exceptionally(failure -> null);
            }
        }
    }

    @Test
    void whatAProgramDoesWithAResultMaySendAndMustNotWait() throws Exception {
        CountDownLatch isPrepared = new CountDownLatch(1);
        Function<PutRequest, Deed> deeds =
                request -> {
                    Eventually.check(() -> isPrepared.getCount() == 0);
                    return Deed.ANSWER;
                };
        try (FakeNode node = new FakeNode(log, deeds);
                Producer producer = producer(node).maxBufferedBytes(300).build()) {
            CompletableFuture<Position> second =
                    producer.send("key", "a")
                            .thenCompose(
                                    position -> {
                                        assertThrows(IllegalStateException.class, producer::flush);
                                        return producer.send("key", "b");
                                    });
            isPrepared.countDown();
            assertEquals("2", second.join().sequenceNumber());
        }
    }
}
