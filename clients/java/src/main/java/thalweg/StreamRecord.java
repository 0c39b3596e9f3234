package thalweg;

import java.math.BigInteger;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.OptionalInt;
import thalweg.proto.v1.RejectRequest;
import thalweg.proto.v1.WorkRecord;

/** A record of a stream, as a {@link Worker} or a {@link StreamReader} gets it. */
public final class StreamRecord {
    /** The cluster keeps 200 bytes. */
    private static final int REASON_CHARACTERS_MAX = 200;

    private final Lease lease;
    private final WorkRecord message;
    private final long millisBehindLatest;

    /** Null unless the record is from a queue. */
    final Receipt receipt;

    /** Whether a handler has got it. Guarded by the lock of the session, like the next ones. */
    boolean isTaken;

    boolean isHandled;

    StreamRecord(Lease lease, WorkRecord message, long millisBehindLatest) {
        this(lease, null, message, millisBehindLatest);
    }

    StreamRecord(Receipt receipt, int shard, WorkRecord message) {
        this(new Lease(null, 0, shard, 0), receipt, message, 0);
    }

    private StreamRecord(Lease lease, Receipt receipt, WorkRecord message, long millisBehindLatest) {
        this.lease = lease;
        this.receipt = receipt;
        this.message = message;
        this.millisBehindLatest = millisBehindLatest;
    }

    /**
     * The data, as it was written.
     *
     * @return a copy
     */
    public byte[] data() {
        return message.getData().toByteArray();
    }

    /**
     * The data as UTF-8 text.
     *
     * @return the text
     */
    public String text() {
        return message.getData().toStringUtf8();
    }

    /**
     * Records of one partition key come in the order in which they were written.
     *
     * @return the partition key
     */
    public String partitionKey() {
        return message.getPartitionKey();
    }

    /**
     * The explicit hash key.
     *
     * @return the key, if the record was written with one
     */
    public Optional<BigInteger> explicitHashKey() {
        return Optional.of(message.getExplicitHashKey()).filter(key -> !key.isEmpty()).map(BigInteger::new);
    }

    /**
     * The headers, in the order in which they were written. A name may occur several times.
     *
     * @return a list that cannot be changed
     */
    public List<RecordHeader> headers() {
        return message.getHeadersList().stream().map(RecordHeader::new).toList();
    }

    /**
     * The value of the last header with a name.
     *
     * @param name the name
     * @return a copy; empty if there is no such header, or if its value is null
     */
    public Optional<byte[]> header(String name) {
        return lastHeader(name).flatMap(RecordHeader::value);
    }

    /**
     * As {@link #header}, as UTF-8 text.
     *
     * @param name the name
     * @return the text; empty if there is no such header, or if its value is null
     */
    public Optional<String> headerText(String name) {
        return lastHeader(name).flatMap(RecordHeader::text);
    }

    private Optional<RecordHeader> lastHeader(String name) {
        for (int i = message.getHeadersCount() - 1; i >= 0; i--) {
            if (message.getHeaders(i).getName().equals(name)) {
                return Optional.of(new RecordHeader(message.getHeaders(i)));
            }
        }
        return Optional.empty();
    }

    /**
     * The time of the event.
     *
     * @return the time that the producer gave, if it gave one
     */
    public Optional<Instant> producerTime() {
        return message.hasProducerTimeMs()
                ? Optional.of(Instant.ofEpochMilli(message.getProducerTimeMs()))
                : Optional.empty();
    }

    /**
     * The key that a producer of Kafka gave, if it is not 1 to 256 characters. The partition key is its MD5 then.
     *
     * @return a copy
     */
    public Optional<byte[]> binaryKey() {
        return message.hasBinaryKey() ? Optional.of(message.getBinaryKey().toByteArray()) : Optional.empty();
    }

    /**
     * Whether a producer of Kafka wrote the record without a key.
     *
     * @return if so, the node has chosen the partition key
     */
    public boolean hasNullKey() {
        return message.getHasNullKey();
    }

    /**
     * Whether a producer of Kafka wrote the record with the value null.
     *
     * @return if so, the data is empty
     */
    public boolean isTombstone() {
        return message.getIsTombstone();
    }

    /**
     * The position in the shard.
     *
     * @return a decimal number that rises within the shard
     */
    public String sequenceNumber() {
        return message.getSequenceNumber();
    }

