package thalweg;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.BiFunction;

/** Hands the records of a worker's shards, or of its queue, to its threads, until the worker stops. */
final class Deliveries {
    /** How long {@code close} and {@code System.exit} wait for handlers, which may be waiting for their caller. */
    private static final Duration HANDLERS_TIMEOUT = Duration.ofSeconds(25);

    private static final Duration HANDLERS_CHECK = Duration.ofMillis(50);

    /** After this time, the log tells why a worker that stops has not left. */
    private static final Duration EXPLAIN_AFTER = Duration.ofSeconds(3);

    private static final Logger LOG = System.getLogger("thalweg");

    private final ReentrantLock lock = new ReentrantLock();

    /** Signalled when there may be a record or a free lane, and when the work ends. */
    private final Condition changed = lock.newCondition();

    final BatchLimit batchLimit = new BatchLimit();

    private final Source source;
    private final Optional<Thread> shutdownHook;

    /** The threads that handle records or wait for some. A stop may leave them a last batch, and events. */
    private final Set<Thread> handling = new HashSet<>();

    /** Groups of records that are handled, but for what their handler has sent. */
    private int unstored;

    /** Why something that a handler has sent was not stored. */
    private Optional<ThalwegException> failure = Optional.empty();

    private boolean isStarted;
    private boolean isStopping;

    /** Whether no records are handed out any more. */
    private boolean hasEnded;

    /**
     * @param sources makes the source, of the lock and of what wakes the handlers
     */
    Deliveries(BiFunction<ReentrantLock, Runnable, Source> sources, boolean stopsOnShutdown) {
        source = sources.apply(lock, this::wake);
        shutdownHook =
                stopsOnShutdown ? Optional.of(new Thread(this::shutDown, "thalweg-shutdown")) : Optional.empty();
    }

    /** Joins the group, unless that is done or the worker has stopped. */
    void start() {
        lock.lock();
        try {
            if (!isStarted && !isStopping) {
                isStarted = true;
                shutdownHook.ifPresent(Runtime.getRuntime()::addShutdownHook);
                source.start();
            }
        } finally {
            lock.unlock();
        }
    }

    /**
     * Waits for the next records of a lane. No other thread gets records of the lane until {@link #free}. Empty if the
     * worker stops or this thread is interrupted.
     */
    List<StreamRecord> take(int max) {
        int wanted = batchRecords(max);
        lock.lock();
        try {
            source.want(wanted);
            handling.add(Thread.currentThread());
            while (!hasEnded && (!isStopping || source.hasWaiting())) {
                source.error().ifPresent(Errors::throwHere);
                if (source.notifyListener()) {
                    continue;
                }
                List<StreamRecord> records = source.take(batchRecords(max));
                if (!records.isEmpty()) {
                    Forwarded.begin();
                    return records;
                }
                changed.await();
            }
            failure.ifPresent(Errors::throwHere);
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            stop();
        } catch (RuntimeException | Error thrown) {
            handling.remove(Thread.currentThread());
            noteDeath(thrown);
            throw thrown;
        } finally {
            source.want(-wanted);
            lock.unlock();
        }
        return List.of();
    }

    void setBatching(int records, Duration wait) {
        lock.lock();
        try {
            source.setBatching(records, wait);
        } finally {
            lock.unlock();
        }
    }

    void setPaused(int[] shards, boolean isPaused) {
        lock.lock();
        try {
            source.setPaused(shards, isPaused);
        } finally {
            lock.unlock();
        }
    }

    Stats stats() {
        lock.lock();
        try {
            return source.monitor().stats(source.bufferedBytes());
        } finally {
            lock.unlock();
        }
    }

    private boolean isHandling() {
        lock.lock();
        try {
            return handling.contains(Thread.currentThread());
        } finally {
            lock.unlock();
        }
    }

    private int batchRecords(int max) {
        return timeLimit().isPresent() ? batchLimit.of(max) : max;
    }

    /** Lets the next records of the lane be handled. */
    void free(List<StreamRecord> records) {
        lock.lock();
        try {
            source.free(records.get(0));
            changed.signalAll();
        } finally {
            lock.unlock();
        }
    }

    /** Acknowledges records of this thread when the cluster has stored what it has sent since it got them. */
    void acknowledge(List<StreamRecord> records) {
        lock.lock();
        try {
            unstored++;
        } finally {
            lock.unlock();
        }
        // A thread that reads from two workers in turn has ended it already.
        Forwarded.end()
                .ifPresentOrElse(
                        sent -> sent.whenStored(unseen -> onStored(records, unseen)),
                        () -> onStored(records, Optional.empty()));
    }

    private void onStored(List<StreamRecord> records, Optional<ThalwegException> unseen) {
        lock.lock();
        try {
            if (unseen.isEmpty()) {
                records.forEach(StreamRecord::ack);
            } else if (!source.reject(records, unseen.get())) {
                failure = failure.or(() -> unseen);
                noteDeath(unseen.get());
                end();
            }
            unstored--;
            changed.signalAll();
        } finally {
            lock.unlock();
        }
    }

