package thalweg;

import com.google.protobuf.ByteString;
import java.math.BigInteger;
import java.time.Instant;
import java.util.Objects;
import java.util.Optional;
import thalweg.proto.v1.PutRecord;
import thalweg.proto.v1.WorkRecord;

/**
 * A record to write that has more than a key and data.
 *
 * <pre>{@code
 * producer.send(new NewRecord("customer 7", "two apples").header("type", "order").producerTime(Instant.now()));
 * }</pre>
 *
 * <p>Its methods change it, and return it. A change after {@link Producer#send(NewRecord)} does not affect what was
 * sent. Not for several threads at the same time.
 */
public final class NewRecord {
    private static final String NO_KEY =
            "the partition key is null: set one for every record, and use random keys if order does not matter";
    private static final String NO_DATA = "the data is null: send an empty string or array for a record without data";

    final PutRecord.Builder message = PutRecord.newBuilder();
    Optional<BigInteger> hashKey = Optional.empty();

    /**
     * A record with bytes.
     *
     * @param partitionKey 1 to 256 characters; records of one key stay in order
     * @param data the data, which is copied
     */
    public NewRecord(String partitionKey, byte[] data) {
        message.setPartitionKey(Objects.requireNonNull(partitionKey, NO_KEY));
        message.setData(ByteString.copyFrom(Objects.requireNonNull(data, NO_DATA)));
    }

    /**
     * A record with a text.
     *
     * @param partitionKey 1 to 256 characters; records of one key stay in order
     * @param text the data, which is written as UTF-8
     */
    public NewRecord(String partitionKey, String text) {
        message.setPartitionKey(Objects.requireNonNull(partitionKey, NO_KEY));
        message.setData(ByteString.copyFromUtf8(Objects.requireNonNull(text, NO_DATA)));
    }

    /**
     * A copy of a record that was read, for forwarding it. The copy has the same partition key, explicit hash key,
     * data, headers and producer time, and keeps a Kafka tombstone, null key or binary key.
     *
     * @param record a record from a reader or a worker
     */
    public NewRecord(StreamRecord record) {
        WorkRecord original = record.message();
        message.setPartitionKey(original.getPartitionKey())
                .setExplicitHashKey(original.getExplicitHashKey())
                .setData(original.getData())
                .addAllHeaders(original.getHeadersList())
                .setHasNullKey(original.getHasNullKey())
                .setIsTombstone(original.getIsTombstone());
        if (original.hasProducerTimeMs()) {
            message.setProducerTimeMs(original.getProducerTimeMs());
        }
        if (original.hasBinaryKey()) {
            message.setBinaryKey(original.getBinaryKey());
        }
    }

    /**
     * Determines the shard in place of the partition key.
     *
     * @param explicitHashKey a number below 2<sup>128</sup>
     * @return this record
     */
    public NewRecord explicitHashKey(BigInteger explicitHashKey) {
        hashKey = Optional.of(explicitHashKey);
        message.setExplicitHashKey(explicitHashKey.toString());
        return this;
    }

    /**
     * Adds a header, also if one has this name. Headers count towards the record's size.
     *
     * @param name at most 65,535 bytes as UTF-8
     * @param value is copied; null is Kafka's null
     * @return this record
     */
    public NewRecord header(String name, byte[] value) {
        message.addHeaders(RecordHeader.of(name, value).message);
        return this;
    }

    /**
     * As {@link #header(String, byte[])}, with a text.
     *
     * @param name at most 65,535 bytes as UTF-8
     * @param text is written as UTF-8; null is Kafka's null
     * @return this record
     */
    public NewRecord header(String name, String text) {
        message.addHeaders(RecordHeader.of(name, text).message);
        return this;
    }

    /**
     * Adds headers, such as those of a record that was read.
     *
     * @param headers in their order
     * @return this record
     */
    public NewRecord headers(Iterable<RecordHeader> headers) {
        headers.forEach(header -> message.addHeaders(header.message));
        return this;
    }

    /**
     * Sets the time of the event.
     *
     * @param time of which the cluster keeps whole milliseconds
     * @return this record
     * @throws IllegalArgumentException if its milliseconds since 1970 do not fit a {@code long}
     */
    public NewRecord producerTime(Instant time) {
        try {
            message.setProducerTimeMs(time.toEpochMilli());
        } catch (ArithmeticException tooFar) {
            throw new IllegalArgumentException(
                    "the producer time is " + time + ", but its milliseconds since 1970 must fit in a `long`", tooFar);
        }
        return this;
    }
}
