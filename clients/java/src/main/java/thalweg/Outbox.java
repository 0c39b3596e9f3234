package thalweg;

import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.function.Function;
import java.util.stream.Stream;
import thalweg.PendingRecord.Outcome;
import thalweg.proto.v1.PutFailure;
import thalweg.proto.v1.PutResponse;
import thalweg.proto.v1.PutResult;
import thalweg.proto.v1.PutSize;

/**
 * The records that a producer has accepted and that have no result yet. No network, no clock, no threads.
 *
 * <p>Records gather while the allowed number of requests is unanswered, and leave together. When a call breaks, the
 * next one begins with all unanswered requests, in their order.
 *
 * <p>Holds: only a partial response divides a request that may have been written, and its records are never sent under
 * another number, so the cluster recognises what it has written already. A record that has failed as not written is
 * never sent again. Until a node has answered a request of a call, it gets no second one: a node that refuses the first
 * for a passing reason has not written later ones.
 */
final class Outbox {
    /** The cluster recognises a repeated request for this long after it was first sent. */
    private static final Duration REPEATS_FOR = Duration.ofMinutes(10);

    /** That of a full request unless the node advises another. A larger record has a request of its own. */
    static final PutSize USUAL_SIZE = PutSize.newBuilder().setRecords(2000).setBytes(4 << 20).build();

    static final int UNANSWERED_MAX = 8;

    /** A node is busy with so many requests that have {@link #BUSY_RECORDS} together. */
    private static final int BUSY_REQUESTS = 2;

    private static final int BUSY_RECORDS = 1000;

    /** A shard recognises a repeated request while at most this many later ones were sent. */
    static final int LATER_MAX = 15;

    final Admission admission;
    final Monitor monitor = new Monitor("producer");

    private final Duration timeout;
    private final ArrayDeque<PendingRecord> gathering = new ArrayDeque<>();
    private final Stalls stalls = new Stalls();

    /** Ordered by number. */
    private final ArrayDeque<PutBatch> unanswered = new ArrayDeque<>();

    private PutSize full = USUAL_SIZE;
    private long gatheringBytes;
    private long newest;
    private long lastNumber;
    private long memory;

    /** Whether the present call has answered a request. */
    private boolean hasAnswered;

    /** Since when the node owes an answer that shows that it can write, if it owes one. */
    private Optional<Long> silentSince = Optional.empty();

    /**
     * What follows from a response.
     *
     * @param broken why the call is of no use, if it is
     */
    record Answer(List<Outcome> outcomes, Optional<ThalwegException> broken) {}

    /**
     * @param timeout how long each record may take
     */
    Outbox(Duration timeout) {
        this.timeout = timeout;
        this.admission = new Admission(timeout);
    }

    boolean isEmpty() {
        return gathering.isEmpty() && unanswered.isEmpty();
    }

    /** Whether the present call has answered a request. */
    boolean hasAnswered() {
        return hasAnswered;
    }

    /** The bytes that the records take. */
    long memory() {
        return memory;
    }

    /** The same without the records that wait for unavailable shards, and so put no load on the network. */
    long activeMemory() {
        return memory - stalls.memory();
    }

    /** The number of records without a result. */
    long count() {
        long sent = unanswered.stream().mapToLong(batch -> batch.records.size() - batch.expired).sum();
        return sent + stalls.held.size() + gathering.size();
    }

    /** The order of the newest record. */
    long newest() {
        return newest;
    }

    /** The order of the oldest record without a result; {@link Long#MAX_VALUE} if there is none. */
    long oldest() {
        long oldest = Long.MAX_VALUE;
        for (PendingRecord record : firstRecords()) {
            oldest = Math.min(oldest, record.order);
        }
        return oldest;
    }

    /** The oldest record without a result of each request, and the oldest unsent one. */
    private List<PendingRecord> firstRecords() {
        List<PendingRecord> first = new ArrayList<>();
        for (PutBatch batch : unanswered) {
            if (!batch.hasExpired()) {
                first.add(batch.records.get(batch.expired));
            }
        }
        Optional.ofNullable(stalls.held.isEmpty() ? gathering.peek() : stalls.held.peek()).ifPresent(first::add);
        return first;
    }

