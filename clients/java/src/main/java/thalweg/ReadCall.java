package thalweg;

import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.ConnectivityState;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.Status;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import thalweg.proto.v1.FollowRequest;
import thalweg.proto.v1.FollowResponse;
import thalweg.proto.v1.PlainRecordServiceGrpc;

/** One Follow call. The node sends no more than a few responses ahead of the program. */
final class ReadCall extends ClientCall.Listener<FollowResponse> {
    /** Responses that the node may send before the program has taken the first one. Each has at most some MiB. */
    private static final int RESPONSES_AHEAD = 2;

    /**
     * What the node has sent.
     *
     * @param response empty at the end of the call
     * @param error why the call has ended; empty if the node has sent all
     */
    record Event(Optional<FollowResponse> response, Optional<ThalwegException> error) {}

    private final Endpoint node;
    private final Monitor monitor;
    private final ManagedChannel channel;
    private final ClientCall<FollowRequest, FollowResponse> call;

    /** Bounded by the responses that are requested. */
    private final BlockingQueue<Event> events = new LinkedBlockingQueue<>();

    private volatile String requestId = "";

    /** Makes the call. */
    ReadCall(Route route, Endpoint endpoint, FollowRequest request, Monitor monitor) {
        this.monitor = monitor;
        this.node = route.node(endpoint);
        this.channel = route.connect(node, monitor);
        this.call = channel.newCall(PlainRecordServiceGrpc.getFollowMethod(), CallOptions.DEFAULT);
        call.start(this, new Metadata());
        call.request(RESPONSES_AHEAD);
        call.sendMessage(request);
        call.halfClose();
    }

    /** Whether the connection to the node is there. */
    boolean isConnected() {
        return channel.getState(false) == ConnectivityState.READY;
    }

    /** What the node sends next; empty if it is silent for that long. */
    Optional<Event> poll(Duration patience) throws InterruptedException {
        Stopwatch waited = new Stopwatch();
        Event event;
        do {
            event = events.poll(waited.left(patience).toNanos(), TimeUnit.NANOSECONDS);
        } while (event == null && !waited.hasPassed(patience));
        return Optional.ofNullable(event).map(this::requestNext);
    }

    /** What the node sends next, however long that takes. */
    Event take() throws InterruptedException {
        return requestNext(events.take());
    }

    /** In place of an event, the end of a call to a silent node. */
    Event silence() {
        String cause = monitor.explanation().map(text -> "; " + text).orElse("");
        ThalwegException error = Errors.local("TIMEOUT", "no answer from " + node + " in time" + cause);
        call.cancel("the node is silent", error);
        return new Event(Optional.empty(), Optional.of(error));
    }

    private Event requestNext(Event taken) {
        if (taken.response().isPresent()) {
            call.request(1);
        }
        return taken;
    }

    /** Ends the call at once. May be called from any thread. */
    void cancel() {
        call.cancel("the program reads no more", null);
        channel.shutdownNow();
    }

    @Override
    public void onHeaders(Metadata headers) {
        Errors.requestId(headers).ifPresent(id -> requestId = id);
    }

    @Override
    public void onMessage(FollowResponse response) {
        events.add(new Event(Optional.of(response), Optional.empty()));
    }

    @Override
    public void onClose(Status status, Metadata trailers) {
        Optional<ThalwegException> error =
                status.isOk() ? Optional.empty() : Optional.of(Errors.fromStatus(status, trailers, node, requestId));
        events.add(new Event(Optional.empty(), error));
    }
}
