package thalweg;

import io.grpc.MethodDescriptor;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import thalweg.proto.v1.AckRequest;
import thalweg.proto.v1.CreateQueueRequest;
import thalweg.proto.v1.DeleteQueueRequest;
import thalweg.proto.v1.DeleteQueueResponse;
import thalweg.proto.v1.DescribeQueueRequest;
import thalweg.proto.v1.FailedReceipt;
import thalweg.proto.v1.PeekDeadLettersRequest;
import thalweg.proto.v1.QueueServiceGrpc;
import thalweg.proto.v1.QueueTiming;
import thalweg.proto.v1.ReceiptFailure;
import thalweg.proto.v1.ReceiptsResponse;
import thalweg.proto.v1.RestoreRequest;
import thalweg.proto.v1.SeekQueueRequest;

/** The queues of a cluster. */
public final class Queues {
    private static final int PEEKED_MAX = 100;

    private final NodeCalls calls;

    /** Those of the cluster that the environment names. */
    public Queues() {
        this(Cluster.fromEnvironment());
    }

    /**
     * Those of a cluster, with 10 s for each call.
     *
     * @param cluster the cluster
     */
    public Queues(Cluster cluster) {
        this(cluster, NodeCalls.DEFAULT_TIMEOUT);
    }

    /**
     * Those of a cluster.
     *
     * @param cluster the cluster
     * @param timeout limits each call
     */
    public Queues(Cluster cluster, Duration timeout) {
        this.calls = new NodeCalls(cluster, timeout);
    }

    /**
     * Creates a queue with the default settings.
     *
     * @param stream the stream that it reads
     * @param queue the name of the queue
     */
    public void create(String stream, String queue) {
        create(stream, queue, new QueueOptions());
    }

    /**
     * Creates a queue. If it exists with the same settings, nothing changes.
     *
     * @param stream the stream that it reads
     * @param queue the name of the queue
     * @param options its settings
     */
    public void create(String stream, String queue, QueueOptions options) {
        CreateQueueRequest request = options.request(stream, queue);
        QueueTiming kept = calls.call(QueueServiceGrpc.getCreateQueueMethod(), request).getQueue().getTiming();
        String what = "queue `" + queue + "`";
        Errors.checkKept(what, "delay", kept.getDelayMs() >= request.getTiming().getDelayMs());
        Errors.checkKept(what, "timeLimit", kept.getTimeLimitMs() >= request.getTiming().getTimeLimitMs());
    }

    /**
     * Describes a queue.
     *
     * @param queue the name of the queue
     * @return its settings, and the counts of its records
     */
    public QueueDescription describe(String queue) {
        DescribeQueueRequest request = DescribeQueueRequest.newBuilder().setQueue(queue).build();
        return QueueDescription.from(calls.call(QueueServiceGrpc.getDescribeQueueMethod(), request));
    }

    /**
     * Lets a queue forget all its records and dead letters. The stream keeps them, and workers go on.
     *
     * @param queue the name of the queue
     */
    public void purge(String queue) {
        SeekQueueRequest request =
                SeekQueueRequest.newBuilder().setQueue(queue).setStart(Start.LATEST.message()).build();
        // A second attempt would pass over the records since the first.
        calls.callOnce(QueueServiceGrpc.getSeekQueueMethod(), request);
    }

    /**
     * Deletes a queue. A worker that starts later creates it anew, and runs all jobs again: see {@link #purge}.
     *
     * @param queue the name of the queue
     */
    public void delete(String queue) {
        calls.call(
                QueueServiceGrpc.getDeleteQueueMethod(),
                DeleteQueueRequest.newBuilder().setQueue(queue).build(),
                error ->
                        error instanceof QueueNotFoundException
                                ? Optional.of(DeleteQueueResponse.getDefaultInstance())
                                : Optional.empty());
    }

    /**
     * Lists dead letters, and changes nothing.
     *
     * @param queue the name of the queue
     * @return up to 100
     */
    public List<DeadLetter> deadLetters(String queue) {
        PeekDeadLettersRequest request =
                PeekDeadLettersRequest.newBuilder().setQueue(queue).setLimit(PEEKED_MAX).build();
        return calls.call(QueueServiceGrpc.getPeekDeadLettersMethod(), request).getLettersList().stream()
                .map(DeadLetter::from)
                .toList();
    }

    /**
     * Makes a dead letter a job again, as if it had never been received.
     *
     * @param queue the name of the queue
     * @param sequenceNumber that of the dead letter
     */
    public void restoreDeadLetter(String queue, String sequenceNumber) {
        RestoreRequest request = RestoreRequest.newBuilder().setQueue(queue).addReceipts(sequenceNumber).build();
        change(QueueServiceGrpc.getRestoreMethod(), request, queue, sequenceNumber);
    }

    /**
     * Removes a dead letter from its queue.
     *
     * @param queue the name of the queue
     * @param sequenceNumber that of the dead letter
     */
    public void dropDeadLetter(String queue, String sequenceNumber) {
        AckRequest request =
                AckRequest.newBuilder().setQueue(queue).addReceipts(sequenceNumber).setDeadLetters(true).build();
        change(QueueServiceGrpc.getAckMethod(), request, queue, sequenceNumber);
    }

    private <Q> void change(MethodDescriptor<Q, ReceiptsResponse> method, Q request, String queue, String number) {
        // A second attempt would not find the dead letter.
        for (FailedReceipt failed : calls.callOnce(method, request).getFailedList()) {
            String message = "dead letter %s of queue `%s`: %s".formatted(number, queue, failed.getMessage());
            String remedy = "; check that `deadLetters` lists it, and that all nodes are upgraded";
            throw failed.getFailure() == ReceiptFailure.RECEIPT_FAILURE_UNKNOWN
                    ? Errors.create("OUTCOME_UNKNOWN", message, true, "")
                    : Errors.local("INVALID_ARGUMENT", message + remedy);
        }
    }
}
