package thalweg;

import java.lang.management.ManagementFactory;
import java.time.Duration;
import java.util.function.LongSupplier;

/**
 * Estimates the time that this JVM spends loading classes. The first call loads about 2,500 classes, which takes longer
 * than the default timeouts if the process has a small share of a core. No node is at fault for that time.
 *
 * <p>Holds: the estimate grows no faster than real time, and only during {@link #WINDOW}.
 */
final class Startup {
    /** Bounds the extension of a timeout in a program that never stops loading classes. */
    static final Duration WINDOW = Duration.ofMinutes(1);

    /** The most time that one class accounts for. With a tenth of a core, the average is 5 ms. */
    private static final Duration PER_CLASS_MAX = Duration.ofMillis(25);

    /** A JVM with enough CPU time stays far below this. */
    private static final Duration SLOW = Duration.ofSeconds(5);

    /** Begins with the first use of the library. */
    static final Startup OF_PROCESS = new Startup(System::nanoTime, classCounter());

    private final LongSupplier clock;
    private final LongSupplier classCounter;
    private final long began;
    private long sampledAt;
    private long classes;
    private volatile long loadingNanos;
    private volatile boolean isOver;

    Startup(LongSupplier clock, LongSupplier classCounter) {
        this.clock = clock;
        this.classCounter = classCounter;
        began = clock.getAsLong();
        sampledAt = began;
        classes = classCounter.getAsLong();
    }

    private static LongSupplier classCounter() {
        try {
            return ManagementFactory.getClassLoadingMXBean()::getTotalLoadedClassCount;
        } catch (LinkageError missing) {
            // A custom runtime image may lack the module java.management.
            return () -> 0;
        }
    }

    /** The estimate so far. It is accurate while {@link NodeWatch} queries it several times per second. */
    long loadingNanos() {
        if (!isOver) {
            sample();
        }
        return loadingNanos;
    }

    /** What to append to the message of a timeout that the start of this JVM may have caused. */
    String explanation(Duration timeout) {
        Duration loading = Duration.ofNanos(loadingNanos());
        if (isOver || loading.compareTo(SLOW) < 0 || loading.compareTo(timeout.dividedBy(2)) < 0) {
            return "";
        }
        return "; this JVM has spent %d s loading classes, so it may need more CPU time".formatted(loading.toSeconds());
    }

    private synchronized void sample() {
        long now = clock.getAsLong();
        if (now - began > WINDOW.toNanos()) {
            isOver = true;
            return;
        }
        long loaded = classCounter.getAsLong();
        loadingNanos += Math.min(now - sampledAt, (loaded - classes) * PER_CLASS_MAX.toNanos());
        sampledAt = now;
        classes = loaded;
    }
}
