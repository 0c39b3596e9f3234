package thalweg;

import java.math.BigInteger;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Set;
import java.util.function.Predicate;
import java.util.stream.Collectors;
import thalweg.proto.v1.PutRecord;
import thalweg.proto.v1.StalledRange;

/**
 * Holds back the records of unavailable shards, so that the records of other shards can pass.
 *
 * <p>Holds: held records are in their original order, and older than all gathering ones.
 */
final class Stalls {
    final ArrayDeque<PendingRecord> held = new ArrayDeque<>();

    private Set<Range> ranges = Set.of();
    private long heldMemory;
    private long requestMemory;

    private record Range(BigInteger first, BigInteger last) {
        Range(StalledRange range) {
            this(new BigInteger(1, range.getFirst().toByteArray()), new BigInteger(1, range.getLast().toByteArray()));
        }

        boolean contains(BigInteger key) {
            return first.compareTo(key) <= 0 && key.compareTo(last) <= 0;
        }
    }

    /** The bytes of all records that wait for unavailable shards. */
    long memory() {
        return heldMemory + requestMemory;
    }

    /** Keeps a record if its shard is unavailable. */
    boolean hold(PendingRecord record) {
        if (ranges.isEmpty() || !mayBeStalled(record.message)) {
            return false;
        }
        held.add(record);
        heldMemory += record.memory();
        return true;
    }

    /** Takes the ranges from the unanswered requests. If a range has ended, it releases all held records. */
    List<PendingRecord> update(Collection<PutBatch> batches) {
        Set<Range> before = ranges;
        ranges = batches.stream().flatMap(batch -> batch.stalled.stream()).map(Range::new).collect(Collectors.toSet());
        requestMemory = batches.stream().filter(batch -> !batch.isActive()).mapToLong(batch -> batch.memory).sum();
        return ranges.containsAll(before) ? List.of() : release(record -> true);
    }

    /** Removes the oldest held records, as long as the condition holds. */
    List<PendingRecord> release(Predicate<PendingRecord> isDue) {
        List<PendingRecord> released = new ArrayList<>();
        while (!held.isEmpty() && isDue.test(held.peek())) {
            heldMemory -= held.peek().memory();
            released.add(held.remove());
        }
        return released;
    }

    private boolean mayBeStalled(PutRecord record) {
        try {
            MessageDigest md5 = MessageDigest.getInstance("MD5");
            BigInteger key =
                    record.getExplicitHashKey().isEmpty()
                            ? new BigInteger(1, md5.digest(record.getPartitionKeyBytes().toByteArray()))
                            : new BigInteger(record.getExplicitHashKey());
            return ranges.stream().anyMatch(range -> range.contains(key));
        } catch (NoSuchAlgorithmException inFipsMode) {
            return true;
        }
    }
}
