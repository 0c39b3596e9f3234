package thalweg;

import java.time.Duration;

/** Measures the rate at which requests are answered, so that no record spends its timeout in the buffer. */
final class Admission {
    /** Bytes per second until the first measurement. */
    private static final int FIRST_RATE = 32 << 10;

    /** The most that one answer multiplies the limits by. Traffic shapers let a short burst pass at full speed. */
    private static final int GROWTH_MAX = 8;

    /** The delay of fewer bytes says nothing about the rate. */
    private static final int SAMPLE_BYTES_MIN = 16 << 10;

    /** So many failed calls in a row are an outage, which the whole buffer is meant to bridge. */
    private static final int OUTAGE_CALLS = 3;

    private static final int PATIENCE_SECONDS_MAX = 20;

    private final double horizonSeconds;
    private final double patienceSeconds;

    /** The bytes of all answered requests. */
    long delivered;

    double rate = FIRST_RATE;
    private boolean isSlow;
    private long failedCalls;

    Admission(Duration timeout) {
        horizonSeconds = Math.max(timeout.toMillis() / 3000.0, 1);
        patienceSeconds = Math.min(horizonSeconds, PATIENCE_SECONDS_MAX);
    }

    /** How long a node may leave a request unanswered. The rest of a record's time is for other nodes. */
    long patienceNanos() {
        return (long) (patienceSeconds * 1e9);
    }

    /** Above this, a blocking send waits. */
    long bufferBytes() {
        return failedCalls >= OUTAGE_CALLS && !isSlow ? Long.MAX_VALUE : (long) (rate * horizonSeconds);
    }

    /** The size of a request that arrives well within the patience. */
    long requestBytes() {
        return (long) (rate * patienceSeconds / 2);
    }

    void answered(PutBatch batch, long now) {
        failedCalls = 0;
        delivered += batch.memory;
        long sample = delivered - batch.deliveredBefore;
        double seconds = (now - batch.sentAt) / 1e9;
        double quick = patienceSeconds / GROWTH_MAX;
        double measured = sample / Math.max(seconds, quick);
        if (measured > rate || (seconds > quick && sample >= SAMPLE_BYTES_MIN)) {
            rate = measured;
            isSlow = seconds > quick;
        }
    }

    /** Notes that the patience has run out, perhaps because the line has become slower. */
    void stalled(long unansweredBytes) {
        if (unansweredBytes > FIRST_RATE * patienceSeconds / 4) {
            rate = Math.min(rate, FIRST_RATE);
            isSlow = true;
        }
    }

    void failed() {
        failedCalls++;
    }
}
