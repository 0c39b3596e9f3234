package thalweg;

import java.time.Duration;
import java.util.ArrayDeque;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Function;
import thalweg.proto.v1.PutResponse;

/** The outbox of a producer, between the threads of the program, the one that sends, and those of the connections. */
final class Buffer implements PutCall.Events {
    /** How long a producer without records keeps its thread and its connection. */
    private static final Duration IDLE_TIMEOUT = Duration.ofSeconds(10);

    /** How often the end of the process tells for what it waits. A container may be killed meanwhile. */
    private static final Duration EXIT_NOTICE = Duration.ofSeconds(3);

    final Monitor monitor;

    private final String stream;
    private final long memoryMax;
    private final Outbox outbox;
    private final Failures failures;
    private final Results results;

    private final ReentrantLock lock = new ReentrantLock();

    /** Signalled when there may be something to send. */
    private final Condition changed = lock.newCondition();

    /** Signalled when records have got a result, and so made room. */
    private final Condition settled = lock.newCondition();

    /** Records that wait for room, in the order in which they came. */
    private final ArrayDeque<PendingRecord> outside = new ArrayDeque<>();

    /** Why the last call has broken, if none has worked since. */
    private Optional<ThalwegException> cause = Optional.empty();

    private boolean isClosing;
    private final ExitGuard guard;

    /** Sends the records. Runs only while there are some, and ends after {@link #IDLE_TIMEOUT}. */
    private final Runnable sender;

    private boolean isSending;

    /** Whether the sender should end as soon as there are no records. */
    private boolean isInterrupted;

    /** When the last record came, in the time of {@link System#nanoTime}. */
    private long lastAdded;

    /** Whether a node has answered a request. */
    private boolean hasReached;

    /**
     * @param memoryMax most bytes of records that have no result
     * @param timeout how long each record may take
     * @param strictFlush as {@link ProducerBuilder#strictFlush}
     * @param sender makes what sends the records of this buffer
     */
    Buffer(String stream, long memoryMax, Duration timeout, boolean strictFlush, Function<Buffer, Runnable> sender) {
        this.failures = new Failures(strictFlush);
        this.results = new Results(failures);
        this.stream = stream;
        this.memoryMax = memoryMax;
        this.outbox = new Outbox(timeout);
        this.monitor = outbox.monitor;
        this.sender = sender.apply(this);
        this.guard =
                new ExitGuard(lock, () -> !outbox.isEmpty() || results.areDue(), failures::hasUnseen, this::finish);
    }

    /**
     * Accepts a record.
     *
     * @param waits whether to wait for room; otherwise the record fails if there is none
     */
    void send(PendingRecord record, boolean waits) {
        if (!accept(record, waits)) {
            results.awaitAtExit();
            failures.lastWords().ifPresent(this::tell);
        }
    }

    /** Returns false if the process ends. Then the record has a result already, since nothing else waits for it. */
    private boolean accept(PendingRecord record, boolean waits) {
        boolean isGuarded = true;
        lock.lock();
        try {
            Optional<ThalwegException> refusal = awaitRoom(record, waits);
            if (refusal.isPresent()) {
                reject(record, refusal.get());
            } else {
                checkOpen();
                startSender();
                record.accept();
                if (outbox.add(record)) {
                    changed.signal();
                }
                lastAdded = System.nanoTime();
                isGuarded = guard.hold();
                if (!isGuarded) {
                    awaitSettled(record.order, Long.MAX_VALUE);
                }
            }
        } finally {
            lock.unlock();
        }
        return isGuarded;
    }

    /** Lets a record fail that is not sent. */
    void reject(PendingRecord record, ThalwegException failure) {
        lock.lock();
        try {
            checkOpen();
            record.accept();
            complete(List.of(record.failed(failure)));
            guard.hold();
        } finally {
            lock.unlock();
        }
    }

    /**
     * Waits until all records that were accepted before have a result.
     *
     * @throws ThalwegException if one has failed without the knowledge of the program
     */
    void flush() throws InterruptedException {
        try (Failures.Flush flush = failures.beginFlush()) {
            awaitResults();
            flush.report();
        }
    }

    private void awaitResults() throws InterruptedException {
        if (results.isOwnThread()) {
            throw new IllegalStateException("a callback on a record's result must not wait for other records");
        }
        lock.lockInterruptibly();
        try {
            long last = outbox.newest();
            while (outbox.oldest() <= last) {
                settled.await();
            }
        } finally {
            lock.unlock();
        }
        results.await();
    }

