package thalweg;

import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;

/** What the threads of the worker of a queue share. Guarded by the lock of the worker. */
final class QueueState {
    /** With a shorter visibility, a worker would do little else than extend it. */
    static final Duration VISIBILITY_MIN = Duration.ofSeconds(1);

    final Held held;

    /** That of the latest Receive. */
    Duration visibility = VISIBILITY_MIN;

    /** That of the latest Receive; zero for none. */
    volatile Duration queueTimeLimit = Duration.ZERO;

    /** When all receipts are extended next, in the nanoseconds of the system. */
    long extendAt;

    volatile boolean isStopping;
    volatile boolean hasLeft;
    Optional<ThalwegException> error = Optional.empty();

    private final Optional<Duration> ownTimeLimit;
    private final ReentrantLock lock;
    private final Condition changed;
    private final Runnable wakeHandlers;

    QueueState(Held held, Optional<Duration> ownTimeLimit, ReentrantLock lock, Runnable wakeHandlers) {
        this.held = held;
        this.ownTimeLimit = ownTimeLimit;
        this.lock = lock;
        this.changed = lock.newCondition();
        this.wakeHandlers = wakeHandlers;
    }

    /** How long a job may take. */
    Optional<Duration> timeLimit() {
        return Optional.of(ownTimeLimit.orElse(queueTimeLimit)).filter(limit -> !limit.isZero());
    }

    /** Lets two extensions fail before a record is visible. */
    Duration extensionPause() {
        return visibility.dividedBy(3);
    }

    <T> T locked(Supplier<T> step) {
        lock.lock();
        try {
            return step.get();
        } finally {
            lock.unlock();
        }
    }

    /** Makes a change, and lets the threads of the calls look again. */
    void change(Runnable step) {
        lock.lock();
        try {
            step.run();
            changed.signalAll();
        } finally {
            lock.unlock();
        }
    }

    void wakeHandlers() {
        wakeHandlers.run();
    }

    /** Ends the worker. */
    void fail(ThalwegException cause) {
        change(() -> error = error.or(() -> Optional.of(cause)));
        wakeHandlers();
    }

    /** Waits for the next change. The caller holds the lock. */
    void awaitChange() {
        changed.awaitUninterruptibly();
    }

    /** Waits until the condition holds, and at most for a time. So does an interrupted thread: records depend on it. */
    void await(BooleanSupplier holds, Duration limit) {
        long end = System.nanoTime() + limit.toNanos();
        boolean wasInterrupted = false;
        lock.lock();
        try {
            while (!holds.getAsBoolean() && end - System.nanoTime() > 0) {
                try {
                    changed.awaitNanos(end - System.nanoTime());
                } catch (InterruptedException interrupted) {
                    wasInterrupted = true;
                }
            }
        } finally {
            lock.unlock();
        }
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
    }
}
