package thalweg;

import com.google.protobuf.Empty;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.ClientStreamTracer;
import io.grpc.Context;
import io.grpc.ForwardingClientCall.SimpleForwardingClientCall;
import io.grpc.ForwardingClientCallListener.SimpleForwardingClientCallListener;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.protobuf.ProtoUtils;
import java.net.ConnectException;
import java.net.InetSocketAddress;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import thalweg.proto.v1.QueueServiceGrpc;
import thalweg.proto.v1.WorkResponse;

/**
 * Ends the calls of a channel whose node has lost power or is frozen, and passes their heartbeats to a monitor. It
 * watches bytes, because a message can take long on a slow network.
 */
final class NodeWatch implements ClientInterceptor {
    /** Silence is counted in ticks, so that a pause or a slow start of this process is not held against the node. */
    private static final int TICK_MILLIS = 200;

    private static final int PROBE_AFTER_MILLIS = 1000;
    private static final int SILENCE_MILLIS_MAX = 3000;

    private static final Metadata.Key<String> HEARTBEATS =
            Metadata.Key.of("thalweg-heartbeats", Metadata.ASCII_STRING_MARSHALLER);
    private static final MethodDescriptor.Marshaller<Empty> EMPTY = ProtoUtils.marshaller(Empty.getDefaultInstance());

    /** Any answer shows that the node is alive. gRPC does not allow pings this often. */
    private static final MethodDescriptor<Empty, Empty> PROBE =
            MethodDescriptor.newBuilder(EMPTY, EMPTY)
                    .setType(MethodDescriptor.MethodType.UNARY)
                    .setFullMethodName("grpc.health.v1.Health/Check")
                    .build();

    private static final ScheduledThreadPoolExecutor TIMER = newTimer();

    private final Endpoint node;
    private final InetSocketAddress address;
    private final String peer;
    private final Monitor monitor;
    private final AtomicBoolean hasReceived = new AtomicBoolean();
    private volatile boolean isConnected;
    private volatile boolean isSilent;
    private volatile ManagedChannel channel;

    NodeWatch(Endpoint node, InetSocketAddress address, Monitor monitor) {
        this.node = node;
        this.address = address;
        this.peer = Addresses.numeric(address);
        this.monitor = monitor;
    }

    /** Has a thread only while there are calls, so that an application server can unload the library. */
    private static ScheduledThreadPoolExecutor newTimer() {
        ScheduledThreadPoolExecutor timer =
                new ScheduledThreadPoolExecutor(
                        1,
                        task -> {
                            Thread thread = new Thread(task, "thalweg-silence");
                            thread.setDaemon(true);
                            return thread;
                        });
        timer.setKeepAliveTime(1, TimeUnit.SECONDS);
        timer.allowCoreThreadTimeOut(true);
        timer.setRemoveOnCancelPolicy(true);
        return timer;
    }

    /** Sets the channel that this object intercepts, and returns it. */
    ManagedChannel watching(ManagedChannel built) {
        channel = built;
        return built;
    }

    @Override
    public <Q, A> ClientCall<Q, A> interceptCall(MethodDescriptor<Q, A> method, CallOptions options, Channel next) {
        // The calls of a queue have no heartbeats.
        boolean probes = QueueServiceGrpc.SERVICE_NAME.equals(method.getServiceName());
        Context.CancellableContext context = Context.current().withCancellation();
        Context outer = context.attach();
        try {
            ClientCall<Q, A> call = next.newCall(method, options.withStreamTracerFactory(new Tracer()));
            return new Call<>(call, context, next, probes);
        } finally {
            context.detach(outer);
        }
    }

    private void probe(Channel next) {
        ClientCall<Empty, Empty> call = next.newCall(PROBE, CallOptions.DEFAULT.withStreamTracerFactory(new Tracer()));
        call.start(new ClientCall.Listener<>() {}, new Metadata());
        call.request(1);
        call.sendMessage(Empty.getDefaultInstance());
        call.halfClose();
    }

