package thalweg;

import io.grpc.Server;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.stub.StreamObserver;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.Arrays;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import thalweg.proto.v1.AckRequest;
import thalweg.proto.v1.CreateQueueRequest;
import thalweg.proto.v1.CreateQueueResponse;
import thalweg.proto.v1.ExtendRequest;
import thalweg.proto.v1.QueueServiceGrpc.QueueServiceImplBase;
import thalweg.proto.v1.ReceiptFailure;
import thalweg.proto.v1.ReceiptsResponse;
import thalweg.proto.v1.ReceiveRequest;
import thalweg.proto.v1.ReceiveResponse;
import thalweg.proto.v1.ReceivedRecord;
import thalweg.proto.v1.RejectRequest;
import thalweg.proto.v1.WorkRecord;

/**
 * A node with one queue, which its workers may not create. Each text is a record and its receipt. Commas divide packed
 * records.
 */
final class FakeQueue extends QueueServiceImplBase implements AutoCloseable {
    /** Why the next acknowledgements fail. With {@code unknown}, only the outcome of their first receipt is. */
    final Queue<String> ackFailures = new ConcurrentLinkedQueue<>();

    volatile long timeLimitMs;

    private final Queue<String> visible;
    private final Queue<String> calls = new ConcurrentLinkedQueue<>();
    private final Server server;

    FakeQueue(String... texts) throws IOException {
        visible = new ConcurrentLinkedQueue<>(List.of(texts));
        server = NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0)).addService(this).build().start();
    }

    WorkerBuilder worker() {
        Cluster cluster = Cluster.builder().endpoints("127.0.0.1:" + server.getPort()).build();
        return Worker.builder("orders", "mail").queue(true).cluster(cluster).connectTimeout(Eventually.LIMIT);
    }

    /** A line for each receipt of each call, in the order of the receipts, and then what is still visible. */
    List<String> seen() {
        return Stream.concat(calls.stream().sorted(), visible.stream()).toList();
    }

    @Override
    public void createQueue(CreateQueueRequest request, StreamObserver<CreateQueueResponse> answer) {
        answer.onError(NodeCallsTest.refusal("PERMISSION_DENIED"));
    }

    @Override
    public void receive(ReceiveRequest request, StreamObserver<ReceiveResponse> answer) {
        ReceiveResponse.Builder response = ReceiveResponse.newBuilder();
        response.setVisibilityMs(request.hasVisibilityMs() ? request.getVisibilityMs() : 600_000);
        response.setTimeLimitMs(timeLimitMs);
        int limit = visible.contains("alone") ? 1 : request.getLimit();
        while (!visible.isEmpty() && response.getRecordsCount() < limit) {
            ReceivedRecord.Builder received = response.addRecordsBuilder().setReceipt(visible.remove());
            received.setAlone(received.getReceipt().equals("alone"));
            Arrays.stream(received.setReceiveCount(2).getReceipt().split(","))
                    .forEach(part -> received.addRecords(WorkRecord.newBuilder().setPartitionKey(part)));
        }
        CompletableFuture.delayedExecutor(10, TimeUnit.MILLISECONDS).execute(() -> send(answer, response.build()));
    }

    @Override
    public void ack(AckRequest request, StreamObserver<ReceiptsResponse> answer) {
        ReceiptsResponse.Builder response = note(request.getReceiptsList(), "ack");
        String failure = ackFailures.poll();
        if (failure == null) {
            send(answer, response.build());
        } else if (failure.equals("unknown")) {
            response.addFailedBuilder().setFailure(ReceiptFailure.RECEIPT_FAILURE_UNKNOWN);
            send(answer, response.build());
        } else {
            answer.onError(NodeCallsTest.refusal(failure));
        }
    }

    @Override
    public void extend(ExtendRequest request, StreamObserver<ReceiptsResponse> answer) {
        send(answer, note(request.getReceiptsList(), "extend by " + request.getVisibilityMs()).build());
    }

    @Override
    public void reject(RejectRequest request, StreamObserver<ReceiptsResponse> answer) {
        String kind = request.getUnhandled() ? "postpone" : "retry";
        String retry = request.hasDelayMs() ? kind + " after " + request.getDelayMs() : kind;
        String what = (request.getGiveUp() ? "give up" : retry) + " (" + request.getReason() + ")";
        send(answer, note(request.getReceiptsList(), what).build());
    }

    @Override
    public void close() {
        server.shutdownNow();
    }

    private ReceiptsResponse.Builder note(List<String> receipts, String what) {
        receipts.forEach(receipt -> calls.add(receipt + ": " + what));
        return ReceiptsResponse.newBuilder();
    }

    private static <A> void send(StreamObserver<A> answer, A response) {
        answer.onNext(response);
        answer.onCompleted();
    }
}
