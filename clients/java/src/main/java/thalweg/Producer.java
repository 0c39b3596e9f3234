package thalweg;

import java.math.BigInteger;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import thalweg.proto.v1.PutRecord;

/**
 * Writes records to a stream.
 *
 * <pre>{@code
 * try (Producer producer = new Producer("orders")) {
 *     producer.send("customer 7", "two apples");
 * }
 * }</pre>
 *
 * <p>The end of {@code try} waits until all records are written, and throws an exception if one has failed without the
 * knowledge of the program. Records leave at once, and together if the cluster is busy. If a connection
 * breaks, they are sent again to another node: nothing is written twice, and the records of a partition key stay in
 * order.
 *
 * <p>If the program ends without closing the producer, the process still ends when all records have a result. Failures
 * are counted on stderr then.
 *
 * <p>May be used by any number of threads.
 */
public final class Producer implements AutoCloseable {
    private static final int KEY_CHARACTERS_MAX = 256;
    private static final int DATA_BYTES_MAX = 10 << 20;
    private static final int HASH_KEY_BITS = 128;

    private final Buffer buffer;
    private final long timeoutNanos;
    private final boolean waits;
    private final boolean strictFlush;

    /**
     * A producer with the default settings, for the cluster that the environment names.
     *
     * @param stream the name of the stream
     */
    public Producer(String stream) {
        this(builder(stream));
    }

    Producer(ProducerBuilder settings) {
        this.buffer = settings.buffer();
        this.timeoutNanos = settings.timeout.toNanos();
        this.waits = settings.waitForRoom;
        this.strictFlush = settings.strictFlush;
    }

    /**
     * A producer with other settings.
     *
     * @param stream the name of the stream
     * @return a builder
     */
    public static ProducerBuilder builder(String stream) {
        return new ProducerBuilder(stream);
    }

    /**
     * Writes a text as UTF-8.
     *
     * @param partitionKey 1 to 256 characters; records of one key stay in order
     * @param text the data
     * @return as {@link #send(String, byte[])}
     */
    public CompletableFuture<Position> send(String partitionKey, String text) {
        return send(new NewRecord(partitionKey, text));
    }

    /**
     * Writes a record. Waits only while the buffer is full, or holds as much as the network delivers in time.
     *
     * @param partitionKey 1 to 256 characters; records of one key stay in order
     * @param data the data, which is copied
     * @return where the record is written, when the cluster has stored it; or a {@link ThalwegException}
     * @throws IllegalStateException if the producer is closed
     */
    public CompletableFuture<Position> send(String partitionKey, byte[] data) {
        return send(new NewRecord(partitionKey, data));
    }

    /**
     * Writes a record to the shard of a hash key.
     *
     * @param partitionKey 1 to 256 characters
     * @param explicitHashKey determines the shard in place of the partition key: a number below 2<sup>128</sup>
     * @param data the data, which is copied
     * @return as {@link #send(String, byte[])}
     */
    public CompletableFuture<Position> send(String partitionKey, BigInteger explicitHashKey, byte[] data) {
        return send(new NewRecord(partitionKey, data).explicitHashKey(explicitHashKey));
    }

    /**
     * Writes a record that may have headers and a producer's time.
     *
     * @param record the record
     * @return as {@link #send(String, byte[])}
     */
    public CompletableFuture<Position> send(NewRecord record) {
        PutRecord message = record.message.setTraceparent(Tracing.traceparent()).build();
        Optional<String> fault = fault(message, record.hashKey);
        PendingRecord pending = new PendingRecord(message, System.nanoTime() + timeoutNanos);
        pending.result.isPollingReading = !strictFlush;
        if (fault.isPresent()) {
            buffer.reject(pending, Errors.local("INVALID_ARGUMENT", fault.get()));
        } else {
            buffer.send(pending, waits);
        }
        return pending.result;
    }

    /**
     * Waits until each record that was sent before has a result.
     *
     * @throws ThalwegException if a record has failed, and the program has not asked for its result
     * @throws InterruptedException if this thread is interrupted; the records are not affected
     */
    public void flush() throws InterruptedException {
        buffer.flush();
    }

    /**
     * Waits until each record has a result. If this thread is interrupted, the others fail.
     *
     * @throws ThalwegException if a record has failed, and the program has not asked for its result
     */
    @Override
    public void close() {
        buffer.close(Optional.empty());
    }

    /**
     * As {@link #close()}, with a deadline.
     *
     * @param timeout after this time, the records without a result fail
     * @throws ThalwegException if a record has failed, and the program has not asked for its result
     */
    public void close(Duration timeout) {
        buffer.close(Optional.of(timeout));
    }

    /**
     * The current state, for health checks and metrics. May be called from any thread.
     *
     * @return a snapshot
     */
    public Stats stats() {
        return buffer.stats();
    }

    /** Why no cluster can accept the record. */
    private static Optional<String> fault(PutRecord record, Optional<BigInteger> hashKey) {
        String key = record.getPartitionKey();
        if (key.isEmpty()) {
            return Optional.of("the partition key is empty, but must have 1 to 256 characters");
        }
        if (key.length() > KEY_CHARACTERS_MAX && key.codePointCount(0, key.length()) > KEY_CHARACTERS_MAX) {
            return Optional.of(
                    "the partition key has %d characters, but the maximum is 256"
                            .formatted(key.codePointCount(0, key.length())));
        }
        Optional<String> ofAttributes = Attributes.fault(record);
        if (ofAttributes.isPresent()) {
            return ofAttributes;
        }
        long bytes = record.getData().size() + Attributes.bytes(record);
        if (bytes > DATA_BYTES_MAX) {
            String what = Attributes.areIn(record) ? "the data with the headers" : "the data";
            return Optional.of(
                    "%s has %d bytes, but at most 10 MiB are allowed: store the data elsewhere and send a reference"
                            .formatted(what, bytes));
        }
        return hashKey.filter(number -> number.signum() < 0 || number.bitLength() > HASH_KEY_BITS)
                .map(number -> "the explicit hash key is %d: use a number from 0 to 2^128 - 1".formatted(number));
    }
}
