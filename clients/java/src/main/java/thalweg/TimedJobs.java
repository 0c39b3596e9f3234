package thalweg;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BooleanSupplier;

/**
 * Runs the jobs of a queue in threads that the worker can leave behind at the time limit.
 *
 * <p>Holds: a job is rejected before its handler is interrupted, so a handler cannot acknowledge it on its way out.
 */
final class TimedJobs {
    /** Most handlers that run on after their time limit, beyond the number that the worker runs at a time. */
    private static final int OVERDUE_MAX = 100;

    private static final Logger LOG = System.getLogger("thalweg");

    private final ExecutorService pool = Executors.newCachedThreadPool(TimedJobs::daemon);
    private final AtomicInteger overdue = new AtomicInteger();
    private final Deliveries deliveries;
    private final int overdueMax;

    TimedJobs(Deliveries deliveries, int threads) {
        this.deliveries = deliveries;
        this.overdueMax = threads + OVERDUE_MAX;
    }

    /** Handles records in the thread that calls it, and gives them their outcome. */
    @FunctionalInterface
    interface Work {
        /**
         * @param isOverdue whether the worker has left the handler behind
         */
        void run(BooleanSupplier isOverdue) throws Exception;
    }

    static String overdueReason(Duration limit) {
        return "the job has passed its time limit of " + Errors.seconds(limit);
    }

    /** Ends as the work does, or returns at the limit. An interrupt is passed on to the handler. */
    void run(List<StreamRecord> records, Duration limit, Work work) throws Throwable {
        Job job = new Job(work);
        long end = System.nanoTime() + limit.toNanos();
        Future<Void> ended = pool.submit(job);
        boolean wasInterrupted = false;
        try {
            while (true) {
                try {
                    ended.get(end - System.nanoTime(), TimeUnit.NANOSECONDS);
                    return;
                } catch (InterruptedException interrupted) {
                    wasInterrupted = true;
                    job.interrupt();
                }
            }
        } catch (ExecutionException failed) {
            throw failed.getCause();
        } catch (TimeoutException late) {
            deliveries.batchLimit.timedOut(records.size(), System.nanoTime());
            leaveBehind(job, records, overdueReason(limit));
        } finally {
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** Ends the idle threads. */
    void close() {
        pool.shutdown();
    }

    private void leaveBehind(Job job, List<StreamRecord> records, String reason) {
        LOG.log(Level.WARNING, "{0}: {1} was rejected, and its handler was interrupted", reason, records.get(0));
        records.forEach(record -> record.retry(reason));
        job.abandon();
        int count = overdue.get();
        if (count > overdueMax) {
            throw new IllegalStateException(
                    count + " handlers are still running after their time limit: add timeouts to their calls, and "
                            + "restart the worker");
        }
    }

    private static Thread daemon(Runnable task) {
        Thread thread = new Thread(task, "thalweg-job");
        thread.setDaemon(true);
        return thread;
    }

    /** One call of the handler. Its thread counts as the one that handles records, in place of the one that waits. */
    private final class Job implements Callable<Void> {
        private final Thread waiter = Thread.currentThread();
        private final Work work;
        private Optional<Thread> running = Optional.empty();
        private volatile boolean isOverdue;

        Job(Work work) {
            this.work = work;
        }

        @Override
        public Void call() throws Exception {
            if (begin()) {
                try {
                    work.run(() -> isOverdue);
                } finally {
                    end();
                }
            }
            return null;
        }

        synchronized void interrupt() {
            running.ifPresent(Thread::interrupt);
        }

        synchronized void abandon() {
            isOverdue = true;
            if (running.isPresent()) {
                overdue.incrementAndGet();
                deliveries.handOver(running.get(), waiter);
                interrupt();
            }
        }

        private synchronized boolean begin() {
            if (!isOverdue) {
                running = Optional.of(Thread.currentThread());
                deliveries.handOver(waiter, Thread.currentThread());
                Forwarded.begin();
            }
            return !isOverdue;
        }

        private synchronized void end() {
            running = Optional.empty();
            Forwarded.end();
            if (isOverdue) {
                overdue.decrementAndGet();
            } else {
                deliveries.handOver(Thread.currentThread(), waiter);
            }
        }
    }
}