    private Stream<PutBatch> active() {
        return unanswered.stream().filter(PutBatch::isActive);
    }

    /** Returns whether the record begins or fills a request. Any other changes nothing for the sender. */
    boolean add(PendingRecord record) {
        boolean wasFull = hasFullRequest();
        record.order = ++newest;
        gathering.add(record);
        gatheringBytes += record.bytes;
        memory += record.memory();
        return gathering.size() == 1 || hasFullRequest() != wasFull;
    }

    /** The next request for the present call, if one may be sent. */
    Optional<PutBatch> next(long now) {
        if (answersDue() >= (hasAnswered ? UNANSWERED_MAX : 1)) {
            return Optional.empty();
        }
        Optional<PutBatch> again =
                unanswered.stream().filter(batch -> !batch.isOnCall && !batch.hasExpired()).findFirst();
        again.ifPresent(batch -> memory -= batch.dropExpired());
        Optional<PutBatch> next = again.or(() -> gather(now));
        next.ifPresent(
                batch -> {
                    batch.isOnCall = true;
                    batch.sentAt = now;
                    batch.deliveredBefore = admission.delivered;
                    silentSince = silentSince.or(() -> Optional.of(now));
                });
        return next;
    }

    private Optional<PutBatch> gather(long now) {
        List<PutBatch> active = active().toList();
        if (!active.isEmpty() && lastNumber - active.get(0).number >= LATER_MAX || waitsForMore(active)) {
            return Optional.empty();
        }
        List<PendingRecord> records = new ArrayList<>(Math.min(gathering.size(), full.getRecords()));
        long bytes = 0;
        while (!gathering.isEmpty() && records.size() < full.getRecords()) {
            if (stalls.hold(gathering.peek())) {
                takeGathered();
                continue;
            }
            bytes += gathering.peek().bytes;
            if (isAboveFull(records.size() + 1, bytes) && !records.isEmpty()) {
                break;
            }
            PendingRecord record = takeGathered();
            record.deadline = now + Math.min(record.deadline - now, REPEATS_FOR.toNanos());
            records.add(record);
        }
        if (records.isEmpty()) {
            return Optional.empty();
        }
        PutBatch batch = new PutBatch(++lastNumber, records);
        unanswered.add(batch);
        return Optional.of(batch);
    }

    /**
     * Whether the node is busy and the next request is not full. It would wait for its turn at the node, and each
     * request costs the cluster a batch in each of its shards.
     */
    private boolean waitsForMore(List<PutBatch> active) {
        int sentRecords = active.stream().mapToInt(batch -> batch.records.size()).sum();
        boolean isBusy = active.size() >= BUSY_REQUESTS && sentRecords >= BUSY_RECORDS;
        return isBusy && !hasFullRequest();
    }

    private boolean hasFullRequest() {
        return gathering.size() >= full.getRecords() || isAboveFull(gathering.size(), gatheringBytes + 1);
    }

    private boolean isAboveFull(long records, long bytes) {
        return bytes > full.getBytes() || bytes + records * PendingRecord.OVERHEAD_BYTES > admission.requestBytes();
    }

    private PendingRecord takeGathered() {
        PendingRecord record = gathering.remove();
        gatheringBytes -= record.bytes;
        return record;
    }

    private void putBack(List<PendingRecord> released) {
        for (int i = released.size() - 1; i >= 0; i--) {
            gathering.addFirst(released.get(i));
            gatheringBytes += released.get(i).bytes;
        }
    }

