package thalweg;

import java.util.Optional;
import thalweg.proto.v1.PutRecord;

/** A record that a producer has accepted, until its result is known. */
final class PendingRecord {
    /** What a small record takes besides its data and key. */
    static final int OVERHEAD_BYTES = 256;

    final PutRecord message;

    /** In the time of {@link System#nanoTime}. */
    long deadline;

    /** Data, partition key and headers. */
    final int bytes;

    final Delivery result = new Delivery();

    /** The thread that has sent the record. */
    final Thread thread = Thread.currentThread();

    /** Rises with each record of the producer. */
    long order;

    /** The handler that has sent the record, if one has. */
    private Optional<Forwarded> sentBy = Optional.empty();

    /** Whether the record has failed at its deadline, while its request is still unanswered. */
    boolean hasExpired;

    PendingRecord(PutRecord message, long deadline) {
        this.message = message;
        this.deadline = deadline;
        int attributes = (int) Attributes.bytes(message) + message.getTraceparent().length();
        this.bytes = message.getData().size() + message.getPartitionKeyBytes().size() + attributes;
    }

    /** Notes, in the thread that sends the record, that it gets a result. */
    void accept() {
        sentBy = Forwarded.current();
        sentBy.ifPresent(Forwarded::onSend);
    }

    /** Tells the handler that has sent the record. */
    void settle(Optional<ThalwegException> unseenFailure) {
        sentBy.ifPresent(handler -> handler.onResult(unseenFailure));
    }

    int memory() {
        return bytes + OVERHEAD_BYTES;
    }

    /**
     * The result of a record.
     *
     * @param position null if the record has failed
     * @param failure null if it is written
     */
    record Outcome(PendingRecord record, Position position, ThalwegException failure) {}

    Outcome written(Position position) {
        return new Outcome(this, position, null);
    }

    Outcome failed(ThalwegException failure) {
        return new Outcome(this, null, failure);
    }
}
