package thalweg;

import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.Status;
import java.util.Optional;
import thalweg.proto.v1.PlainRecordServiceGrpc;
import thalweg.proto.v1.PutRequest;
import thalweg.proto.v1.PutResponse;

/** One PutStream call. */
final class PutCall extends ClientCall.Listener<PutResponse> {
    private final Endpoint node;
    private final Events events;
    private final boolean compresses;
    private final ManagedChannel channel;
    private final ClientCall<PutRequest, PutResponse> call;
    private volatile String requestId = "";
    private volatile ThalwegException error;

    private final Stopwatch waited = new Stopwatch();
    private boolean wasReady;

    /** What happens to a call. Runs in the thread that reads from the connection, and must not block. */
    interface Events {
        /** The node has answered. */
        void onResponse(PutCall call, PutResponse response, String requestId);

        /** The call accepts messages, or has ended. */
        void onChange();
    }

    PutCall(Route route, Endpoint endpoint, Events events, Monitor monitor) {
        this.node = route.node(endpoint);
        this.events = events;
        this.channel = route.connect(node, monitor);
        this.compresses = route.beginCompressing(node);
        CallOptions options = CallOptions.DEFAULT.withCompression(compresses ? "gzip" : null);
        this.call = channel.newCall(PlainRecordServiceGrpc.getPutStreamMethod(), options);
    }

    void start() {
        Metadata headers = new Metadata();
        headers.put(Metadata.Key.of("thalweg-partial-responses", Metadata.ASCII_STRING_MARSHALLER), "1");
        call.start(this, headers);
        call.request(Outbox.UNANSWERED_MAX);
    }

    /** Whether there is a connection that takes more. */
    boolean isReady() {
        boolean isReady = call.isReady();
        wasReady |= isReady;
        return isReady;
    }

    /** The time that is left to connect; without a limit once that is done. */
    long connectNanosLeft() {
        return wasReady ? Long.MAX_VALUE : waited.left(Cluster.ACCEPT_TIMEOUT).toNanos();
    }

    void send(PutRequest request) {
        call.setMessageCompression(compresses && Gzip.isWorthwhile(request));
        call.sendMessage(request);
    }

    /** Why the call has ended, if it has. */
    Optional<ThalwegException> error() {
        return Optional.ofNullable(error);
    }

    /** Ends the call for a reason that this side has found. */
    void fail(ThalwegException reason) {
        if (error == null) {
            error = reason;
        }
    }

    void close() {
        call.cancel("the producer needs the call no more", error);
        channel.shutdownNow();
    }

    boolean wasAccepted() {
        return !requestId.isEmpty();
    }

    Endpoint node() {
        return node;
    }

    @Override
    public void onHeaders(Metadata headers) {
        requestId = Errors.requestId(headers).orElse("");
    }

    @Override
    public void onReady() {
        events.onChange();
    }

    @Override
    public void onMessage(PutResponse response) {
        events.onResponse(this, response, requestId);
        call.request(1);
    }

    @Override
    public void onClose(Status status, Metadata trailers) {
        fail(
                status.isOk()
                        ? Errors.create("UNAVAILABLE", "the node at " + node + " ended the call", true, requestId)
                        : Errors.fromStatus(status, trailers, node, requestId));
        events.onChange();
    }
}
