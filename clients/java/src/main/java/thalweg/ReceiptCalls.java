package thalweg;

import io.grpc.MethodDescriptor;
import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import thalweg.proto.v1.AckRequest;
import thalweg.proto.v1.ExtendRequest;
import thalweg.proto.v1.FailedReceipt;
import thalweg.proto.v1.QueueServiceGrpc;
import thalweg.proto.v1.ReceiptFailure;
import thalweg.proto.v1.ReceiptsResponse;
import thalweg.proto.v1.RejectRequest;

/** A thread that tells the cluster the outcomes of the records of a queue, or one that keeps them hidden. */
final class ReceiptCalls {
    /** The least time that a node gets for an answer. */
    static final Duration PATIENCE_MIN = Duration.ofSeconds(2);

    /** Receipts of other shards wait during the pause after a failed call. */
    private static final Duration REPEAT_PAUSE_MAX = Duration.ofSeconds(1);

    private static final Logger LOG = System.getLogger("thalweg");

    private final String queue;
    private final QueueState state;
    private final Line line;

    ReceiptCalls(String queue, QueueState state, Line line) {
        this.queue = queue;
        this.state = state;
        this.line = line;
    }

    /** Acknowledges and rejects records until the worker has left. */
    void settleAll() {
        while (!state.hasLeft) {
            List<Receipt> taken = state.locked(this::awaitSettling);
            Set<Receipt> unknown =
                    taken.isEmpty()
                            ? Set.of()
                            : settle(taken).stream()
                                    .filter(ReceiptCalls::isUnknown)
                                    .map(failed -> taken.get(failed.getIndex()))
                                    .collect(Collectors.toSet());
            state.change(
                    () -> {
                        taken.stream().filter(unknown::contains).forEach(state.held::settleAgain);
                        taken.stream().filter(one -> !unknown.contains(one)).forEach(state.held::forget);
                        if (state.held.hasWaiting()) {
                            // A record that has to run alone may have waited for these.
                            state.wakeHandlers();
                        }
                    });
            if (!unknown.isEmpty()) {
                pause();
            }
        }
    }

    /** Keeps records hidden until the worker has left. */
    void extendAll() {
        while (!state.hasLeft) {
            List<Receipt> taken = state.locked(this::awaitExtension);
            boolean areKnown = true;
            for (int start = 0; start < taken.size(); start += Held.CALL_RECORDS_MAX) {
                areKnown &= extend(taken.subList(start, Math.min(start + Held.CALL_RECORDS_MAX, taken.size())));
            }
            if (!areKnown) {
                pause();
                state.change(() -> state.extendAt = System.nanoTime());
            }
        }
    }

    private List<Receipt> awaitSettling() {
        List<Receipt> taken;
        while ((taken = state.held.takeSettling()).isEmpty() && !state.hasLeft) {
            state.awaitChange();
        }
        return taken;
    }

    private List<FailedReceipt> settle(List<Receipt> taken) {
        Optional<RejectRequest> rejection = taken.get(0).rejection;
        if (rejection.isEmpty()) {
            AckRequest request = AckRequest.newBuilder().setQueue(queue).addAllReceipts(texts(taken)).build();
            return tell(QueueServiceGrpc.getAckMethod(), request, taken.size(), NodeCalls.DEFAULT_TIMEOUT);
        }
        RejectRequest request = rejection.get().toBuilder().setQueue(queue).addAllReceipts(texts(taken)).build();
        return tell(QueueServiceGrpc.getRejectMethod(), request, taken.size(), NodeCalls.DEFAULT_TIMEOUT);
    }

    private List<Receipt> awaitExtension() {
        while (!state.hasLeft) {
            long due = state.extendAt;
            long now = System.nanoTime();
            if (state.held.size() == 0) {
                state.awaitChange();
            } else if (due - now > 0) {
                state.await(() -> state.hasLeft || state.extendAt != due, Duration.ofNanos(due - now));
            } else {
                state.extendAt = now + state.extensionPause().toNanos();
                state.timeLimit().ifPresent(limit -> rejectOverdue(limit, now));
                return state.held.beginExtension();
            }
        }
        return List.of();
    }

