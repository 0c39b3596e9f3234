package thalweg;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** The result of a record. Notes whether the program asks for it, so that no failure goes unnoticed. */
final class Delivery extends CompletableFuture<Position> {
    /** Whether a call that returns before the result counts as asking for it. Set before the record is sent. */
    boolean isPollingReading;

    private volatile boolean isSeen;

    /** Whether the program has asked for the result, or waits for it. */
    boolean isSeen() {
        return isSeen || getNumberOfDependents() > 0;
    }

    /** All methods that add a stage call this. */
    @Override
    public <U> CompletableFuture<U> newIncompleteFuture() {
        isSeen = true;
        return new CompletableFuture<>();
    }

    @Override
    public Position get() throws InterruptedException, ExecutionException {
        isSeen = true;
        return super.get();
    }

    @Override
    public Position get(long timeout, TimeUnit unit) throws InterruptedException, ExecutionException, TimeoutException {
        boolean wasSeen = isSeen;
        isSeen = true;
        try {
            return super.get(timeout, unit);
        } catch (TimeoutException | InterruptedException unread) {
            isSeen = wasSeen || isPollingReading;
            throw unread;
        }
    }

    @Override
    public Position join() {
        isSeen = true;
        return super.join();
    }

    @Override
    public Position getNow(Position valueIfAbsent) {
        notePolling();
        return isDone() ? join() : valueIfAbsent;
    }

    @Override
    public boolean isCompletedExceptionally() {
        notePolling();
        if (!isDone()) {
            return false;
        }
        isSeen = true;
        return super.isCompletedExceptionally();
    }

    private void notePolling() {
        if (isPollingReading) {
            isSeen = true;
        }
    }
}
