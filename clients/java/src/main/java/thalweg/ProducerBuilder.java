package thalweg;

import com.google.protobuf.ByteString;
import java.security.SecureRandom;
import java.time.Duration;
import java.util.Optional;
import thalweg.proto.v1.PutRequest;

/** Settings of a {@link Producer}. */
public final class ProducerBuilder {
    private static final Duration TIMEOUT_MIN = Duration.ofMillis(1);
    private static final Duration TIMEOUT_MAX = Duration.ofDays(1);
    private static final int ID_BYTES = 16;

    private final String stream;
    private Optional<Cluster> cluster = Optional.empty();
    private long maxBufferedBytes = 32 << 20;

    Duration timeout = Duration.ofSeconds(30);
    boolean waitForRoom = true;
    boolean strictFlush = true;

    ProducerBuilder(String stream) {
        this.stream = stream;
    }

    /**
     * The cluster.
     *
     * @param cluster by default the one that the environment names
     * @return this builder
     */
    public ProducerBuilder cluster(Cluster cluster) {
        this.cluster = Optional.of(cluster);
        return this;
    }

    /**
     * How long a record may take. Then it has failed, and {@link ThalwegException#perhapsApplied} tells whether it may
     * be written all the same.
     *
     * @param timeout by default 30 s; at most a day. Once a record was sent, it has at most ten minutes, because the
     *     cluster detects duplicates only for that long
     * @return this builder
     */
    public ProducerBuilder timeout(Duration timeout) {
        if (timeout.compareTo(TIMEOUT_MIN) < 0 || timeout.compareTo(TIMEOUT_MAX) > 0) {
            throw new IllegalArgumentException(
                    "the timeout is " + Errors.seconds(timeout) + ": use 0.001 s to 24 hours");
        }
        this.timeout = timeout;
        return this;
    }

    /**
     * Most bytes of records that have no result yet. Each record counts for 256 bytes more than it has.
     *
     * @param bytes by default 32 MiB; a larger record is sent alone
     * @return this builder
     */
    public ProducerBuilder maxBufferedBytes(long bytes) {
        if (bytes < 1) {
            throw new IllegalArgumentException("`maxBufferedBytes` must be at least 1");
        }
        this.maxBufferedBytes = bytes;
        return this;
    }

    /**
     * Whether {@code send} waits while the buffer is full.
     *
     * @param waits by default true; otherwise the record fails at once, with the reason {@code THROTTLED}
     * @return this builder
     */
    public ProducerBuilder waitForRoom(boolean waits) {
        this.waitForRoom = waits;
        return this;
    }

    /**
     * Whether a failure is thrown by every {@code flush} and {@code close} that waits for the record, and once in the
     * thread that sent it.
     *
     * @param isStrict by default true; otherwise only the first of these calls throws it, and none does if the program
     *     has polled the record's future
     * @return this builder
     */
    public ProducerBuilder strictFlush(boolean isStrict) {
        this.strictFlush = isStrict;
        return this;
    }

    /**
     * Makes the producer; calls no node.
     *
     * @return the producer
     */
    public Producer build() {
        return new Producer(this);
    }

    /** Holds the records of a new producer, and sends them. */
    Buffer buffer() {
        byte[] id = new byte[ID_BYTES];
        new SecureRandom().nextBytes(id);
        PutRequest header =
                PutRequest.newBuilder().setStreamName(stream).setProducerId(ByteString.copyFrom(id)).build();
        Cluster target = cluster.orElseGet(Cluster::fromEnvironment);
        return new Buffer(stream, maxBufferedBytes, timeout, strictFlush, buffer -> new Sender(target, header, buffer));
    }
}