    Stats stats() {
        lock.lock();
        try {
            return monitor.stats(outbox.memory());
        } finally {
            lock.unlock();
        }
    }

    /** Accepts no more records, and then flushes. The records fail after the timeout, or if interrupted. */
    void close(Optional<Duration> timeout) {
        try (Failures.Flush flush = failures.beginFlush()) {
            drain(timeout);
            flush.report();
        } finally {
            results.close();
            guard.release();
        }
    }

    private void drain(Optional<Duration> timeout) {
        lock.lock();
        try {
            isClosing = true;
            changed.signal();
            settled.signalAll();
            if (timeout.isPresent()) {
                awaitSettled(outbox.newest(), TimeUnit.NANOSECONDS.convert(timeout.get()));
                String why = monitor.cause();
                fail(Errors.local("TIMEOUT", "the producer was closed before the record was confirmed" + why));
            }
        } finally {
            lock.unlock();
        }
        try {
            awaitResults();
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            fail(Errors.local("UNAVAILABLE", "the producer was closed before the cluster had answered"));
            results.await();
        }
    }

    /** Waits for records. Returns false if the sender should end, because there are none for long. */
    boolean awaitRecords() {
        lock.lock();
        try {
            while (outbox.isEmpty() && !isIdle()) {
                awaitChange(IDLE_TIMEOUT.toNanos());
            }
            isSending = !outbox.isEmpty();
            isInterrupted &= isSending;
            return isSending;
        } finally {
            lock.unlock();
        }
    }

    /**
     * Waits for the next request of a call. Empty if the call has ended, or there are no records for long. A call to a
     * silent node ends here.
     */
    Optional<PutBatch> next(PutCall call) {
        lock.lock();
        try {
            while (call.error().isEmpty() && !isIdle()) {
                long now = System.nanoTime();
                expire(now);
                long activeBefore = outbox.activeMemory();
                Optional<PutBatch> batch = call.isReady() ? outbox.next(now) : Optional.empty();
                if (outbox.activeMemory() < activeBefore) {
                    settled.signalAll();
                }
                if (batch.isPresent()) {
                    return batch;
                }
                long connectLeft = call.connectNanosLeft();
                if (outbox.isSilent(now) || connectLeft <= 0) {
                    outbox.stalled();
                    call.fail(Errors.create("TIMEOUT", "no answer from " + call.node() + " in time", true, ""));
                } else {
                    long idleAt = outbox.isEmpty() ? IDLE_TIMEOUT.toNanos() : Long.MAX_VALUE;
                    awaitChange(Math.min(idleAt, Math.min(outbox.wakeAt(now), connectLeft)));
                }
            }
            return Optional.empty();
        } finally {
            lock.unlock();
        }
    }

    /**
     * Notes that a call has ended.
     *
     * @param error why, unless there are no records, or the node has read none
     * @return whether it had answered a request
     */
    boolean endCall(Optional<ThalwegException> error) {
        lock.lock();
        try {
            boolean hasAnswered = outbox.hasAnswered();
            // A node that refuses a call from its beginning has written nothing.
            boolean isRefused = error.map(one -> !Errors.isTransient(one) && !one.perhapsApplied()).orElse(true);
            outbox.onEnd(isRefused && !hasAnswered);
            if (error.isPresent() && !outbox.isEmpty()) {
                monitor.failed(error.get());
                outbox.admission.failed();
                settled.signalAll();
            }
            return hasAnswered;
        } finally {
            lock.unlock();
        }
    }

    /** Whether no node has answered a request yet. */
    boolean isNew() {
        lock.lock();
        try {
            return !hasReached;
        } finally {
            lock.unlock();
        }
    }

    /** Lets all records fail because the sender has ended by an exception. The next record starts it again. */
    void abort(ThalwegException error) {
        lock.lock();
        try {
            isSending = false;
            outbox.onEnd(false);
            fail(error);
        } finally {
            lock.unlock();
        }
    }

    /** Lets all records fail. */
    void fail(ThalwegException error) {
        lock.lock();
        try {
            complete(outbox.fail(error));
            changed.signal();
            settled.signalAll();
        } finally {
            lock.unlock();
        }
    }

    /** Waits before the next call, while records reach their deadlines. Returns at once if there are none. */
    void pause(ThalwegException error, long millis) {
        lock.lock();
        try {
            cause = Optional.of(Errors.clearest(cause, error));
            long end = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(millis);
            for (long now = System.nanoTime(); now - end < 0 && !outbox.isEmpty(); now = System.nanoTime()) {
                expire(now);
                awaitChange(Math.min(end - now, outbox.wakeAt(now)));
            }
        } finally {
            lock.unlock();
        }
    }

