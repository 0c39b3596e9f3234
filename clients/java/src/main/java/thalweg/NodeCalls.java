package thalweg;

import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.StatusRuntimeException;
import io.grpc.stub.ClientCalls;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;

/** Calls one node after the other until one answers or the time is over. */
final class NodeCalls {
    static final Duration DEFAULT_TIMEOUT = Duration.ofSeconds(10);

    private final Cluster cluster;
    private final Duration timeout;

    /** The same node answers all calls while it can: it knows what the calls before have changed. */
    private final List<Endpoint> nodes;

    NodeCalls(Cluster cluster, Duration timeout) {
        if (timeout.isNegative() || timeout.isZero()) {
            throw new IllegalArgumentException("the timeout must be above 0");
        }
        this.cluster = cluster;
        this.timeout = timeout;
        this.nodes = cluster.shuffled();
    }

    <Q, A> A call(MethodDescriptor<Q, A> method, Q request) {
        return call(method, request, error -> Optional.empty());
    }

    /** Makes a call that is not idempotent: it is not repeated if an attempt has perhaps made the change. */
    <Q, A> A callOnce(MethodDescriptor<Q, A> method, Q request) {
        return call(method, request, error -> Optional.empty(), false);
    }

    /**
     * Calls a method that may have been carried out by an attempt whose answer was lost.
     *
     * @param answerOf the answer if this error of a later attempt means that an earlier one has succeeded
     */
    <Q, A> A call(MethodDescriptor<Q, A> method, Q request, Function<ThalwegException, Optional<A>> answerOf) {
        return call(method, request, answerOf, true);
    }

    private <Q, A> A call(
            MethodDescriptor<Q, A> method,
            Q request,
            Function<ThalwegException, Optional<A>> answerOf,
            boolean isIdempotent) {
        Stopwatch waited = new Stopwatch();
        Backoff backoff = new Backoff();
        boolean isPerhapsApplied = false;
        Optional<Long> refusedSince = Optional.empty();
        int unfit = 0;
        Optional<ThalwegException> cause = Optional.empty();
        while (true) {
            Endpoint node = node();
            Duration left = waited.left(timeout);
            try {
                // A node that hangs leaves time for the next one, if there may be one.
                return callNode(node, method, request, isIdempotent && nodes.size() > 1 ? left.dividedBy(2) : left);
            } catch (ThalwegException error) {
                if (error.perhapsApplied() && !isIdempotent) {
                    throw Errors.explained(error, timeout);
                }
                if (isPerhapsApplied) {
                    Optional<A> answer = answerOf.apply(error);
                    if (answer.isPresent()) {
                        return answer.get();
                    }
                }
                long pause = backoff.nextMillis(error.retryAfterMillis);
                boolean isOver = waited.left(timeout).toMillis() <= pause || Thread.currentThread().isInterrupted();
                if (!Errors.isTransient(error)) {
                    long now = System.nanoTime();
                    refusedSince = refusedSince.or(() -> Optional.of(now));
                    boolean isNew = now - refusedSince.get() < Errors.MISSING_GRACE.toNanos();
                    if (isOver || !isNew || !Errors.mayBeOutdated(error)) {
                        // An earlier attempt may have made the change, whatever this node says.
                        throw isPerhapsApplied ? Errors.copy(error, true) : error;
                    }
                }
                unfit = error.isOfTls ? unfit + 1 : 0;
                if (unfit == nodes.size()) {
                    throw isPerhapsApplied ? Errors.copy(error, true) : error;
                }
                isPerhapsApplied |= error.perhapsApplied();
                cause = Optional.of(Errors.clearest(cause, error));
                if (isOver || !pause(pause)) {
                    throw Errors.unavailable(cluster, cause.get(), timeout, isPerhapsApplied);
                }
                next(node);
            }
        }
    }

    private <Q, A> A callNode(Endpoint node, MethodDescriptor<Q, A> method, Q request, Duration patience) {
        ManagedChannel channel = cluster.connect(node);
        try {
            return attempt(channel, node, method, request, patience);
        } finally {
            channel.shutdownNow();
        }
    }

    /** Makes one attempt on a channel to a node. */
    static <Q, A> A attempt(
            Channel channel, Endpoint node, MethodDescriptor<Q, A> method, Q request, Duration patience) {
        try {
            CallOptions options = CallOptions.DEFAULT.withDeadlineAfter(patience.toNanos(), TimeUnit.NANOSECONDS);
            return ClientCalls.blockingUnaryCall(channel, method, options, request);
        } catch (StatusRuntimeException error) {
            Metadata trailers = Optional.ofNullable(error.getTrailers()).orElseGet(Metadata::new);
            throw Errors.fromStatus(error.getStatus(), trailers, node, "");
        }
    }

    private synchronized Endpoint node() {
        return nodes.get(0);
    }

    /** Goes on after a node that has failed, unless another thread has done that. */
    private synchronized void next(Endpoint failed) {
        if (nodes.get(0) == failed) {
            Collections.rotate(nodes, -1);
        }
    }

    /** Returns whether the pause was not interrupted. */
    private static boolean pause(long millis) {
        try {
            Thread.sleep(millis);
            return true;
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            return false;
        }
    }
}