    /**
     * Tells records apart that the Kinesis Producer Library has packed into one: they have the same sequence number.
     *
     * @return the place in the record that it was packed in, if it was
     */
    public OptionalInt subSequenceNumber() {
        return message.hasSubSequenceNumber() ? OptionalInt.of(message.getSubSequenceNumber()) : OptionalInt.empty();
    }

    /**
     * When the cluster received the record.
     *
     * @return the time
     */
    public Instant arrived() {
        return Instant.ofEpochMilli(message.getArrivedMs());
    }

    /**
     * How far this record was behind the newest one of the shard when it came.
     *
     * @return the time between the two, which is above 0 unless this record was the newest or is from a queue
     */
    public Duration behindLatest() {
        return Duration.ofMillis(millisBehindLatest);
    }

    /**
     * The shard.
     *
     * @return its number
     */
    public int shard() {
        return lease.shard;
    }

    /**
     * Never falls for a partition key. A store that refuses lower tokens than it has seen is safe from a worker that
     * has lost its shard without noticing.
     *
     * @return the token of the lease under which the record came; 0 from a {@link StreamReader} or a queue
     */
    public long token() {
        return lease.token;
    }

    /**
     * Notes that the record is handled, so that it is not delivered again. May be called from any thread, in any order,
     * and more than once. The position of the consumer group moves when all earlier records of the shard are
     * acknowledged too. Does nothing with a record of a {@link StreamReader}.
     */
    public void ack() {
        if (lease.session != null) {
            lease.session.acknowledge(this);
        } else if (receipt != null) {
            receipt.finish.accept(this, Optional.empty());
        }
    }

    /**
     * How often a queue has handed the record out.
     *
     * @return 1 the first time; 0 if the record is not from a queue
     */
    public int receiveCount() {
        return receipt == null ? 0 : receipt.count;
    }

    /**
     * Gives a record of a queue back, as an exception of its handler does. It comes again after the queue's pause. The
     * first outcome of a record counts.
     *
     * @param reason kept if this was its last receive, so that it becomes a dead letter
     * @throws IllegalStateException if the record is not from a queue
     */
    public void retry(String reason) {
        reject("retry", reason, RejectRequest.newBuilder());
    }

    /**
     * As {@link #retry(String)}, with another pause.
     *
     * @param reason kept if this was its last receive, so that it becomes a dead letter
     * @param after when the record comes again; at most 12 hours
     */
    public void retry(String reason, Duration after) {
        reject("retry", reason, delayed(after));
    }

    /**
     * Gives a record of a queue back without an attempt. The receive does not count.
     *
     * @param delay when the record comes again; at most 12 hours
     * @throws IllegalStateException if the record is not from a queue
     */
    public void postpone(Duration delay) {
        reject("postpone", "", delayed(delay).setUnhandled(true));
    }

    /**
     * Makes a record of a queue a dead letter at once.
     *
     * @param reason kept with the dead letter
     * @throws IllegalStateException if the record is not from a queue
     */
    public void giveUp(String reason) {
        reject("giveUp", reason, RejectRequest.newBuilder().setGiveUp(true));
    }

    private static RejectRequest.Builder delayed(Duration delay) {
        if (delay.isNegative() || delay.compareTo(Held.HIDDEN_MAX) > 0) {
            throw new IllegalArgumentException("the delay is " + delay + ", but must be from 0 to 12 hours");
        }
        return RejectRequest.newBuilder().setDelayMs(delay.toMillis());
    }

    private void reject(String method, String reason, RejectRequest.Builder rejection) {
        if (receipt == null) {
            throw new IllegalStateException(
                    "`" + method + "` needs a worker with `queue(true)`, because a consumer group processes records "
                            + "in order");
        }
        // The message of an exception may be null.
        String text = Objects.requireNonNullElse(reason, "");
        rejection.setReason(text.substring(0, Math.min(text.length(), REASON_CHARACTERS_MAX)));
        receipt.finish.accept(this, Optional.of(rejection.build()));
    }

    /** Shows where the record is, and the size of its data. */
    @Override
    public String toString() {
        return "record %s of shard %d, key `%s`, %d bytes"
                .formatted(sequenceNumber(), shard(), partitionKey(), message.getData().size());
    }

    WorkRecord message() {
        return message;
    }

    Lease lease() {
        return lease;
    }
}
