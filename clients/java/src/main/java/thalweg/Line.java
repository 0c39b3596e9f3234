package thalweg;

import io.grpc.ManagedChannel;
import io.grpc.MethodDescriptor;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Optional;

/** The calls of one thread on one connection. They go to the next node after a failure. */
final class Line {
    private final Cluster cluster;
    final Monitor monitor = new Monitor("worker");
    private final List<Endpoint> nodes;
    private final Backoff backoff = new Backoff();

    /** To the first of the nodes. Guarded by this object, like the next one. */
    private ManagedChannel channel;

    private boolean isClosed;
    private long retryAfterMillis;
    private Optional<Long> refusedSince = Optional.empty();

    /** The attempts in a row that have failed for a certificate. */
    private int unfit;

    /** Whether a node has answered. Its certificates were right then. */
    boolean hasReached;

    Line(Cluster cluster) {
        this.cluster = cluster;
        this.nodes = cluster.shuffled();
    }

    /** Makes one attempt, and repeats it if the {@link Startup} of this JVM has used up most of its time. */
    <Q, A> A call(MethodDescriptor<Q, A> method, Q request, Duration patience) {
        while (true) {
            ManagedChannel connected = connect();
            Stopwatch waited = new Stopwatch();
            long began = System.nanoTime();
            try {
                A answer = NodeCalls.attempt(connected, nodes.get(0), method, request, patience);
                hasReached = true;
                return answer;
            } catch (ThalwegException error) {
                boolean isLate = System.nanoTime() - began >= patience.toNanos();
                if (!isLate || waited.hasPassed(patience.dividedBy(2))) {
                    throw error;
                }
            }
        }
    }

    /** Notes that a call has been of use. What fails later is a new failure. */
    void worked() {
        backoff.reset();
        refusedSince = Optional.empty();
    }

    /** Whether no node will accept the call. Notes the delay that the error asks for. */
    boolean isFinal(ThalwegException error) {
        retryAfterMillis = error.retryAfterMillis;
        unfit = error.isOfTls ? unfit + 1 : 0;
        if (Errors.isTransient(error) || error.isOfTls) {
            return !hasReached && unfit == nodes.size();
        }
        long now = System.nanoTime();
        refusedSince = refusedSince.or(() -> Optional.of(now));
        return !Errors.mayBeOutdated(error) || now - refusedSince.get() >= Errors.MISSING_GRACE.toNanos();
    }

    /** Turns to the next node. Returns the time to wait before. */
    Duration nextPause() {
        disconnect();
        Collections.rotate(nodes, -1);
        long pause = backoff.nextMillis(retryAfterMillis);
        retryAfterMillis = 0;
        return Duration.ofMillis(pause);
    }

    /** Ends the present call and all later ones with an error. May be called from any thread. */
    synchronized void close() {
        isClosed = true;
        disconnect();
    }

    private synchronized ManagedChannel connect() {
        if (isClosed) {
            throw Errors.local("UNAVAILABLE", "the worker has stopped");
        }
        if (channel == null) {
            channel = cluster.connect(nodes.get(0), monitor);
        }
        return channel;
    }

    private synchronized void disconnect() {
        if (channel != null) {
            channel.shutdownNow();
            channel = null;
        }
    }
}
