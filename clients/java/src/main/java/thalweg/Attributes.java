package thalweg;

import java.util.Optional;
import thalweg.proto.v1.Header;
import thalweg.proto.v1.PutRecord;
import thalweg.proto.v1.PutResponse;

/** The size and the limits of a record's headers, producer time and Kafka fields. */
final class Attributes {
    private static final int NAME_BYTES_MAX = 65_535;

    /** What the batch format of record.proto needs besides names and values, like the next ones. */
    private static final int FLAGS_BYTES = 1;

    private static final int TIME_BYTES = 8;
    private static final int LENGTHS_BYTES = 6;
    private static final int KEY_LENGTH_BYTES = 4;

    private Attributes() {}

    static boolean areIn(PutRecord record) {
        return record.getHeadersCount() > 0 || record.hasProducerTimeMs() || hasKafkaFields(record);
    }

    private static boolean hasKafkaFields(PutRecord record) {
        return record.hasBinaryKey() || record.getHasNullKey() || record.getIsTombstone();
    }

    /** Names the part of a written record that a node of an earlier release has ignored, if any. */
    static Optional<String> dropped(PutRecord record, PutResponse response) {
        if (!response.getKeepsHeaders() && areIn(record)) {
            return Optional.of("headers and producer time");
        }
        if (!response.getKeepsKafkaFields() && hasKafkaFields(record)) {
            return Optional.of("Kafka key or tombstone");
        }
        return Optional.empty();
    }

    /** What they add to the size of the record, as the cluster counts it. */
    static long bytes(PutRecord record) {
        if (!areIn(record)) {
            return 0;
        }
        long bytes = FLAGS_BYTES + (record.hasProducerTimeMs() ? TIME_BYTES : 0);
        if (record.hasBinaryKey()) {
            bytes += KEY_LENGTH_BYTES + record.getBinaryKey().size();
        }
        for (Header header : record.getHeadersList()) {
            bytes += LENGTHS_BYTES + header.getNameBytes().size() + (long) header.getValue().size();
        }
        return bytes;
    }

    /** Why no cluster can accept them. */
    static Optional<String> fault(PutRecord record) {
        for (Header header : record.getHeadersList()) {
            if (header.getNameBytes().size() > NAME_BYTES_MAX) {
                return Optional.of(
                        "a header name has %d bytes, but the maximum is %d"
                                .formatted(header.getNameBytes().size(), NAME_BYTES_MAX));
            }
        }
        return Optional.empty();
    }
}
