package thalweg;

import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.Status;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import thalweg.proto.v1.GroupServiceGrpc;
import thalweg.proto.v1.Join;
import thalweg.proto.v1.WorkRequest;
import thalweg.proto.v1.WorkResponse;

/** One Work call: carries messages between a node and a session. */
final class WorkCall extends ClientCall.Listener<WorkResponse> {
    private final Endpoint node;
    private final Session session;
    private final ManagedChannel channel;
    private final ClientCall<WorkRequest, WorkResponse> call;
    private final CompletableFuture<ThalwegException> ended = new CompletableFuture<>();

    /** Open until the node accepts the call, or the call ends. */
    private final CountDownLatch answered = new CountDownLatch(1);

    private volatile boolean wasAccepted;
    private volatile String requestId = "";
    private boolean isCancelled;

    WorkCall(Route route, Endpoint endpoint, Session session, Monitor monitor) {
        this.node = route.node(endpoint);
        this.session = session;
        this.channel = route.connect(node, monitor);
        this.call = channel.newCall(GroupServiceGrpc.getWorkMethod(), CallOptions.DEFAULT);
    }

    /** Works until the call ends. Returns why it has ended. */
    ThalwegException run(Join join) throws InterruptedException {
        try {
            start(join);
            Stopwatch waited = new Stopwatch();
            while (!answered.await(waited.left(Cluster.ACCEPT_TIMEOUT).toNanos(), TimeUnit.NANOSECONDS)) {
                if (waited.hasPassed(Cluster.ACCEPT_TIMEOUT)) {
                    cancel();
                    return Errors.local("TIMEOUT", "no answer from " + node + " in time");
                }
            }
            Session.Outgoing outgoing;
            do {
                outgoing = session.awaitOutgoing();
                outgoing.messages().forEach(this::send);
            } while (!outgoing.isLast());
            halfClose();
            return ended.join();
        } finally {
            channel.shutdownNow();
            session.end();
        }
    }

    /** Whether the node has accepted the call. */
    boolean wasAccepted() {
        return wasAccepted;
    }

    /** Sends what is acknowledged, and leaves the group. */
    void leave() {
        session.leave();
        if (!wasAccepted) {
            cancel();
        }
    }

    /** May be called from any thread, also before the call is made. */
    synchronized void cancel() {
        isCancelled = true;
        call.cancel("the worker leaves", null);
    }

    private synchronized void start(Join join) {
        if (isCancelled) {
            onClose(Status.CANCELLED, new Metadata());
            return;
        }
        call.start(this, new Metadata());
        call.request(1);
        call.sendMessage(WorkRequest.newBuilder().setJoin(join).build());
    }

    private synchronized void send(WorkRequest request) {
        if (!isCancelled) {
            call.sendMessage(request);
        }
    }

    private synchronized void halfClose() {
        if (!isCancelled) {
            call.halfClose();
        }
    }

    /** A node that accepts the call names it at once. Records may come much later. */
    @Override
    public void onHeaders(Metadata headers) {
        Errors.requestId(headers)
                .ifPresent(
                        id -> {
                            requestId = id;
                            wasAccepted = true;
                        });
        answered.countDown();
    }

    @Override
    public void onMessage(WorkResponse response) {
        session.receive(response);
        call.request(1);
    }

    @Override
    public void onClose(Status status, Metadata trailers) {
        ended.complete(
                status.isOk()
                        ? Errors.local("UNAVAILABLE", "the node at " + node + " ended the call")
                        : Errors.fromStatus(status, trailers, node, requestId));
        session.end();
        answered.countDown();
    }
}
