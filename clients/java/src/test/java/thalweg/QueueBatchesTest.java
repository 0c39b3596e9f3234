package thalweg;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Batch handlers of queues: only a job that fails alone becomes a dead letter. */
@Timeout(180)
class QueueBatchesTest {
    private final List<Integer> sizes = new CopyOnWriteArrayList<>();

    @Test
    void aSlowHandlerIsTriedWithALargerBatchOncePerHour() {
        BatchLimit limit = new BatchLimit();
        limit.timedOut(8, Duration.ofMinutes(10).toNanos());
        for (int minute : List.of(69, 70, 129, 130)) {
            long now = Duration.ofMinutes(minute).toNanos();
            limit.succeeded(limit.of(100), Duration.ofSeconds(2), Duration.ofSeconds(3), now);
            sizes.add(limit.of(100));
        }
        assertEquals(List.of(2, 4, 4, 8), sizes);
    }

    @Test
    void theJobsOfABatchThatKeepsFailingAreTriedAlone() throws IOException {
        DevCluster cluster = DevCluster.open();
        String stream = cluster.stream(1);
        cluster.put(stream, Collections.nCopies(12, "k:job"));
        try (Worker worker = cluster.worker(stream, stream).queue(true).build()) {
            worker.runBatches(
                    100,
                    records -> {
                        if (records.get(0).receiveCount() < 3) {
                            throw new IOException("one of them is bad");
                        }
                        sizes.add(records.size());
                        if (sizes.stream().reduce(0, Integer::sum) == 12) {
                            worker.stop();
                        }
                    });
        }
        assertEquals(Collections.nCopies(12, 1), sizes);
    }

    @Test
    void afterATimeoutBatchesStaySmallUntilCallsAreQuickAgain() throws IOException, InterruptedException {
        try (FakeQueue node = new FakeQueue(Collections.nCopies(99, "job").toArray(String[]::new));
                Worker worker = node.worker().timeLimit(Duration.ofSeconds(3)).build()) {
            worker.runBatches(
                    8,
                    records -> {
                        sizes.add(records.size());
                        if (sizes.size() <= 2) {
                            Thread.sleep(sizes.size() == 1 ? 600_000 : 1_100);
                        } else if (records.size() == 8) {
                            worker.stop();
                        }
                    });
        }
        assertEquals(List.of(8, 2, 2), sizes.subList(0, 3));
    }
}
