package thalweg;

import java.time.Duration;
import java.util.Iterator;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;

/**
 * Reads a stream as a member of a consumer group. The cluster chooses its shards and keeps its positions.
 *
 * <pre>{@code
 * try (Worker worker = new Worker("orders", "billing")) {
 *     for (StreamRecord record : worker) {
 *         System.out.println(record.partitionKey() + " " + record.text());
 *     }
 * }
 * }</pre>
 *
 * <p>A record is acknowledged when the loop asks for the next one. If the loop ends by {@code break} or an exception,
 * its last record is delivered again, to this or another worker.
 *
 * <p>A worker joins its group with the first record that is asked for. An interrupted thread ends its loop, or its
 * {@code run}, as {@link #stop} does.
 *
 * <p>With {@link WorkerBuilder#queue}, any worker gets any record, in no order. A record whose handler throws an
 * exception comes again later while the worker goes on, and in the end becomes a dead letter.
 */
public final class Worker implements Iterable<StreamRecord>, AutoCloseable {
    private final WorkerBuilder settings;
    private final Deliveries deliveries;
    private volatile boolean hasLoop;

    /**
     * What handles records.
     *
     * @param <T> a record, or a list of records
     * @param <E> what it may throw
     */
    @FunctionalInterface
    public interface Handler<T, E extends Exception> {
        /**
         * Handles records.
         *
         * @param records what to handle
         * @throws E ends the worker, except that of a queue; the records are delivered again
         */
        void handle(T records) throws E;
    }

    /**
     * What begins to handle records, and goes on in other threads.
     *
     * @param <T> a record, or a list of records
     * @param <E> what it may throw
     */
    @FunctionalInterface
    public interface AsyncHandler<T, E extends Exception> {
        /**
         * Begins to handle records.
         *
         * @param records what to handle
         * @return completes when they are handled; an exception ends the worker, and the records are delivered again
         * @throws E as the exception of the result
         */
        Future<?> handle(T records) throws E;
    }

    /**
     * Makes a handler for {@link #run} or {@link #runBatches} of one that returns a future: it waits for the result. To
     * handle several records at the same time, set {@link WorkerBuilder#threads}.
     *
     * <pre>{@code
     * worker.run(Worker.awaiting(record -> client.sendAsync(record.text())));
     * }</pre>
     *
     * @param handler returns a future, such as a {@link java.util.concurrent.CompletableFuture}, to which other
     *     asynchronous types can be converted
     * @param <T> a record, or a list of records
     * @param <E> what the handler may throw
     * @return a handler that throws what the future does; in a {@link CompletionException} if it is checked
     */
    public static <T, E extends Exception> Handler<T, E> awaiting(AsyncHandler<T, E> handler) {
        return records -> {
            Future<?> result = Objects.requireNonNull(handler.handle(records), "the handler returned no future");
            try {
                result.get();
            } catch (ExecutionException failed) {
                if (failed.getCause() instanceof RuntimeException unchecked) {
                    throw unchecked;
                }
                throw new CompletionException(failed.getCause());
            } catch (InterruptedException interrupted) {
                Thread.currentThread().interrupt();
                throw new CompletionException("interrupted while a record was handled", interrupted);
            }
        };
    }

    /**
     * A worker with the default settings, for the cluster that the environment names.
     *
     * @param stream the name of the stream
     * @param group the name of its consumer group
     */
    public Worker(String stream, String group) {
        this(builder(stream, group));
    }

    Worker(WorkerBuilder settings) {
        this.settings = settings;
        this.deliveries = settings.deliveries();
    }

    /**
     * A worker with other settings.
     *
     * @param stream the name of the stream
     * @param group the name of its consumer group
     * @return a builder
     */
    public static WorkerBuilder builder(String stream, String group) {
        return new WorkerBuilder(stream, group);
    }

    /**
     * The records of all shards of this worker, until it stops.
     *
     * @return an iterator that waits for records
     */
    @Override
    public Iterator<StreamRecord> iterator() {
        hasLoop = true;
        return new Loop();
    }

    /**
     * Calls a handler for each record, until the worker stops. Then it leaves the group.
     *
     * <p>With several threads, records of different shards are handled at the same time, and those of one shard one
     * after the other: see {@link WorkerBuilder#concurrentKeys}. If the handler throws an exception, the worker stops,
     * and this method throws it when the other handlers have returned. The record is delivered again.
     *
     * <p>In a queue, each thread handles any record. An exception gives the record back, and the worker goes on.
     *
     * @param handler called by each of the threads; with one that returns a future, use {@link #awaiting}
     * @param <E> what the handler may throw
     * @throws E if the handler does
     * @throws IllegalArgumentException if the handler returns a future for which nothing would wait
     */
    public <E extends Exception> void run(Handler<StreamRecord, E> handler) throws E {
        check(handler);
        Handler<List<StreamRecord>, E> ofOne = records -> Tracing.handle(handler, records.get(0));
        new Handling<>(settings, deliveries, 1, ofOne).run();
    }