    /** Applies the time limit where no call of a handler does: in loops, and with manual acknowledgements. */
    private void rejectOverdue(Duration limit, long now) {
        RejectRequest rejection = RejectRequest.newBuilder().setReason(TimedJobs.overdueReason(limit)).build();
        int count = state.held.rejectTakenUntil(now - limit.toNanos(), rejection);
        if (count > 0) {
            LOG.log(Level.WARNING, "{0}: rejected {1} records of queue `{2}`", rejection.getReason(), count, queue);
        }
    }

    /** Returns whether the outcome is known for all. */
    private boolean extend(List<Receipt> taken) {
        long millis = state.locked(() -> state.visibility.toMillis());
        ExtendRequest request =
                ExtendRequest.newBuilder().setQueue(queue).addAllReceipts(texts(taken)).setVisibilityMs(millis).build();
        Duration least = Collections.max(List.of(state.locked(state::extensionPause), PATIENCE_MIN));
        Duration patience = Collections.min(List.of(least, NodeCalls.DEFAULT_TIMEOUT));
        List<FailedReceipt> failed = tell(QueueServiceGrpc.getExtendMethod(), request, taken.size(), patience);
        List<FailedReceipt> refused = failed.stream().filter(one -> !isUnknown(one)).toList();
        List<FailedReceipt> lost = new ArrayList<>();
        state.change(
                () -> {
                    refused.forEach(one -> taken.get(one.getIndex()).isExtendable = false);
                    // The others were acknowledged meanwhile.
                    refused.stream().filter(one -> taken.get(one.getIndex()).open > 0).forEach(lost::add);
                    taken.forEach(receipt -> receipt.isInExtension = false);
                });
        if (!lost.isEmpty()) {
            String message =
                    "cannot extend the visibility timeout of {0} records of queue `{1}`, so they may be processed "
                            + "twice: {2}";
            LOG.log(Level.WARNING, message, lost.size(), queue, lost.get(0).getMessage());
        }
        return refused.size() == failed.size();
    }

    /** Makes one attempt of a call with so many receipts. If the call fails, all of them have failed. */
    private <Q> List<FailedReceipt> tell(
            MethodDescriptor<Q, ReceiptsResponse> method, Q request, int receipts, Duration patience) {
        try {
            List<FailedReceipt> failed = line.call(method, request, patience).getFailedList();
            if (failed.stream().noneMatch(ReceiptCalls::isUnknown)) {
                line.worked();
            }
            return failed;
        } catch (ThalwegException error) {
            String name = method.getBareMethodName();
            FailedReceipt.Builder failed = FailedReceipt.newBuilder().setMessage(error.getMessage());
            failed.setFailure(ReceiptFailure.RECEIPT_FAILURE_UNKNOWN);
            if (line.isFinal(error)) {
                failed.setFailure(ReceiptFailure.RECEIPT_FAILURE_INVALID);
                String message = "the cluster rejected the {0} of the worker, so records will be redelivered: {1}";
                LOG.log(Level.WARNING, message, name, error.getMessage());
                state.fail(error);
            } else if (!state.hasLeft) {
                Level level = Errors.isTransient(error) ? Level.WARNING : Level.DEBUG;
                LOG.log(level, "the worker is retrying its {0} on another node: {1}", name, error.getMessage());
            }
            return IntStream.range(0, receipts).mapToObj(index -> failed.setIndex(index).build()).toList();
        }
    }

    private void pause() {
        state.await(() -> state.hasLeft, Collections.min(List.of(line.nextPause(), REPEAT_PAUSE_MAX)));
    }

    private static boolean isUnknown(FailedReceipt failed) {
        return failed.getFailure() == ReceiptFailure.RECEIPT_FAILURE_UNKNOWN;
    }

    private static List<String> texts(List<Receipt> receipts) {
        return receipts.stream().map(receipt -> receipt.text).toList();
    }
}
