package thalweg;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import thalweg.proto.v1.Join;

/**
 * Keeps a worker a member of its consumer group, by one Work call after the other, in a thread of its own.
 *
 * <pre>
 * worker  &lt;- Lanes &lt;-  Session  &lt;- responses &lt;-  WorkCall, made again at another node when it breaks
 *         -&gt; ack   -&gt;           -&gt; requests  -&gt;
 * </pre>
 */
final class Membership {
    /** How long the cluster may take to save the last acknowledgements when the worker leaves. */
    private static final Duration LEAVE_TIMEOUT = Duration.ofSeconds(10);

    /** When the log tells what a new worker without a shard waits for. */
    private static final Duration EXPLAIN_AFTER = Duration.ofSeconds(3);

    private static final Logger LOG = System.getLogger("thalweg");

    final Monitor monitor = new Monitor("worker");

    private final Cluster cluster;
    private final Route route;
    private final Join join;
    private final Duration connectTimeout;
    private final Supplier<Session> sessions;
    private final Runnable onEnd;
    private final Thread thread = new Thread(this::work, "thalweg-worker");

    /** Closed when the worker leaves, which also ends the pause between two calls. */
    private final CountDownLatch leaving = new CountDownLatch(1);

    private volatile Session session;
    private volatile WorkCall call;
    private volatile ThalwegException error;

    /**
     * @param connectTimeout when to give up if no node was reached
     * @param sessions makes the session of the next call
     * @param onEnd runs when the cluster has refused the worker for good
     */
    Membership(Cluster cluster, Join join, Duration connectTimeout, Supplier<Session> sessions, Runnable onEnd) {
        this.cluster = cluster;
        this.route = new Route(cluster);
        this.join = join;
        this.connectTimeout = connectTimeout;
        this.sessions = sessions;
        this.onEnd = onEnd;
        thread.setDaemon(true);
    }

    /** Joins the group. */
    void start() {
        thread.start();
        Thread explanation = new Thread(this::explainWaiting, "thalweg-waiting");
        explanation.setDaemon(true);
        explanation.start();
    }

    /** Why the cluster has refused the worker for good, if it has. */
    Optional<ThalwegException> error() {
        return Optional.ofNullable(error);
    }

    /** Leaves the group, and waits until the cluster has saved the acknowledgements. */
    void leave() {
        leaving.countDown();
        Optional.ofNullable(call).ifPresent(WorkCall::leave);
        // An interrupted thread waits too: otherwise its last records would come again.
        boolean wasInterrupted = Thread.interrupted();
        long began = System.nanoTime();
        while (thread.isAlive() && !hasPassed(LEAVE_TIMEOUT, began)) {
            try {
                thread.join(LEAVE_TIMEOUT.toMillis());
            } catch (InterruptedException interrupted) {
                wasInterrupted = true;
            }
        }
        if (thread.isAlive()) {
            Optional.ofNullable(call).ifPresent(WorkCall::cancel);
        }
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    private void work() {
        try {
            makeCalls();
        } catch (ThalwegException refused) {
            error = refused;
        } catch (InterruptedException ended) {
            error = Errors.local("UNAVAILABLE", "the worker's thread was interrupted, possibly by a build tool");
        } catch (RuntimeException | Error thrown) {
            error = Errors.local("INTERNAL", "the worker has failed: " + thrown);
            error.initCause(thrown);
        } finally {
            onEnd.run();
        }
    }

    private void explainWaiting() {
        try {
            if (leaving.await(EXPLAIN_AFTER.toMillis(), TimeUnit.MILLISECONDS) || session.hasShard()) {
                return;
            }
            GroupDescription group =
                    new Groups(cluster, EXPLAIN_AFTER).describe(join.getStreamName(), join.getGroup());
            Waiting.reason(group, join.getMember())
                    .ifPresent(
                            reason ->
                                    LOG.log(
                                            Level.INFO,
                                            "the worker `{0}` has no shard of stream `{1}` yet: {2}",
                                            join.getMember(),
                                            join.getStreamName(),
                                            reason));
        } catch (ThalwegException | InterruptedException ended) {
            // The worker itself tells if it cannot reach the cluster.
        }
    }

    /** Makes one call after the other, until the worker leaves or the cluster refuses it for good. */
    private void makeCalls() throws InterruptedException {
        List<Endpoint> nodes = cluster.shuffled();
        Backoff backoff = new Backoff();
        Stopwatch sinceStart = new Stopwatch();
        Optional<Long> refusedSince = Optional.empty();
        boolean hasReached = false;
        int unfit = 0;
        while (!isLeaving()) {
            long callBegan = System.nanoTime();
            session = sessions.get();
            WorkCall current = new WorkCall(route, nodes.get(0), session, monitor);
            call = current;
            if (isLeaving()) {
                current.leave();
            }
            Optional<ThalwegException> failure = route.failure(current.run(join), current.wasAccepted());
            if (isLeaving() || failure.isEmpty()) {
                continue;
            }
            ThalwegException ended = failure.get();
            monitor.failed(ended);
            hasReached |= current.wasAccepted();
            if (current.wasAccepted() && hasPassed(Backoff.MAX, callBegan)) {
                // The call has worked. Others have only been refused later.
                backoff.reset();
                refusedSince = Optional.empty();
            }
            unfit = ended.isOfTls ? unfit + 1 : 0;
            if (!hasReached && unfit == nodes.size()) {
                throw ended;
            }
            boolean mayPass = Errors.isTransient(ended) || ended.isOfTls;
            if (!mayPass) {
                refusedSince = refusedSince.or(() -> Optional.of(System.nanoTime()));
                if (!Errors.mayBeOutdated(ended) || hasPassed(Errors.MISSING_GRACE, refusedSince.get())) {
                    throw ended;
                }
            } else if (!hasReached && sinceStart.hasPassed(connectTimeout)) {
                throw Errors.unavailable(cluster, ended, connectTimeout, false);
            }
            // A refusal is either outdated, or thrown soon.
            Level level = mayPass ? Level.WARNING : Level.DEBUG;
            LOG.log(level, "the worker is reconnecting: {0}", ended.getMessage());
            Collections.rotate(nodes, -1);
            leaving.await(backoff.nextMillis(ended.retryAfterMillis), TimeUnit.MILLISECONDS);
        }
    }

    private boolean isLeaving() {
        return leaving.getCount() == 0;
    }

    private static boolean hasPassed(Duration duration, long since) {
        return System.nanoTime() - since >= duration.toNanos();
    }
}