    /**
     * As {@link #run}, with several records at a time: those of one shard that have arrived meanwhile, in order. In a
     * queue, they are any that are visible, and an exception gives back all that have no outcome yet.
     *
     * @param maxRecords most records that the handler gets
     * @param handler called by each of the threads
     * @param <E> what the handler may throw
     * @throws E if the handler does
     */
    public <E extends Exception> void runBatches(int maxRecords, Handler<List<StreamRecord>, E> handler) throws E {
        runBatches(maxRecords, Duration.ZERO, handler);
    }

    /**
     * As {@link #runBatches(int, Handler)}, but a batch waits until its shard has {@code maxRecords}. The wait also
     * ends when the shard ends or is revoked, when the worker stops, and when {@code maxUnackedBytes} is exhausted.
     *
     * @param maxRecords most records that the handler gets
     * @param maxWait how long the first record of a batch waits; at most a day, and zero for a queue
     * @param handler called by each of the threads
     * @param <E> what the handler may throw
     * @throws E if the handler does
     */
    public <E extends Exception> void runBatches(
            int maxRecords, Duration maxWait, Handler<List<StreamRecord>, E> handler) throws E {
        if (maxWait.isNegative() || maxWait.compareTo(Duration.ofDays(1)) > 0) {
            throw new IllegalArgumentException("`maxWait` is " + maxWait + ", but must be from 0 to 24 hours");
        }
        if (maxRecords < 1) {
            throw new IllegalArgumentException("`maxRecords` must be at least 1");
        }
        check(handler);
        deliveries.setBatching(maxRecords, maxWait);
        new Handling<>(settings, deliveries, maxRecords, handler).run();
    }

    /**
     * Hands out no further records of some shards. The worker keeps them. May be called from any thread.
     *
     * @param shards their numbers; without any, all shards, or the queue
     */
    public void pause(int... shards) {
        deliveries.setPaused(shards, true);
    }

    /**
     * Undoes {@link #pause}. May be called from any thread.
     *
     * @param shards their numbers; without any, all shards, or the queue
     */
    public void resume(int... shards) {
        deliveries.setPaused(shards, false);
    }

    /**
     * The current state, for health checks and metrics. May be called from any thread.
     *
     * @return a snapshot
     */
    public Stats stats() {
        return deliveries.stats();
    }

    private void check(Handler<?, ?> handler) {
        Optional<String> dropped = settings.autoAck ? DroppedResult.find(handler) : Optional.empty();
        dropped.ifPresent(
                result -> {
                    throw new IllegalArgumentException(
                            "the handler does not wait for the result of "
                                    + result
                                    + ", so records would be acknowledged before they are processed: pass it as "
                                    + "`Worker.awaiting(record -> ...)`, or set `autoAck(false)` and call "
                                    + "`record.ack()`");
                });
    }

    /**
     * Ends the loop, or {@code run}, after the records that are being handled. May be called from any thread.
     *
     * <p>With {@link WorkerBuilder#concurrentKeys}, the earlier records of their shards are handled too, so that none
     * comes twice.
     */
    public void stop() {
        deliveries.stop();
    }

    /**
     * Leaves the group, so that other members get the shards at once. Acknowledgements are saved before.
     *
     * <p>Another thread may do this while {@code run} works: it waits for the handlers for up to 25 s, and then
     * {@code run} returns. So an application server that closes its beans ends a worker in order.
     */
    @Override
    public void close() {
        if (hasLoop) {
            deliveries.noteIfLoopIsLeft();
        }
        deliveries.close();
    }

    /** One pass of a {@code for} loop over the worker. */
    private final class Loop implements Iterator<StreamRecord> {
        /** What the loop has got. */
        private StreamRecord last;

        private StreamRecord next;

        @Override
        public boolean hasNext() {
            if (next != null) {
                return true;
            }
            if (last != null && settings.autoAck) {
                deliveries.acknowledge(List.of(last));
            }
            last = null;
            Forwarded.end();
            deliveries.start();
            List<StreamRecord> taken = deliveries.take(1);
            if (taken.isEmpty()) {
                close();
                return false;
            }
            deliveries.free(taken);
            next = taken.get(0);
            return true;
        }

        @Override
        public StreamRecord next() {
            if (!hasNext()) {
                throw new NoSuchElementException("the worker has stopped");
            }
            last = next;
            next = null;
            return last;
        }
    }
}