    /** Notes a response of the present call. */
    Answer answer(PutResponse response, String requestId, long now) {
        Optional<PutBatch> found =
                unanswered.stream().filter(batch -> batch.isOnCall && batch.number == response.getNumber()).findFirst();
        if (found.isEmpty()) {
            return new Answer(List.of(), Optional.empty());
        }
        PutBatch batch = found.get();
        if (response.hasRefused()) {
            ThalwegException refusal = failure(response.getRefused(), batch.isPerhapsApplied, requestId);
            if (!hasAnswered && (Errors.isTransient(refusal) || Errors.mayBeOutdated(refusal))) {
                batch.isOnCall = false;
                batch.isRetry = true;
                batch.isPerhapsApplied = refusal.perhapsApplied();
                return new Answer(List.of(), Optional.of(refusal));
            }
            remove(batch);
            answered(!Errors.isTransient(refusal), now);
            return new Answer(outcomes(batch, record -> record.failed(refusal)), Optional.empty());
        }
        if (response.getResultsCount() != batch.records.size()) {
            String message =
                    "the node returned %d results for %d records"
                            .formatted(response.getResultsCount(), batch.records.size());
            return new Answer(List.of(), Optional.of(Errors.create("INTERNAL", message, true, requestId)));
        }
        if (batch.isActive()) {
            admission.answered(batch, now);
        }
        full = response.hasAdvised() ? response.getAdvised() : USUAL_SIZE;
        boolean canWrite =
                response.getResultsList().stream()
                        .anyMatch(
                                result ->
                                        !result.hasFailure()
                                                || !Errors.isTransient(failure(result.getFailure(), false, "")));
        List<Outcome> outcomes = new ArrayList<>(batch.records.size());
        List<PendingRecord> pending = new ArrayList<>();
        for (int i = 0; i < batch.records.size(); i++) {
            PutResult result = response.getResults(i);
            if (response.getStalledCount() > 0 && !result.hasFailure() && result.getSequenceNumber().isEmpty()) {
                pending.add(batch.records.get(i));
            } else if (!batch.records.get(i).hasExpired) {
                outcomes.add(outcome(batch, i, response, requestId));
            }
        }
        if (pending.isEmpty()) {
            remove(batch);
        } else {
            memory -= batch.stall(pending, response.getStalledList());
            putBack(stalls.update(unanswered));
        }
        answered(canWrite, now);
        return new Answer(outcomes, Optional.empty());
    }

    private static Outcome outcome(PutBatch batch, int index, PutResponse response, String requestId) {
        PendingRecord record = batch.records.get(index);
        PutResult result = response.getResults(index);
        if (result.hasFailure()) {
            return record.failed(failure(result.getFailure(), batch.isPerhapsApplied, requestId));
        }
        Optional<String> dropped = Attributes.dropped(record.message, response);
        if (dropped.isPresent()) {
            String form =
                    "the record was written as %s of shard %d, but without its %s, which the node does not support: "
                            + "upgrade all nodes";
            String message = form.formatted(result.getSequenceNumber(), result.getShard(), dropped.get());
            return record.failed(Errors.create("INVALID_ARGUMENT", message, true, requestId));
        }
        return record.written(new Position(result.getShard(), result.getSequenceNumber()));
    }

    private static ThalwegException failure(PutFailure failure, boolean isPerhapsApplied, String requestId) {
        String reason = failure.getReason().name();
        return Errors.create(reason, failure.getMessage(), failure.getPerhapsApplied() || isPerhapsApplied, requestId);
    }

    /**
     * Notes that the call has ended. Its unanswered requests are sent again by the next one.
     *
     * @param wasRefused whether the node has written none of them
     */
    void onEnd(boolean wasRefused) {
        for (PutBatch batch : unanswered) {
            batch.isRetry |= batch.isOnCall;
            batch.isPerhapsApplied |= batch.isOnCall && !wasRefused;
            batch.isOnCall = false;
        }
        hasAnswered = false;
        silentSince = Optional.empty();
    }

    /**
     * Ends the records whose deadline has passed.
     *
     * @param cause why the last call has broken, if none has worked since
     */
    List<Outcome> expire(long now, Optional<ThalwegException> cause) {
        List<Outcome> outcomes = new ArrayList<>();
        for (PutBatch batch : unanswered) {
            while (!batch.hasExpired() && batch.records.get(batch.expired).deadline - now <= 0) {
                PendingRecord record = batch.records.get(batch.expired++);
                record.hasExpired = true;
                outcomes.add(record.failed(tooLate(cause, batch.isOnCall || batch.isPerhapsApplied)));
            }
        }
        // Those of the present call count as unanswered for the node until it answers or the call ends.
        unanswered.stream().filter(batch -> !batch.isOnCall && batch.hasExpired()).toList().forEach(this::remove);
        putBack(stalls.release(record -> record.deadline - now <= 0));
        while (!gathering.isEmpty() && gathering.peek().deadline - now <= 0) {
            PendingRecord record = takeGathered();
            memory -= record.memory();
            outcomes.add(record.failed(tooLate(cause, false)));
        }
        return outcomes;
    }

