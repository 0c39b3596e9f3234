package thalweg;

import java.time.Duration;
import java.util.concurrent.ThreadLocalRandom;

/** The pauses between attempts: longer each time, and partly random, so that clients do not return together. */
final class Backoff {
    static final Duration MAX = Duration.ofSeconds(5);
    private static final Duration MIN = Duration.ofMillis(100);

    private Duration next = MIN;

    /** The next pause in milliseconds, or the longer delay that a node has asked for. */
    long nextMillis(long retryAfterMillis) {
        long most = next.toMillis();
        next = next.multipliedBy(2).compareTo(MAX) > 0 ? MAX : next.multipliedBy(2);
        return Math.max(ThreadLocalRandom.current().nextLong(most / 2, most + 1), retryAfterMillis);
    }

    void reset() {
        next = MIN;
    }
}
