package thalweg;

import java.util.ArrayDeque;
import java.util.HashSet;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.stream.Stream;

/**
 * The failed records that {@code flush} and {@code close} have yet to report.
 *
 * <p>Holds: if flushes are strict, a report to one thread hides a failure neither from a running flush nor from the
 * thread that sent the record.
 */
final class Failures {
    /** Bounds the memory of a program that never flushes. One unread failure is enough for a flush to throw. */
    private static final int KEPT_MAX = 1000;

    private final boolean isStrict;
    private Backlog unreported = new Backlog();
    private final Map<Thread, Backlog> unreportedToSender = new WeakHashMap<>();
    private final Set<Flush> flushes = new HashSet<>();

    /**
     * @param isStrict otherwise each failure is reported to one caller only
     */
    Failures(boolean isStrict) {
        this.isStrict = isStrict;
    }

    synchronized void add(PendingRecord record, ThalwegException error) {
        Failure failure = new Failure(record.result, error);
        unreported.add(failure);
        if (isStrict) {
            unreportedToSender.computeIfAbsent(record.thread, thread -> new Backlog()).add(failure);
            flushes.forEach(flush -> flush.covered.add(failure));
        }
    }

    /** Call this before waiting for the records. */
    synchronized Flush beginFlush() {
        Flush flush = new Flush();
        unreported.kept.forEach(flush.covered::add);
        flushes.add(flush);
        return flush;
    }

    synchronized boolean hasUnseen() {
        return unreported.unseen().findAny().isPresent();
    }

    /** What to print at the end of the process about failures of which the program does not know. */
    synchronized Optional<String> lastWords() {
        long number = unreported.unseen().count() + unreported.dropped;
        Optional<ThalwegException> first = unreported.unseen().findFirst();
        unreported = new Backlog();
        return first.map(error -> "failed records: %d. The first one: %s".formatted(number, error.getMessage()));
    }

    /** One running call of {@code flush} or {@code close}. */
    final class Flush implements AutoCloseable {
        private final Backlog covered = new Backlog();

        /** Throws the first failure that the program has not read, and prefers those of this thread. */
        void report() {
            synchronized (Failures.this) {
                Backlog due = isStrict ? covered : unreported;
                unreported = new Backlog();
                Optional.ofNullable(unreportedToSender.remove(Thread.currentThread()))
                        .flatMap(own -> own.unseen().findFirst())
                        .or(() -> due.unseen().findFirst())
                        .ifPresent(Errors::throwHere);
            }
        }

        @Override
        public void close() {
            synchronized (Failures.this) {
                flushes.remove(this);
            }
        }
    }

    /** Omits the record, which would keep its data and its thread in memory. */
    private record Failure(Delivery result, ThalwegException error) {}

    /** The oldest failures that the program has not read, and the newest one. */
    private static final class Backlog {
        private final ArrayDeque<Failure> kept = new ArrayDeque<>();
        private long dropped;

        void add(Failure failure) {
            while (!kept.isEmpty() && kept.getFirst().result().isSeen()) {
                kept.removeFirst();
            }
            if (kept.size() == KEPT_MAX) {
                kept.removeLast();
                dropped++;
            }
            kept.add(failure);
        }

        Stream<ThalwegException> unseen() {
            return kept.stream().filter(failure -> !failure.result().isSeen()).map(Failure::error);
        }
    }
}
