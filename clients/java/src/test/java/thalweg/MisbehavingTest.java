package thalweg;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** A job counts as done only if its handler said so, and as dead only if it is itself at fault. */
@Timeout(180)
class MisbehavingTest {
    private static final String OVERDUE = "retry (the job has passed its time limit of 0.5 s)";

    @Test
    void aSuspectRunsAloneAndStaysHiddenWhileItWaits() throws IOException {
        try (FakeQueue node = new FakeQueue("a", "alone", "b");
                Worker worker = node.worker().visibility(Duration.ofSeconds(1)).threads(4).build()) {
            node.ackFailures.add("UNAVAILABLE");
            List<String> found = new ArrayList<>();
            worker.run(
                    record -> {
                        if (record.partitionKey().equals("b")) {
                            worker.stop();
                            return;
                        }
                        int acks = Collections.frequency(node.seen(), "a: ack");
                        int before = Collections.frequency(node.seen(), "alone: extend by 1000");
                        Eventually.check(() -> Collections.frequency(node.seen(), "alone: extend by 1000") > before);
                        found.add(acks + " acks, b waits: " + node.seen().contains("b"));
                    });
            assertEquals(List.of("0 acks, b waits: true", "2 acks, b waits: true"), found);
        }
    }

    @Test
    void anErrorFailsItsJobAndEndsTheWorkerOnlyIfTheMachineIsBroken() throws IOException {
        try (FakeQueue node = new FakeQueue("a", "b", "c");
                Worker worker = node.worker().build()) {
            Worker.Handler<StreamRecord, RuntimeException> handler =
                    record -> {
                        throw record.partitionKey().equals("a") ? new StackOverflowError() : new InternalError();
                    };
            assertThrows(InternalError.class, () -> worker.run(handler));
            assertEquals(
                    List.of("a: retry (java.lang.StackOverflowError)", "b: retry (java.lang.InternalError)", "c"),
                    node.seen());
        }
    }

    @Test
    void aHandlerThatReturnsInterruptedHasNotDoneItsJob() throws IOException {
        try (FakeQueue node = new FakeQueue("a");
                Worker worker = node.worker().build()) {
            worker.run(record -> Thread.currentThread().interrupt());
            assertTrue(Thread.interrupted());
            String given = "a: retry after 0 (the worker stopped before the record was acknowledged)";
            assertEquals(List.of(given), node.seen());
        }
    }

    @Test
    void theTimeLimitOfTheQueueFailsAJobWhetherOrNotItsHandlerHeedsTheInterrupt() throws Exception {
        CompletableFuture<Void> end = new CompletableFuture<>();
        try (FakeQueue node = new FakeQueue("a", "b", "c");
                Worker worker = node.worker().build()) {
            node.timeLimitMs = 500;
            worker.run(
                    record -> {
                        switch (record.partitionKey()) {
                            case "a" -> end.get();
                            case "b" -> end.join();
                            default -> worker.stop();
                        }
                    });
            assertEquals(List.of("a: " + OVERDUE, "b: " + OVERDUE, "c: ack"), node.seen());
        } finally {
            end.complete(null);
        }
    }

    @Test
    void aLoopHasTheTimeLimitToo() throws IOException {
        try (FakeQueue node = new FakeQueue("a")) {
            Worker worker = node.worker().visibility(Duration.ofSeconds(1)).timeLimit(Duration.ofMillis(500)).build();
            for (StreamRecord record : worker) {
                Eventually.check(() -> node.seen().contains(record.partitionKey() + ": " + OVERDUE));
                worker.stop();
            }
            assertFalse(node.seen().contains("a: ack"));
        }
    }
}
