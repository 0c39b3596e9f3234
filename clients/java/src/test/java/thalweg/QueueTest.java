package thalweg;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.function.UnaryOperator;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import thalweg.proto.v1.ReceivedRecord;
import thalweg.proto.v1.WorkRecord;

/** Workers of queues. */
@Timeout(180)
class QueueTest {
    @Test
    void aFailureRejectsItsRecordAndTheWorkerGoesOn() throws IOException {
        try (FakeQueue node = new FakeQueue("a", "b", "c", "d", "e");
                Worker worker = node.worker().build()) {
            worker.run(
                    record -> {
                        switch (record.partitionKey()) {
                            case "a" -> throw new IOException("receive " + record.receiveCount());
                            case "b" -> record.retry("busy", Duration.ofMinutes(1));
                            case "c" -> record.giveUp("not JSON");
                            case "d" -> record.postpone(Duration.ofSeconds(1));
                            default -> worker.stop();
                        }
                    });
            List<String> wanted =
                    List.of(
                            "a: retry (java.io.IOException: receive 2)",
                            "b: retry after 60000 (busy)",
                            "c: give up (not JSON)",
                            "d: postpone after 1000 ()",
                            "e: ack");
            assertEquals(wanted, node.seen());
        }
    }

    @Test
    void handlersThatBlockKeepTheirRecordsHiddenAndGetNoMore() throws IOException {
        try (FakeQueue node = new FakeQueue("a", "b", "c");
                Worker worker = node.worker().visibility(Duration.ofSeconds(1)).threads(2).build()) {
            worker.run(
                    record -> {
                        Eventually.check(() -> Collections.frequency(node.seen(), "b: extend by 1000") >= 2);
                        worker.stop();
                    });
            List<String> wanted = List.of("a: ack", "a: extend by 1000", "b: ack", "b: extend by 1000", "c");
            assertEquals(wanted, node.seen().stream().distinct().toList());
        }
    }

    @Test
    void anAcknowledgementIsRepeatedUntilItsOutcomeIsKnown() throws IOException {
        try (FakeQueue node = new FakeQueue("a");
                Worker worker = node.worker().build()) {
            node.ackFailures.addAll(List.of("UNAVAILABLE", "unknown"));
            worker.run(record -> worker.stop());
            assertEquals(Collections.nCopies(3, "a: ack"), node.seen());
        }
    }

    @Test
    void packedRecordsAreAcknowledgedTogetherAlsoWhenTheWorkerStops() throws IOException {
        try (FakeQueue node = new FakeQueue(",", "a,b", "c");
                Worker worker = node.worker().build()) {
            List<String> handled = new ArrayList<>();
            for (StreamRecord record : worker) {
                handled.add(record.partitionKey());
                worker.stop();
            }
            assertEquals(List.of("a", "b"), handled);
            assertEquals(List.of(",: ack", "a,b: ack", "c"), node.seen());
        }
    }

    @Test
    void aFailedBatchRejectsTheRecordsWithoutAnOutcome() throws IOException {
        try (FakeQueue node = new FakeQueue("a", "b");
                Worker worker = node.worker().build()) {
            worker.runBatches(
                    10,
                    records -> {
                        worker.stop();
                        records.get(0).ack();
                        throw new IOException("full");
                    });
            assertEquals(List.of("a: ack", "b: retry (java.io.IOException: full)"), node.seen());
        }
    }

    @Test
    void anInterruptedHandlerStopsTheWorkerAndItsRecordIsGivenBackAtOnce() throws IOException {
        try (FakeQueue node = new FakeQueue("a", "b");
                Worker worker = node.worker().build()) {
            Worker.Handler<StreamRecord, InterruptedException> interrupted =
                    record -> {
                        throw new InterruptedException();
                    };
            assertThrows(InterruptedException.class, () -> worker.run(interrupted));
            String given = "a: retry after 0 (the worker stopped before the record was acknowledged)";
            assertEquals(List.of(given, "b"), node.seen());
        }
    }

    @Test
    void aWorkerEndsIfTheClusterRefusesItsAcknowledgements() throws IOException {
        try (FakeQueue node = new FakeQueue("a");
                Worker worker = node.worker().build()) {
            node.ackFailures.addAll(Collections.nCopies(100, "PERMISSION_DENIED"));
            assertThrows(PermissionDeniedException.class, () -> worker.run(record -> {}));
        }
    }

    @Test
    void recordsThatNoHandlerHasGotAreGivenBackAsUnhandledAndNoneWhileItIsExtended() {
        Held held = new Held(100);
        for (String text : List.of("a", "b")) {
            WorkRecord record = WorkRecord.getDefaultInstance();
            held.arrive(ReceivedRecord.newBuilder().setReceipt(text).addRecords(record).build(), held::finish);
        }
        assertEquals(0, held.room(5));
        StreamRecord begun = held.take(1, 0).get(0);
        held.giveBackWaiting();
        List<Receipt> taken = held.takeSettling();
        assertEquals(List.of("b"), taken.stream().map(receipt -> receipt.text).toList());
        assertTrue(taken.get(0).rejection.orElseThrow().getUnhandled());
        held.beginExtension();
        begun.retry(null);
        assertEquals(List.of(), held.takeSettling());
    }

    @Test
    void settingsWithoutAMeaningAreRefused() {
        Map<String, UnaryOperator<WorkerBuilder>> wrong =
                Map.of(
                        "`member`", builder -> builder.member("m"),
                        "`concurrentKeys`", builder -> builder.concurrentKeys(true),
                        "`maxShards`", builder -> builder.maxShards(1),
                        "`visibility`", builder -> builder.visibility(Duration.ofMillis(30)),
                        "`maxReceives`", builder -> builder.maxReceives(1_001),
                        "add `queue(true)`", builder -> builder.maxReceives(3).queue(false));
        wrong.forEach(
                (name, change) -> {
                    WorkerBuilder builder = Worker.builder("orders", "mail").queue(true);
                    Exception error = assertThrows(IllegalArgumentException.class, () -> change.apply(builder).build());
                    assertTrue(error.getMessage().contains(name), error.getMessage());
                });
    }
}
