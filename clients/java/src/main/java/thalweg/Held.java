package thalweg;

import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.function.BiConsumer;
import thalweg.proto.v1.ReceivedRecord;
import thalweg.proto.v1.RejectRequest;

/**
 * The records of a queue that a worker has, from their receive until the cluster knows their outcome. No network.
 * Guarded by the lock of the worker.
 *
 * <pre>
 * arrive -&gt; waiting -take-&gt; in a handler -finish-&gt; settling -takeSettling-&gt; in a call -forget
 * </pre>
 *
 * <p>Holds: a receipt is acknowledged only when all of its records are handled. It is extended until its outcome is
 * sent, and never at the same time as it is rejected: the later call would decide when the record comes again.
 * A record that has to run alone is handed out when no other receipt is left, and there is no room until it is
 * forgotten.
 */
final class Held {
    /** Most records of a Receive, and most receipts of other calls. */
    static final int CALL_RECORDS_MAX = 500;

    /** For so long the cluster hides a record at most. */
    static final Duration HIDDEN_MAX = Duration.ofHours(12);

    /**
     * A batch fails because of any of its records, so a record goes to the handler by itself after this many
     * deliveries. One failure is usual when a service restarts. The cluster itself sends the last attempt singly.
     */
    private static final int BATCHED_RECEIVES_MAX = 2;

    private static final RejectRequest UNHANDLED = RejectRequest.newBuilder().setUnhandled(true).build();
    private static final RejectRequest ABANDONED =
            RejectRequest.newBuilder()
                    .setReason("the worker stopped before the record was acknowledged")
                    .setDelayMs(0)
                    .build();

    private final long bytesMax;
    private final Set<Receipt> receipts = new LinkedHashSet<>();
    private final Set<Receipt> settling = new LinkedHashSet<>();
    private final ArrayDeque<StreamRecord> waiting = new ArrayDeque<>();
    long bytes;
    private Optional<Receipt> alone = Optional.empty();

    /** Asks for no records while it has so many bytes. */
    Held(long bytesMax) {
        this.bytesMax = bytesMax;
    }

    /** The number of receipts. */
    int size() {
        return receipts.size();
    }

    boolean hasWaiting() {
        return !waiting.isEmpty();
    }

    /** How many records to receive if idle handlers want so many. */
    int room(long wanted) {
        boolean isBehind = hasWaiting() || bytes >= bytesMax || settling.size() >= CALL_RECORDS_MAX;
        return isBehind || alone.isPresent() ? 0 : (int) Math.min(wanted, CALL_RECORDS_MAX);
    }

    void arrive(ReceivedRecord received, BiConsumer<StreamRecord, Optional<RejectRequest>> finish) {
        Receipt receipt = new Receipt(received, finish);
        receipts.add(receipt);
        if (received.getAlone()) {
            alone = Optional.of(receipt);
        }
        bytes += receipt.bytes;
        received.getRecordsList().forEach(one -> waiting.add(new StreamRecord(receipt, received.getShard(), one)));
        if (receipt.open == 0) {
            settling.add(receipt);
        }
    }

    /** The next records for a handler. */
    List<StreamRecord> take(int max, long now) {
        if (alone.isPresent() && size() > 1) {
            return List.of();
        }
        List<StreamRecord> taken = new ArrayList<>();
        long batched = waiting.stream().limit(max).takeWhile(one -> one.receiveCount() <= BATCHED_RECEIVES_MAX).count();
        while (taken.size() < Math.max(batched, 1) && hasWaiting()) {
            waiting.element().receipt.isBegun = true;
            waiting.element().receipt.takenAt = now;
            taken.add(waiting.remove());
        }
        return List.copyOf(taken);
    }

    /** Notes the outcome of a record, unless it has one. */
    void finish(StreamRecord record, Optional<RejectRequest> rejection) {
        Receipt receipt = record.receipt;
        if (record.isHandled || receipt.open == 0) {
            return;
        }
        record.isHandled = true;
        // Of packed records, one that is to come again outweighs one that is given up.
        if (rejection.isPresent() && receipt.rejection.map(RejectRequest::getGiveUp).orElse(true)) {
            receipt.rejection = rejection;
        }
        if (--receipt.open == 0) {
            settling.add(receipt);
        }
    }

    /** Rejects the receipts of which no handler has got a record. */
    void giveBackWaiting() {
        waiting.stream().filter(one -> !one.receipt.isBegun).forEach(one -> finish(one, Optional.of(UNHANDLED)));
        waiting.removeIf(one -> !one.receipt.isBegun);
    }

    /** Rejects all receipts without an outcome. Returns how many of them were begun. */
    int giveBackAll(long now) {
        giveBackWaiting();
        waiting.clear();
        return rejectTakenUntil(now, ABANDONED);
    }

    /** Rejects the receipts without an outcome that were begun until then. Returns their number. */
    int rejectTakenUntil(long until, RejectRequest rejection) {
        List<Receipt> due =
                receipts.stream().filter(one -> one.open > 0 && one.isBegun && until - one.takenAt >= 0).toList();
        for (Receipt receipt : due) {
            receipt.open = 0;
            receipt.rejection = receipt.rejection.or(() -> Optional.of(rejection));
        }
        settling.addAll(due);
        return due.size();
    }

    /** Receipts with the same outcome, for one call. {@link #forget} or {@link #settleAgain} follows for each. */
    List<Receipt> takeSettling() {
        List<Receipt> taken = new ArrayList<>();
        for (Iterator<Receipt> all = settling.iterator(); all.hasNext() && taken.size() < CALL_RECORDS_MAX; ) {
            Receipt receipt = all.next();
            boolean isFree = receipt.rejection.isEmpty() || !receipt.isInExtension;
            if (isFree && (taken.isEmpty() || receipt.rejection.equals(taken.get(0).rejection))) {
                all.remove();
                receipt.isExtendable = false;
                taken.add(receipt);
            }
        }
        return taken;
    }

    /** Notes that the cluster perhaps does not know the outcome. */
    void settleAgain(Receipt receipt) {
        settling.add(receipt);
    }

    /** Notes that no further call is of use. */
    void forget(Receipt receipt) {
        receipts.remove(receipt);
        alone = alone.filter(one -> one != receipt);
        bytes -= receipt.bytes;
    }

    /** The receipts that have to stay hidden. */
    List<Receipt> beginExtension() {
        List<Receipt> taken = receipts.stream().filter(receipt -> receipt.isExtendable).toList();
        taken.forEach(receipt -> receipt.isInExtension = true);
        return taken;
    }
}
