package thalweg;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import org.junit.jupiter.api.Test;

/** Which part of a wait is due to the start of the JVM. */
class StartupTest {
    private long now;
    private long classes;
    private final Startup startup = new Startup(() -> now, () -> classes);

    private Duration loadingAfter(Duration time, int moreClasses) {
        now += time.toNanos();
        classes += moreClasses;
        return Duration.ofNanos(startup.loadingNanos());
    }

    @Test
    void aWaitForASilentNodeIsNotExcused() {
        assertEquals(Duration.ofMillis(50), loadingAfter(Duration.ofSeconds(10), 2));
        assertEquals("", startup.explanation(Duration.ofSeconds(10)));
    }

    @Test
    void aSlowStartIsExcusedAndNamed() {
        assertEquals(Duration.ofSeconds(12), loadingAfter(Duration.ofSeconds(12), 2500));
        assertTrue(startup.explanation(Duration.ofSeconds(10)).contains("12 s loading classes"));
        assertEquals("", startup.explanation(Duration.ofHours(1)));
    }

    @Test
    void aProgramThatKeepsLoadingClassesStillTimesOut() {
        assertEquals(Startup.WINDOW, loadingAfter(Startup.WINDOW, 100_000));
        assertEquals(Startup.WINDOW, loadingAfter(Duration.ofSeconds(10), 100_000));
        assertEquals("", startup.explanation(Duration.ofSeconds(10)));
    }
}
