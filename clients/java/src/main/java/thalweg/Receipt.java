package thalweg;

import java.util.Optional;
import java.util.function.BiConsumer;
import thalweg.proto.v1.ReceivedRecord;
import thalweg.proto.v1.RejectRequest;

/** One delivery of a record of a queue, or of the records that are packed in it. Guarded by the lock of the worker. */
final class Receipt {
    final String text;
    final int count;
    final long bytes;

    /** Notes the outcome of one of its records: empty if it is handled. Takes the lock. */
    final BiConsumer<StreamRecord, Optional<RejectRequest>> finish;

    /** Records without an outcome. */
    int open;

    /** Why it is not done, and what follows. Names neither the queue nor receipts. */
    Optional<RejectRequest> rejection = Optional.empty();

    /** When a handler last got one of its records, in the nanoseconds of the system. */
    long takenAt;

    boolean isBegun;
    boolean isExtendable = true;
    boolean isInExtension;

    Receipt(ReceivedRecord received, BiConsumer<StreamRecord, Optional<RejectRequest>> finish) {
        this.text = received.getReceipt();
        this.count = received.getReceiveCount();
        this.bytes = received.getSerializedSize();
        this.open = received.getRecordsCount();
        this.finish = finish;
    }
}
