package thalweg;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import thalweg.PendingRecord.Outcome;

/**
 * Completes the results of records in a thread of its own, so that what a program does with one holds up no others.
 */
final class Results {
    /** How long the thread stays without results. */
    private static final Duration IDLE_TIMEOUT = Duration.ofSeconds(10);

    /** How long the end of the process waits for what the program does with results. */
    private static final Duration EXIT_TIMEOUT = Duration.ofSeconds(3);

    private final ThreadPoolExecutor executor =
            new ThreadPoolExecutor(
                    1, 1, IDLE_TIMEOUT.toSeconds(), TimeUnit.SECONDS, new LinkedBlockingQueue<>(), this::thread);

    private volatile Thread thread;

    /** Groups of results that were given and are not complete. */
    private final AtomicInteger due = new AtomicInteger();

    private final Failures failures;

    Results(Failures failures) {
        this.failures = failures;
        executor.allowCoreThreadTimeOut(true);
    }

    void complete(List<Outcome> outcomes) {
        if (!outcomes.isEmpty()) {
            due.incrementAndGet();
            executor.execute(
                    () -> {
                        outcomes.forEach(this::complete);
                        due.decrementAndGet();
                    });
        }
    }

    /** Whether there are results of which the program does not know yet. */
    boolean areDue() {
        return due.get() > 0;
    }

    /** Waits until everything is complete that was given before. */
    void await() {
        try {
            CompletableFuture.runAsync(() -> {}, executor).join();
        } catch (RejectedExecutionException closed) {
            // Everything was complete when the producer was closed.
        }
    }

    /** As {@link #await}, with a limit: what the program does with a result may have ended the process. */
    void awaitAtExit() {
        if (isOwnThread()) {
            return;
        }
        try {
            CompletableFuture.runAsync(() -> {}, executor).get(EXIT_TIMEOUT.toSeconds(), TimeUnit.SECONDS);
        } catch (RejectedExecutionException | ExecutionException | TimeoutException ended) {
            // What is not complete by now never will be.
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** Whether this thread completes the results, so that it must not wait for one. */
    boolean isOwnThread() {
        return Thread.currentThread() == thread;
    }

    void close() {
        executor.shutdown();
    }

    private Thread thread(Runnable task) {
        thread = new Thread(task, "thalweg-results");
        thread.setDaemon(true);
        return thread;
    }

    private void complete(Outcome outcome) {
        Delivery result = outcome.record().result;
        if (outcome.failure() == null) {
            result.complete(outcome.position());
            outcome.record().settle(Optional.empty());
            return;
        }
        boolean isSeen = result.isSeen();
        if (!isSeen) {
            failures.add(outcome.record(), outcome.failure());
        }
        result.completeExceptionally(outcome.failure());
        outcome.record().settle(isSeen ? Optional.empty() : Optional.of(outcome.failure()));
    }
}
