package thalweg;

import java.time.Duration;

/** Measures a wait for a node, without the time that this JVM needs for its own {@link Startup}. */
final class Stopwatch {
    private final long loadingBefore = Startup.OF_PROCESS.loadingNanos();
    private final long began = System.nanoTime();

    Duration elapsed() {
        long loading = Startup.OF_PROCESS.loadingNanos() - loadingBefore;
        return Duration.ofNanos(Math.max(0, System.nanoTime() - began - loading));
    }

    /** Negative once the timeout has passed. */
    Duration left(Duration timeout) {
        return timeout.minus(elapsed());
    }

    boolean hasPassed(Duration timeout) {
        return elapsed().compareTo(timeout) >= 0;
    }
}
