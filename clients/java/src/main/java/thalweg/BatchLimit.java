package thalweg;

import java.time.Duration;

/** The number of records per batch: it shrinks after a timeout, and stays small until calls are quick again. */
final class BatchLimit {
    /** A handler often finishes a batch that has timed out, so each timeout causes duplicates. Halving needs more. */
    private static final int SHRINK_DIVISOR = 4;

    /** A call is quick if it takes at most a third of the time limit, so that twice as many records leave a margin. */
    private static final int QUICK_DIVISOR = 3;

    /** A limit that is unchanged for this long grows after a slow call too. Some handlers are always slow. */
    private static final Duration RETEST_AFTER = Duration.ofHours(1);

    private volatile int records = Integer.MAX_VALUE;
    private long changedAtNanos;

    /** How many records a handler gets that wants so many. */
    int of(int wanted) {
        return Math.min(wanted, records);
    }

    synchronized void timedOut(int count, long nowNanos) {
        if (count > 1) {
            set(Math.max(1, of(count / SHRINK_DIVISOR)), nowNanos);
        }
    }

    synchronized void succeeded(int count, Duration took, Duration timeLimit, long nowNanos) {
        boolean isRetestDue = nowNanos - changedAtNanos >= RETEST_AFTER.toNanos();
        if (took.compareTo(isRetestDue ? timeLimit : timeLimit.dividedBy(QUICK_DIVISOR)) <= 0) {
            set(Math.max(records, 2 * of(count)), nowNanos);
        }
    }

    private void set(int limit, long nowNanos) {
        if (limit != records) {
            records = limit;
            changedAtNanos = nowNanos;
        }
    }
}