    @Override
    public void onResponse(PutCall call, PutResponse response, String requestId) {
        lock.lock();
        try {
            if (call.error().isPresent()) {
                return;
            }
            Outbox.Answer answer = outbox.answer(response, requestId, System.nanoTime());
            answer.broken().ifPresentOrElse(call::fail, () -> cause = Optional.empty());
            hasReached = true;
            complete(answer.outcomes());
            changed.signal();
            settled.signalAll();
        } finally {
            lock.unlock();
        }
    }

    @Override
    public void onChange() {
        lock.lock();
        try {
            changed.signal();
        } finally {
            lock.unlock();
        }
    }

    /** Returns why the record gets no room, or nothing if there is some. */
    private Optional<ThalwegException> awaitRoom(PendingRecord record, boolean waits) {
        if (outside.isEmpty() && hasRoom(record, waits)) {
            return Optional.empty();
        }
        if (!waits) {
            String message =
                    "the producer has %d bytes of pending records: send more slowly, or increase `maxBufferedBytes`"
                            .formatted(outbox.memory());
            return Optional.of(Errors.local("THROTTLED", message));
        }
        outside.add(record);
        try {
            while (!isClosing && (outside.peek() != record || !hasRoom(record, waits))) {
                long left = record.deadline - System.nanoTime();
                if (left <= 0) {
                    return Optional.of(outbox.tooLate(cause, false));
                }
                settled.awaitNanos(left);
            }
            return Optional.empty();
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            return Optional.of(Errors.local("THROTTLED", "interrupted while waiting for space in the buffer"));
        } finally {
            outside.remove(record);
            settled.signalAll();
        }
    }

    private boolean hasRoom(PendingRecord record, boolean waits) {
        if (waits && outbox.activeMemory() > outbox.admission.bufferBytes()) {
            return false;
        }
        return outbox.memory() == 0 || outbox.memory() + record.memory() <= memoryMax;
    }

    /** Whether the sender has nothing to do, and need not stay for the next record. */
    private boolean isIdle() {
        boolean isLong = System.nanoTime() - lastAdded >= IDLE_TIMEOUT.toNanos();
        return outbox.isEmpty() && (isClosing || isInterrupted || isLong);
    }

    /** For the sender. A tool that ends a program may interrupt all its threads, also while there are records. */
    private void awaitChange(long nanos) {
        try {
            changed.awaitNanos(nanos);
        } catch (InterruptedException interrupted) {
            isInterrupted = true;
        }
    }

    private void startSender() {
        if (!isSending) {
            Thread thread = new Thread(sender, "thalweg-producer");
            thread.setDaemon(true);
            thread.start();
            isSending = true;
        }
    }

    /** Waits until a record and all before it have results, or this thread is interrupted. */
    private void awaitSettled(long last, long nanos) {
        long began = System.nanoTime();
        try {
            for (long left = nanos; outbox.oldest() <= last && left > 0; left = nanos - (System.nanoTime() - began)) {
                settled.awaitNanos(left);
            }
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** Runs when the process ends: waits until all records have a result, and tells how many are lost. */
    private void finish() {
        lock.lock();
        try {
            long last = outbox.newest();
            awaitSettled(last, EXIT_NOTICE.toNanos());
            while (outbox.oldest() <= last && !Thread.currentThread().isInterrupted()) {
                tell("the process will exit when %d pending records have a result".formatted(outbox.count()));
                awaitSettled(last, EXIT_NOTICE.toNanos());
            }
        } finally {
            lock.unlock();
        }
        results.awaitAtExit();
        failures.lastWords().ifPresent(this::tell);
    }

    /** Logs may be closed when the process ends. */
    private void tell(String text) {
        System.err.println("thalweg: stream `" + stream + "`: " + text);
    }

    private void complete(List<PendingRecord.Outcome> outcomes) {
        long failed = outcomes.stream().filter(outcome -> outcome.failure() != null).count();
        monitor.count(outcomes.size() - failed, failed);
        results.complete(outcomes);
    }

    private void checkOpen() {
        if (isClosing) {
            throw new IllegalStateException("the producer is closed");
        }
    }

    private void expire(long now) {
        List<PendingRecord.Outcome> outcomes = outbox.expire(now, cause);
        if (!outcomes.isEmpty()) {
            complete(outcomes);
            settled.signalAll();
        }
    }
}
