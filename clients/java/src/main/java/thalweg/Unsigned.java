package thalweg;

import java.time.Duration;

/** Settings as unsigned fields, in which the cluster would take a negative number for a very large one. */
final class Unsigned {
    private Unsigned() {}

    static int count(String name, int value) {
        refuseIf(value < 0, name);
        return value;
    }

    static long millis(String name, Duration value) {
        refuseIf(value.isNegative(), name);
        return value.toMillis();
    }

    private static void refuseIf(boolean isNegative, String name) {
        if (isNegative) {
            throw new IllegalArgumentException("`" + name + "` must not be negative");
        }
    }
}
