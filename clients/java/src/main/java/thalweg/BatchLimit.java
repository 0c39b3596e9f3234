package thalweg;

import java.time.Duration;

/** The number of records per batch: it shrinks after a timeout, and stays small until calls are quick again. */
final class BatchLimit {
    /** A handler often finishes a batch that has timed out, so each timeout causes duplicates. Halving needs more. */
    private static final int SHRINK_DIVISOR = 4;

    /** A call is quick if it takes at most a third of the time limit, so that twice as many records leave a margin. */
    private static final int QUICK_DIVISOR = 3;

    private volatile int records = Integer.MAX_VALUE;

    /** How many records a handler gets that wants so many. */
    int of(int wanted) {
        return Math.min(wanted, records);
    }

    synchronized void timedOut(int count) {
        if (count > 1) {
            records = Math.max(1, of(count / SHRINK_DIVISOR));
        }
    }

    synchronized void succeeded(int count, Duration took, Duration timeLimit) {
        if (took.compareTo(timeLimit.dividedBy(QUICK_DIVISOR)) <= 0) {
            records = Math.max(records, 2 * of(count));
        }
    }
}
