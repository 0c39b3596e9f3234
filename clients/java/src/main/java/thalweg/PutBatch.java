package thalweg;

import java.time.Duration;
import java.util.List;
import thalweg.proto.v1.PutRequest;
import thalweg.proto.v1.StalledRange;

/** The records of one request. If they may have been written, they stay together until a node reports on them. */
final class PutBatch {
    private static final long ANSWER_MILLIS_MAX = 500;

    final long number;
    List<PendingRecord> records;
    long memory;

    /** The unavailable shards for which the request waits. */
    List<StalledRange> stalled = List.of();

    /** The time and {@link Admission#delivered} of the latest attempt. */
    long sentAt;

    long deliveredBefore;

    /** Whether the request was sent by the present call. */
    boolean isOnCall;

    /** Whether it was sent before that. */
    boolean isRetry;

    /** Whether an earlier attempt may have written its records. */
    boolean isPerhapsApplied;

    /** The number of records, from the first, that have failed at their deadline. */
    int expired;

    PutBatch(long number, List<PendingRecord> records) {
        this.number = number;
        this.records = records;
        this.memory = records.stream().mapToLong(PendingRecord::memory).sum();
    }

    /** Keeps only the records that a partial response has left open. Returns the memory of the others. */
    long stall(List<PendingRecord> pending, List<StalledRange> ranges) {
        stalled = ranges;
        return retain(pending);
    }

    /**
     * Prepares a retry: removes the records that have failed at their deadline, and returns their memory. A request that
     * is perhaps applied keeps them, because a shard recognises it only if it has the same records.
     */
    long dropExpired() {
        return isPerhapsApplied || expired == 0 ? 0 : retain(List.copyOf(records.subList(expired, records.size())));
    }

    private long retain(List<PendingRecord> kept) {
        long before = memory;
        records = kept;
        memory = kept.stream().mapToLong(PendingRecord::memory).sum();
        expired = (int) kept.stream().filter(record -> record.hasExpired).count();
        return before - memory;
    }

    /** Whether the request counts towards the limits on requests, which a stalled one does not. */
    boolean isActive() {
        return stalled.isEmpty();
    }

    boolean hasExpired() {
        return expired == records.size();
    }

    /**
     * The message for a node, which may try for as long as the last record has time.
     *
     * @param header what all requests of the producer have in common
     */
    PutRequest message(PutRequest header, long now) {
        long left = Duration.ofNanos(records.get(records.size() - 1).deadline - now).toMillis();
        // The node says why it has failed before the records do so by themselves.
        long forAnswer = Math.min(left / 10, ANSWER_MILLIS_MAX);
        PutRequest.Builder request = header.toBuilder().setNumber(number).setIsRetry(isRetry);
        request.setTimeoutMs((int) Math.max(1, left - forAnswer));
        records.forEach(record -> request.addRecords(record.message));
        return request.build();
    }
}