    /** Returns the status for the caller. Avoids the address after an error that another node may not have. */
    private Status noteEnd(Status status, Metadata trailers) {
        if (isSilent) {
            Addresses.avoid(address);
            return isConnected
                    ? Status.UNAVAILABLE.withDescription("the node stopped responding")
                    : Status.UNAVAILABLE.withCause(new ConnectException("it does not answer"));
        }
        boolean isClosedHere = status.getCode() == Status.Code.CANCELLED || channel.isShutdown();
        if (!status.isOk() && (!isClosedHere || status.getCause() instanceof ThalwegException)) {
            ThalwegException error = Errors.fromStatus(status, trailers, node, "");
            if (Errors.isTransient(error) && !error.isOfTls) {
                Addresses.avoid(address);
            }
        }
        return status;
    }

    private final class Tracer extends ClientStreamTracer.Factory {
        @Override
        public ClientStreamTracer newClientStreamTracer(ClientStreamTracer.StreamInfo info, Metadata headers) {
            return new ClientStreamTracer() {
                @Override
                public void outboundHeaders() {
                    hasReceived.compareAndSet(false, !isConnected);
                    isConnected = true;
                }

                @Override
                public void inboundWireSize(long bytes) {
                    hasReceived.set(true);
                }

                @Override
                public void inboundTrailers(Metadata trailers) {
                    hasReceived.set(true);
                }
            };
        }
    }

    private final class Call<Q, A> extends SimpleForwardingClientCall<Q, A> {
        /** Ends the call from any thread. If the channel is shut down instead, a starting call may never end. */
        private final Context.CancellableContext context;

        private final Channel next;
        private final boolean probes;

        /** The messages that the caller waits for. Without any, flow control may hold the heartbeats back. */
        private final AtomicInteger demand = new AtomicInteger();

        private volatile boolean hasHeartbeats;
        private long silentMillis;
        private Stopwatch sinceTick = new Stopwatch();

        Call(ClientCall<Q, A> call, Context.CancellableContext context, Channel next, boolean probes) {
            super(call);
            this.context = context;
            this.next = next;
            this.probes = probes;
        }

        @Override
        public void start(Listener<A> listener, Metadata headers) {
            headers.put(HEARTBEATS, "1");
            Future<?> ticks = TIMER.scheduleWithFixedDelay(this::tick, TICK_MILLIS, TICK_MILLIS, TimeUnit.MILLISECONDS);
            super.start(
                    new SimpleForwardingClientCallListener<>(listener) {
                        @Override
                        public void onMessage(A message) {
                            if (isForCaller(message)) {
                                super.onMessage(message);
                            }
                        }

                        @Override
                        public void onClose(Status status, Metadata trailers) {
                            ticks.cancel(false);
                            if (!probes || !status.isOk()) {
                                monitor.disconnected();
                            }
                            super.onClose(noteEnd(status, trailers), trailers);
                            context.close();
                        }
                    },
                    headers);
        }

        @Override
        public void request(int messages) {
            demand.addAndGet(messages);
            super.request(messages);
        }

        /** Of the callers, only a worker gets the heartbeats, because it has to answer them. */
        private boolean isForCaller(A message) {
            boolean isHeartbeat = monitor.received(peer, message);
            hasHeartbeats |= isHeartbeat;
            if (isHeartbeat && !(message instanceof WorkResponse)) {
                super.request(1);
                return false;
            }
            demand.decrementAndGet();
            return true;
        }

        private void tick() {
            boolean isDue = !isConnected || probes || (hasHeartbeats && demand.get() > 0);
            long before = hasReceived.getAndSet(false) || !isDue ? 0 : silentMillis;
            silentMillis = before + Math.min(sinceTick.elapsed().toMillis(), TICK_MILLIS);
            sinceTick = new Stopwatch();
            if (before < PROBE_AFTER_MILLIS && silentMillis >= PROBE_AFTER_MILLIS && probes && isConnected) {
                probe(next);
            } else if (before < SILENCE_MILLIS_MAX && silentMillis >= SILENCE_MILLIS_MAX) {
                isSilent = true;
                context.cancel(null);
            }
        }
    }
}