    /** The error of a record that has reached its deadline. */
    ThalwegException tooLate(Optional<ThalwegException> cause, boolean isPerhapsApplied) {
        String otherwise = hasAnswered ? "the program sends faster than the cluster can write" : "no node has answered";
        String slowStart = cause.isEmpty() ? Startup.OF_PROCESS.explanation(timeout) : "";
        String remedy = slowStart.isEmpty() ? Errors.CHECK_CLUSTER : slowStart;
        String why = cause.map(Throwable::getMessage).orElse(otherwise) + (hasAnswered ? "" : remedy);
        String form =
                isPerhapsApplied
                        ? "the record was not confirmed within %s, and may have been written: %s"
                        : "the record was not written within %s: %s";
        String requestId = cause.map(ThalwegException::requestId).orElse("");
        Duration waited = isPerhapsApplied && timeout.compareTo(REPEATS_FOR) > 0 ? REPEATS_FOR : timeout;
        String message = form.formatted(Errors.seconds(waited), monitor.explanation().orElse(why));
        return Errors.create("TIMEOUT", message, isPerhapsApplied, requestId);
    }

    /** Ends all records. */
    List<Outcome> fail(ThalwegException error) {
        List<Outcome> outcomes = new ArrayList<>();
        for (PutBatch batch : unanswered) {
            boolean isPerhapsApplied = batch.isOnCall || batch.isPerhapsApplied;
            ThalwegException own = Errors.copy(error, isPerhapsApplied);
            outcomes.addAll(outcomes(batch, record -> record.failed(own)));
        }
        unanswered.clear();
        putBack(stalls.update(unanswered));
        ThalwegException unsent = Errors.copy(error, false);
        gathering.forEach(record -> outcomes.add(record.failed(unsent)));
        gathering.clear();
        gatheringBytes = 0;
        memory = 0;
        return outcomes;
    }

    /** Whether the node has been silent for so long that another one may be better. */
    boolean isSilent(long now) {
        return silenceEnds().filter(end -> end - now <= 0).isPresent();
    }

    /** When there is something to do without a response or another record. */
    long wakeAt(long now) {
        long left = silenceEnds().map(end -> end - now).orElse(Duration.ofMinutes(1).toNanos());
        for (PendingRecord record : firstRecords()) {
            left = Math.min(left, record.deadline - now);
        }
        return left;
    }

    /** Notes that a call was left because of {@link #isSilent}. */
    void stalled() {
        admission.stalled(active().mapToLong(batch -> batch.memory).sum());
    }

    private Optional<Long> silenceEnds() {
        return silentSince.filter(since -> isAnswerDue()).map(since -> since + admission.patienceNanos());
    }

    private long answersDue() {
        return (hasAnswered ? active() : unanswered.stream()).filter(batch -> batch.isOnCall).count();
    }

    private boolean isAnswerDue() {
        return answersDue() > 0;
    }

    /**
     * Notes an answer.
     *
     * @param canWrite whether it shows that the node can write. One that is cut off from the others answers too: it
     *     gives up on each record at its deadline
     */
    private void answered(boolean canWrite, long now) {
        hasAnswered = true;
        if (canWrite) {
            silentSince = isAnswerDue() ? Optional.of(now) : Optional.empty();
        }
    }

    private void remove(PutBatch batch) {
        unanswered.remove(batch);
        memory -= batch.memory;
        if (!batch.isActive()) {
            putBack(stalls.update(unanswered));
        }
    }

    private static List<Outcome> outcomes(PutBatch batch, Function<PendingRecord, Outcome> outcome) {
        return batch.records.stream().filter(record -> !record.hasExpired).map(outcome).toList();
    }
}
