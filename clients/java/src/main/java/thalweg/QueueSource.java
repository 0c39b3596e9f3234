package thalweg;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import thalweg.proto.v1.CreateQueueRequest;
import thalweg.proto.v1.CreateQueueResponse;
import thalweg.proto.v1.QueueServiceGrpc;
import thalweg.proto.v1.QueueSettings;
import thalweg.proto.v1.ReceiveRequest;
import thalweg.proto.v1.ReceiveResponse;
import thalweg.proto.v1.RejectRequest;

/**
 * The records that a worker receives from a queue. Each kind of call has a thread, so that neither a handler nor a slow
 * call delays the others.
 *
 * <pre>
 * Receive     -&gt;  Held  -&gt; take   -&gt;  handlers
 * Extend      &lt;-        &lt;- finish &lt;-
 * Ack, Reject &lt;-
 * </pre>
 *
 * <p>Holds: a Receive asks only for the records that idle handlers wait for.
 */
final class QueueSource implements Source {
    private static final Duration WAIT = Duration.ofSeconds(9);

    /** A worker that stops lets a Receive become so old. Without an answer by then, it waits, and holds no records. */
    private static final Duration RECEIVE_GRACE = Duration.ofSeconds(1);

    /** How long the cluster may take to save the last outcomes when the worker leaves. */
    private static final Duration LEAVE_TIMEOUT = Duration.ofSeconds(10);

    private static final Duration FULL_WARNING_PAUSE = Duration.ofMinutes(1);
    private static final Logger LOG = System.getLogger("thalweg");

    private final Cluster cluster;
    private final CreateQueueRequest creation;
    private final ReceiveRequest.Builder receive;
    private final Duration connectTimeout;
    private final QueueState state;
    private final Line receiving;
    private final Line settling;
    private final Line extending;

    /** How many records the idle handlers take. */
    private long wanted;

    /** When the present Receive began, in the nanoseconds of the system. */
    private Optional<Long> receivingSince = Optional.empty();

    private Stopwatch sinceStart;

    /** When the log may say again that the queue is full. */

    private long warnAt;
    private boolean isPaused;

    QueueSource(Cluster cluster, CreateQueueRequest creation, boolean areWhole, Duration timeout, QueueState state) {
        this.cluster = cluster;
        this.creation = creation;
        this.connectTimeout = timeout;
        this.state = state;
        receive = ReceiveRequest.newBuilder().setQueue(creation.getQueue()).setWaitMs(WAIT.toMillis());
        receive.setAcceptsLargeHeaders(true);
        receive.setWholeRecords(areWhole);
        if (creation.getSettings().hasVisibilityMs()) {
            receive.setVisibilityMs(creation.getSettings().getVisibilityMs());
        }
        receiving = new Line(cluster);
        settling = new Line(cluster);
        extending = new Line(cluster);
    }

    @Override
    public void start() {
        sinceStart = new Stopwatch();
        warnAt = System.nanoTime();
        startThread("thalweg-receives", this::receiveAll);
        startThread("thalweg-settles", new ReceiptCalls(creation.getQueue(), state, settling)::settleAll);
        startThread("thalweg-extends", new ReceiptCalls(creation.getQueue(), state, extending)::extendAll);
    }

    @Override
    public Optional<ThalwegException> error() {
        return state.error;
    }

    @Override
    public Monitor monitor() {
        return receiving.monitor;
    }

    @Override
    public long bufferedBytes() {
        return state.held.bytes;
    }

    @Override
    public void setBatching(int records, Duration wait) {
        WorkerBuilder.refuseForQueue("maxWait", !wait.isZero());
    }

    @Override
    public void setPaused(int[] shards, boolean paused) {
        WorkerBuilder.refuseForQueue("shards", shards.length > 0);
        state.change(() -> isPaused = paused);
        if (paused) {
            state.held.giveBackWaiting();
        }
    }

    @Override
    public void want(int more) {
        state.change(() -> wanted += more);
    }

    @Override
    public List<StreamRecord> take(int max) {
        return state.held.take(max, System.nanoTime());
    }

    @Override
    public Optional<Duration> timeLimit() {
        return state.timeLimit();
    }

    @Override
    public boolean hasWaiting() {
        return state.held.hasWaiting();
    }

    @Override
    public boolean reject(List<StreamRecord> records, Throwable cause) {
        StreamRecord first = records.get(0);
        String others = records.size() > 1 ? " and %d more".formatted(records.size() - 1) : "";
        String message = "the handler failed for %s (receive %d)%s".formatted(first, first.receiveCount(), others);
        LOG.log(Level.WARNING, message, cause);
        records.forEach(record -> record.retry(cause.toString()));
        return true;
    }

    @Override
    public void stop() {
        state.isStopping = true;
        state.change(state.held::giveBackWaiting);
    }

    @Override
    public void leave() {
        state.change(this::giveBackAll);
        state.locked(() -> receivingSince)
                .map(since -> RECEIVE_GRACE.minusNanos(System.nanoTime() - since))
                .ifPresent(grace -> state.await(() -> receivingSince.isEmpty(), grace));
        receiving.close();
        state.await(() -> state.hasLeft || state.held.size() == 0, LEAVE_TIMEOUT);
        state.change(
                () -> {
                    if (!state.hasLeft && state.held.size() > 0) {
                        String message =
                                "the cluster has not saved the outcomes of {0} records, so they may be redelivered";
                        LOG.log(Level.WARNING, message, state.held.size());
                    }
                    state.hasLeft = true;
                });
        settling.close();
        extending.close();
    }

    private void giveBackAll() {
        int begun = state.held.giveBackAll(System.nanoTime());
        if (begun > 0) {
            LOG.log(Level.WARNING, "the worker is stopping with {0} unfinished jobs, which will be redelivered", begun);
        }
    }

