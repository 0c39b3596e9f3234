package thalweg;

import java.util.Optional;
import thalweg.proto.v1.Header;
import thalweg.proto.v1.PutRecord;

/** The size and the limits of a record's headers and its producer's time. */
final class Attributes {
    private static final int HEADERS_MAX = 128;
    private static final int NAME_BYTES_MAX = 256;
    private static final int BYTES_MAX = 64 << 10;

    /** What the batch format of record.proto needs besides names and values, like the next ones. */
    private static final int FLAGS_BYTES = 1;

    private static final int TIME_BYTES = 8;
    private static final int LENGTHS_BYTES = 6;

    private Attributes() {}

    static boolean areIn(PutRecord record) {
        return record.getHeadersCount() > 0 || record.hasProducerTimeMs();
    }

    /** What they add to the size of the record, as the cluster counts it. */
    static long bytes(PutRecord record) {
        if (!areIn(record)) {
            return 0;
        }
        long bytes = FLAGS_BYTES + (record.hasProducerTimeMs() ? TIME_BYTES : 0);
        for (Header header : record.getHeadersList()) {
            bytes += LENGTHS_BYTES + header.getNameBytes().size() + (long) header.getValue().size();
        }
        return bytes;
    }

    /** Why no cluster can accept them. */
    static Optional<String> fault(PutRecord record) {
        if (!areIn(record)) {
            return Optional.empty();
        }
        if (record.getHeadersCount() > HEADERS_MAX) {
            return Optional.of(
                    "the record has %d headers, but the maximum is %d: move the rest into the record's data"
                            .formatted(record.getHeadersCount(), HEADERS_MAX));
        }
        for (Header header : record.getHeadersList()) {
            if (header.getNameBytes().size() > NAME_BYTES_MAX) {
                return Optional.of(
                        "a header name has %d bytes, but the maximum is %d"
                                .formatted(header.getNameBytes().size(), NAME_BYTES_MAX));
            }
        }
        if (bytes(record) > BYTES_MAX) {
            return Optional.of(
                    "the headers take %d bytes, but the maximum is %d: move large values into the record's data"
                            .formatted(bytes(record), BYTES_MAX));
        }
        return Optional.empty();
    }
}