    /** Gives back the records of a handler that has failed. Returns false if the worker has to stop instead. */
    boolean reject(List<StreamRecord> records, Throwable cause) {
        source.monitor().count(0, records.size());
        boolean isInterrupted = cause instanceof InterruptedException || Thread.currentThread().isInterrupted();
        // After such an error, as when the memory is used up, the next jobs would fail without their fault.
        boolean isFatal = cause instanceof VirtualMachineError && !(cause instanceof StackOverflowError);
        return !isInterrupted && source.reject(records, cause) && !isFatal;
    }

    /** Shows the error that stops the worker in its statistics, unless it is a request to stop. */
    void noteDeath(Throwable cause) {
        if (!(cause instanceof InterruptedException) && !Thread.currentThread().isInterrupted()) {
            source.monitor().died(cause);
        }
    }

    /** Notes a close in the middle of a loop. An iterator does not learn whether an exception has ended the loop. */
    void noteIfLoopIsLeft() {
        lock.lock();
        try {
            if (!isStopping && handling.contains(Thread.currentThread())) {
                source.monitor().died("the program has left its loop");
            }
        } finally {
            lock.unlock();
        }
    }

    /** How long a handler may take. */
    Optional<Duration> timeLimit() {
        return source.timeLimit();
    }

    /** Notes that another thread has the records of a thread. */
    void handOver(Thread from, Thread to) {
        lock.lock();
        try {
            handling.remove(from);
            handling.add(to);
        } finally {
            lock.unlock();
        }
    }

    /** Why something that a handler has sent was not stored, so that its records come again. */
    Optional<ThalwegException> failure() {
        lock.lock();
        try {
            return failure;
        } finally {
            lock.unlock();
        }
    }

    /** Notes that this thread handles nothing. */
    void rest() {
        Forwarded.end();
        lock.lock();
        try {
            handling.remove(Thread.currentThread());
            changed.signalAll();
        } finally {
            lock.unlock();
        }
    }

    /** Hands out only records that come before one of their shard that a handler has got. */
    void stop() {
        lock.lock();
        try {
            isStopping = true;
            source.stop();
            changed.signalAll();
        } finally {
            lock.unlock();
        }
    }

    /** Hands out no more records. */
    void end() {
        lock.lock();
        try {
            hasEnded = true;
            stop();
        } finally {
            lock.unlock();
        }
    }

    /** Leaves the group, when the handlers of other threads have returned. */
    void close() {
        if (isHandling()) {
            // Other threads would wait for what follows the records of this one.
            end();
        }
        rest();
        stop();
        awaitHandlers(Optional.of(HANDLERS_TIMEOUT));
        end();
        if (hasStarted()) {
            source.leave();
            try {
                shutdownHook.ifPresent(Runtime.getRuntime()::removeShutdownHook);
            } catch (IllegalStateException isShuttingDown) {
                // The hook is running, and finds the work done.
            }
        }
    }

    private boolean hasStarted() {
        lock.lock();
        try {
            return isStarted;
        } finally {
            lock.unlock();
        }
    }

    private void wake() {
        lock.lock();
        try {
            changed.signalAll();
        } finally {
            lock.unlock();
        }
    }

    /** Runs when the process is asked to end. */
    private void shutDown() {
        stop();
        boolean isExit = Thread.getAllStackTraces().keySet().stream().anyMatch(Deliveries::isExiting);
        awaitHandlers(isExit ? Optional.of(HANDLERS_TIMEOUT) : Optional.empty());
        source.leave();
    }

    /** Lets the handlers finish, and what they have sent, so that their records do not come again. */
    private void awaitHandlers(Optional<Duration> limit) {
        lock.lock();
        try {
            long began = System.nanoTime();
            boolean isExplained = false;
            while (unstored > 0 || !handling.stream().allMatch(Deliveries::cannotFinish)) {
                Duration waited = Duration.ofNanos(System.nanoTime() - began);
                if (limit.isPresent() && waited.compareTo(limit.get()) >= 0) {
                    warn("the worker timed out after waiting " + Errors.seconds(limit.get()) + " for handlers, so "
                            + "their records will be redelivered");
                    return;
                }
                if (!isExplained && waited.compareTo(EXPLAIN_AFTER) >= 0) {
                    isExplained = true;
                    warn("the worker will stop when its handlers have returned");
                }
                if (handling.stream().anyMatch(Deliveries::cannotFinish)) {
                    // Others would wait for the next records of its lane.
                    end();
                }
                changed.await(HANDLERS_CHECK.toMillis(), TimeUnit.MILLISECONDS);
            }
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        } finally {
            lock.unlock();
        }
    }

    private void warn(String message) {
        if (shutdownHook.filter(Thread::isAlive).isPresent()) {
            // Logging has a shutdown hook too, and may be closed.
            System.err.println("thalweg: " + message);
        } else {
            LOG.log(Level.WARNING, message);
        }
    }

    /** Whether the thread has ended, or has called {@code System.exit} itself, which does not return. */
    private static boolean cannotFinish(Thread thread) {
        return !thread.isAlive() || isExiting(thread);
    }

    private static boolean isExiting(Thread thread) {
        return Arrays.stream(thread.getStackTrace())
                .anyMatch(one -> one.getClassName().equals("java.lang.Runtime") && one.getMethodName().equals("exit"));
    }
}