    private void startThread(String name, Runnable work) {
        Thread thread = new Thread(() -> run(work), name);
        thread.setDaemon(true);
        thread.start();
    }

    private void run(Runnable work) {
        try {
            work.run();
        } catch (ThalwegException refused) {
            state.fail(refused);
        } catch (RuntimeException | Error thrown) {
            ThalwegException error = Errors.local("INTERNAL", "the worker has failed: " + thrown);
            error.initCause(thrown);
            state.fail(error);
        }
    }

    private void receiveAll() {
        Optional<ThalwegException> denial = create();
        for (int limit; (limit = state.locked(this::awaitRoom)) > 0; ) {
            try {
                Duration patience = WAIT.plus(NodeCalls.DEFAULT_TIMEOUT);
                arrive(receiving.call(QueueServiceGrpc.getReceiveMethod(), receive.setLimit(limit).build(), patience));
                receiving.worked();
            } catch (QueueNotFoundException missing) {
                arrive(ReceiveResponse.getDefaultInstance());
                String why =
                        denial.map(one -> "; the worker is not allowed to create it: " + one.getMessage()).orElse("");
                pauseReceiving(Errors.create(missing.reason(), missing.getMessage() + why, false, missing.requestId()));
            } catch (ThalwegException error) {
                arrive(ReceiveResponse.getDefaultInstance());
                pauseReceiving(error);
            }
        }
    }

    /** Creates the queue if it is missing. Returns the error if the access key does not allow that. */
    private Optional<ThalwegException> create() {
        // A node that hangs leaves time for the next one.
        Duration patience = Collections.max(List.of(connectTimeout.dividedBy(2), ReceiptCalls.PATIENCE_MIN));
        QueueSettings chosen = creation.getSettings();
        while (!state.isStopping) {
            try {
                CreateQueueResponse created =
                        receiving.call(QueueServiceGrpc.getCreateQueueMethod(), creation, patience);
                if (!created.getExisted()) {
                    String message =
                            "created the queue `{0}`, which starts at the oldest record; if it replaces a deleted "
                                    + "queue, finished jobs will run again";
                    LOG.log(Level.WARNING, message, creation.getQueue());
                }
                int actual = created.getQueue().getSettings().getMaxReceives();
                receiving.worked();
                if (chosen.hasMaxReceives() && chosen.getMaxReceives() != actual) {
                    String message =
                            "queue `{0}` already exists with a maximum of {1} receives: `maxReceives` applies only "
                                    + "to a new queue";
                    LOG.log(Level.WARNING, message, creation.getQueue(), actual);
                }
                break;
            } catch (PermissionDeniedException denial) {
                receiving.hasReached = true;
                return Optional.of(denial);
            } catch (ThalwegException error) {
                pauseReceiving(error);
            }
        }
        return Optional.empty();
    }

    /** Waits before the next node is called. Throws the error if no node will accept the call. */
    private void pauseReceiving(ThalwegException error) {
        if (state.isStopping) {
            return;
        }
        if (Thread.currentThread().isInterrupted()) {
            throw Errors.local("UNAVAILABLE", "the worker's thread was interrupted, possibly by a build tool");
        }
        receiving.monitor.failed(error);
        if (receiving.isFinal(error)) {
            throw error;
        }
        boolean mayPass = Errors.isTransient(error) || error.isOfTls;
        if (mayPass && !receiving.hasReached && sinceStart.hasPassed(connectTimeout)) {
            throw Errors.unavailable(cluster, error, connectTimeout, false);
        }
        // A refusal is either outdated, or thrown soon.
        LOG.log(mayPass ? Level.WARNING : Level.DEBUG, "the worker is reconnecting: {0}", error.getMessage());
        state.await(() -> state.isStopping, receiving.nextPause());
    }

    /** The limit of a Receive that begins now; 0 when the worker stops. */
    private int awaitRoom() {
        while (!state.isStopping) {
            int limit = state.held.room(isPaused ? 0 : wanted);
            if (limit > 0) {
                receivingSince = Optional.of(System.nanoTime());
                return limit;
            }
            state.awaitChange();
        }
        return 0;
    }

    private void arrive(ReceiveResponse response) {
        long now = System.nanoTime();
        if (response.getFull() && now - warnAt >= 0) {
            warnAt = now + FULL_WARNING_PAUSE.toNanos();
            String causes = "too many records are in flight, waiting for a retry, or dead-lettered";
            LOG.log(Level.WARNING,
                    "queue `{0}` is full and is not delivering new records: {1}", creation.getQueue(), causes);
        }
        state.change(() -> hold(response, now));
        state.wakeHandlers();
    }

    private void hold(ReceiveResponse response, long now) {
        receivingSince = Optional.empty();
        if (response.getRecordsCount() == 0) {
            return;
        }
        if (response.getRecords(0).getAlone()) {
            String message =
                    "a job of queue `{0}` is running in isolation, because earlier workers did not report its outcome";
            LOG.log(Level.WARNING, message, creation.getQueue());
        }
        state.queueTimeLimit = Duration.ofMillis(response.getTimeLimitMs());
        long millis = Math.max(response.getVisibilityMs(), QueueState.VISIBILITY_MIN.toMillis());
        state.visibility = Duration.ofMillis(millis);
        long due = now + state.extensionPause().toNanos();
        if (state.held.size() == 0 || due - state.extendAt < 0) {
            state.extendAt = due;
        }
        response.getRecordsList().forEach(received -> state.held.arrive(received, this::finish));
        if (state.isStopping || isPaused) {
            state.held.giveBackWaiting();
        }
    }

    private void finish(StreamRecord record, Optional<RejectRequest> rejection) {
        state.change(() -> state.held.finish(record, rejection));
    }
}
