package thalweg;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BooleanSupplier;

/** One {@code run} of a worker: its threads call the handler, until the worker stops or the handler fails. */
final class Handling<E extends Exception> {
    private static final Logger LOG = System.getLogger("thalweg");

    private final WorkerBuilder settings;
    private final Deliveries deliveries;
    private final TimedJobs timedJobs;
    private final int recordsMax;
    private final Worker.Handler<List<StreamRecord>, E> handler;

    /** The first exception. */
    private final AtomicReference<Throwable> failure = new AtomicReference<>();

    Handling(
            WorkerBuilder settings,
            Deliveries deliveries,
            int recordsMax,
            Worker.Handler<List<StreamRecord>, E> handler) {
        this.settings = settings;
        this.deliveries = deliveries;
        this.timedJobs = new TimedJobs(deliveries, settings.threads);
        this.recordsMax = recordsMax;
        this.handler = handler;
    }

    void run() throws E {
        deliveries.start();
        try {
            if (settings.threads == 1) {
                handleAll();
            } else {
                handleInThreads();
            }
        } finally {
            timedJobs.close();
            deliveries.close();
        }
        deliveries.failure().ifPresent(unstored -> failure.compareAndSet(null, unstored));
        if (failure.get() instanceof Error error) {
            throw error;
        }
        if (failure.get() != null) {
            throw Handling.<E>unchecked(failure.get());
        }
    }

    private void handleInThreads() {
        AtomicInteger number = new AtomicInteger();
        ExecutorService pool =
                Executors.newFixedThreadPool(
                        settings.threads, task -> new Thread(task, "thalweg-handler-" + number.incrementAndGet()));
        for (int i = 0; i < settings.threads; i++) {
            pool.execute(this::handleAll);
        }
        pool.shutdown();
        boolean wasInterrupted = false;
        while (true) {
            try {
                if (pool.awaitTermination(1, TimeUnit.DAYS)) {
                    break;
                }
            } catch (InterruptedException interrupted) {
                wasInterrupted = true;
                deliveries.stop();
            }
        }
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    private void handleAll() {
        try {
            List<StreamRecord> records;
            while (!(records = deliveries.take(recordsMax)).isEmpty()) {
                handleInTime(records);
            }
        } catch (Throwable thrown) {
            failure.compareAndSet(null, thrown);
            deliveries.noteDeath(thrown);
            deliveries.end();
        } finally {
            deliveries.rest();
        }
    }

    private void handleInTime(List<StreamRecord> records) throws Throwable {
        Optional<Duration> limit = deliveries.timeLimit();
        if (limit.isPresent()) {
            timedJobs.run(records, limit.get(), isOverdue -> handleTimed(records, limit.get(), isOverdue));
        } else {
            handle(records, () -> false);
        }
    }

    private void handleTimed(List<StreamRecord> records, Duration limit, BooleanSupplier isOverdue) throws E {
        long began = System.nanoTime();
        if (handle(records, isOverdue)) {
            long now = System.nanoTime();
            deliveries.batchLimit.succeeded(records.size(), Duration.ofNanos(now - began), limit, now);
        }
    }

    /** Returns whether the handler has succeeded. */
    private boolean handle(List<StreamRecord> records, BooleanSupplier isOverdue) throws E {
        boolean isHandled = false;
        boolean isRejected = false;
        try {
            handler.handle(records);
            // A handler that catches InterruptedException sets the flag again, and returns with its work undone.
            isHandled = !Thread.currentThread().isInterrupted();
            isRejected = isOverdue.getAsBoolean();
            if (!isHandled && !isRejected) {
                LOG.log(Level.WARNING, "an interrupt stopped the worker: {0} will be redelivered", records.get(0));
            }
        } catch (Throwable thrown) {
            isRejected = isOverdue.getAsBoolean() || deliveries.reject(records, thrown);
            if (!isRejected) {
                throw thrown;
            }
        } finally {
            if (!isHandled && !isRejected) {
                // Before the lane is free: its next records must not be handled before these.
                deliveries.end();
            } else if (isHandled && settings.autoAck) {
                deliveries.acknowledge(records);
            }
            deliveries.free(records);
        }
        return isHandled && !isRejected;
    }

    /** Lets the compiler take what the handler has thrown for what it has declared. */
    @SuppressWarnings("unchecked")
    private static <T extends Throwable> T unchecked(Throwable thrown) {
        return (T) thrown;
    }
}
