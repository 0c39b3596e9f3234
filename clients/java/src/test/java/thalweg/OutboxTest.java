package thalweg;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import org.junit.jupiter.api.Test;
import thalweg.PendingRecord.Outcome;
import thalweg.proto.v1.Error;
import thalweg.proto.v1.PutFailure;
import thalweg.proto.v1.PutRecord;
import thalweg.proto.v1.PutRequest;
import thalweg.proto.v1.PutResponse;
import thalweg.proto.v1.PutResult;
import thalweg.proto.v1.PutSize;
import thalweg.proto.v1.StalledRange;

/** How records become requests. */
class OutboxTest {
    private static final long SECOND = Duration.ofSeconds(1).toNanos();

    private final Outbox outbox = new Outbox(Duration.ofSeconds(30));

    private void add(int records, int bytes, long now) {
        for (int i = 0; i < records; i++) {
            ByteString data = ByteString.copyFrom(new byte[bytes]);
            PutRecord message = PutRecord.newBuilder().setPartitionKey("k").setData(data).build();
            outbox.add(new PendingRecord(message, now + 30 * SECOND));
        }
    }

    /** The numbers of all requests that may be sent. */
    private List<Long> send(long now) {
        List<Long> numbers = new ArrayList<>();
        for (Optional<PutBatch> next = outbox.next(now); next.isPresent(); next = outbox.next(now)) {
            numbers.add(next.get().number);
        }
        return numbers;
    }

    private List<Outcome> answer(PutBatch batch) {
        return answer(batch, PutResponse.newBuilder());
    }

    private List<Outcome> answer(PutBatch batch, PutResponse.Builder response) {
        response.setNumber(batch.number);
        batch.records.forEach(record -> response.addResults(PutResult.newBuilder().setSequenceNumber("1")));
        return outbox.answer(response.build(), "", 0).outcomes();
    }

    OutboxTest() {
        outbox.admission.rate = 1 << 30;
    }

    @Test
    void aStalledRequestKeepsOnlyItsOpenRecordsAndHoldsBackOnlyTheirRange() {
        PutRecord stalled = PutRecord.newBuilder().setPartitionKey("k").setExplicitHashKey("0").build();
        outbox.add(new PendingRecord(stalled, SECOND));
        add(1, 10, 0);
        ByteString zero = ByteString.copyFrom(new byte[16]);
        PutResponse.Builder partial = PutResponse.newBuilder().setNumber(send(0).get(0));
        partial.addResults(PutResult.newBuilder()).addResults(PutResult.newBuilder().setSequenceNumber("1"));
        partial.addStalled(StalledRange.newBuilder().setFirst(zero).setLast(zero));
        assertEquals(1, outbox.answer(partial.build(), "", 0).outcomes().size());
        for (int i = 0; i < 20; i++) {
            outbox.add(new PendingRecord(stalled, SECOND));
            add(1, 10, 0);
            assertEquals(1, answer(outbox.next(0).orElseThrow()).size());
        }
        assertEquals(List.of(21L, 0L), List.of(outbox.count(), outbox.activeMemory()));
        outbox.onEnd(false);
        assertEquals(1, answer(outbox.next(0).orElseThrow()).size());
        assertEquals(20, answer(outbox.next(0).orElseThrow()).size());
        assertEquals(0, outbox.memory());
    }

    @Test
    void aSentRecordFailsAsPerhapsAppliedWhenDuplicateDetectionEnds() {
        add(1, 10, 3600 * SECOND);
        send(0);
        add(1, 10, 3600 * SECOND);
        List<Outcome> expired = outbox.expire(600 * SECOND, Optional.empty());
        assertEquals(List.of(true), expired.stream().map(one -> one.failure().perhapsApplied()).toList());
    }

    @Test
    void recordsGatherWhileARequestIsUnansweredAndLeaveTogether() {
        add(1, 10, 0);
        PutBatch first = outbox.next(0).orElseThrow();
        add(5, 10, 0);
        assertTrue(outbox.next(0).isEmpty(), "the node has not answered yet");
        assertEquals(1, answer(first).size());
        assertEquals(5, outbox.next(0).orElseThrow().records.size());
    }

    @Test
    void anUnansweredRequestIsFollowedByAsManyAsAShardRemembers() {
        add(1, 10, 0);
        answer(outbox.next(0).orElseThrow());
        add(1, 10, 0);
        outbox.next(0).orElseThrow();
        for (int later = 0; later < Outbox.LATER_MAX; later++) {
            add(1, 10, 0);
            answer(outbox.next(0).orElseThrow());
        }
        add(1, 10, 0);
        assertTrue(outbox.next(0).isEmpty(), "the shard would forget the first one");
    }

    @Test
    void requestsKeepTheLimitsAndALargeRecordGoesAlone() {
        add(2001, 1, 0);
        PutBatch first = outbox.next(0).orElseThrow();
        assertEquals(2000, first.records.size());
        answer(first);
        assertEquals(1, outbox.next(0).orElseThrow().records.size());
        add(1, 5 << 20, 0);
        add(9, 1 << 20, 0);
        assertEquals(1, outbox.next(0).orElseThrow().records.size());
        assertEquals(3, outbox.next(0).orElseThrow().records.size());
    }

    @Test
    void requestsHaveTheSizeThatTheLatestResponseAdvises() {
        add(1, 1, 0);
        PutSize advised = PutSize.newBuilder().setRecords(3000).setBytes(8 << 20).build();
        answer(outbox.next(0).orElseThrow(), PutResponse.newBuilder().setAdvised(advised));
        add(6000, 2000, 0);
        PutBatch large = outbox.next(0).orElseThrow();
        assertEquals(3000, large.records.size());
        answer(large);
        assertEquals(2000, outbox.next(0).orElseThrow().records.size());
    }

    @Test
    void aBusyNodeGetsOnlyFullRequests() {
        add(1, 1, 0);
        answer(outbox.next(0).orElseThrow());
        add(4001, 1, 0);
        List<PutBatch> sent = new ArrayList<>(List.of(outbox.next(0).orElseThrow(), outbox.next(0).orElseThrow()));
        assertEquals(List.of(), send(0));
        add(2000, 1, 0);
        sent.add(outbox.next(0).orElseThrow());
        answer(sent.get(0));
        assertEquals(List.of(), send(0));
        answer(sent.get(1));
        assertEquals(1, outbox.next(0).orElseThrow().records.size());
        add(1, 4 << 20, 0);
        assertEquals(1, send(0).size());
    }

    @Test
    void afterABreakAllUnansweredRequestsAreSentAgainInOrder() {
        add(1, 1, 0);
        answer(outbox.next(0).orElseThrow());
        for (int i = 0; i < 20; i++) {
            add(1, 3 << 20, 0);
        }
        assertEquals(List.of(2L, 3L, 4L, 5L, 6L, 7L, 8L, 9L), send(0));
        outbox.onEnd(false);
        PutBatch again = outbox.next(0).orElseThrow();
        PutRequest message = again.message(PutRequest.getDefaultInstance(), 10 * SECOND);
        assertEquals(2, message.getNumber());
        assertTrue(message.getIsRetry());
        assertEquals(19_500, message.getTimeoutMs());
        assertEquals(List.of(), send(0));
        answer(again);
        assertEquals(List.of(3L, 4L, 5L, 6L, 7L, 8L, 9L, 10L), send(0));
    }

    @Test
    void aRecordThatWasNeverSentIsNotAppliedAtItsDeadline() {
        add(1, 1, 0);
        outbox.next(0);
        add(1, 1, 0);
        List<Outcome> outcomes = outbox.expire(30 * SECOND, Optional.empty());
        assertEquals(List.of(true, false), outcomes.stream().map(late -> late.failure().perhapsApplied()).toList());
        assertFalse(outbox.isEmpty(), "the node may still answer");
        outbox.onEnd(false);
        add(1, 1, 0);
        ThalwegException broken = Errors.create("UNAVAILABLE", "stopping", true, "request-1");
        Outcome late = outbox.expire(30 * SECOND, Optional.of(broken)).get(0);
        assertEquals("request-1", late.failure().requestId());
        assertTrue(outbox.isEmpty());
        assertEquals(0, outbox.memory());
    }

    @Test
    void aNodeThatIsSilentForAThirdOfTheTimeIsLeft() {
        add(1, 1, 0);
        PutBatch first = outbox.next(0).orElseThrow();
        assertFalse(outbox.isSilent(9 * SECOND));
        assertTrue(outbox.isSilent(10 * SECOND));
        answer(first);
        assertFalse(outbox.isSilent(10 * SECOND));
    }

    @Test
    void aRefusalThatMayPassIsRepeatedAndAnotherOneIsNot() {
        add(1, 1, 0);
        outbox.next(0);
        Outbox.Answer unknown = outbox.answer(refusal(Error.Reason.STREAM_NOT_FOUND), "", 0);
        assertTrue(unknown.broken().orElseThrow() instanceof StreamNotFoundException);
        outbox.onEnd(false);
        assertTrue(outbox.next(0).orElseThrow().isRetry);
        Outbox.Answer wrong = outbox.answer(refusal(Error.Reason.INVALID_ARGUMENT), "", 0);
        assertFalse(wrong.outcomes().get(0).failure().perhapsApplied());
        assertTrue(outbox.isEmpty());
    }

    /** Sends records that are due after 30 and 40 s in one request, and returns whether the first is perhaps applied. */
    private boolean expireFirstAfter(PutResponse refusal) {
        add(1, 1, 0);
        add(1, 2, 10 * SECOND);
        send(10 * SECOND);
        assertTrue(outbox.answer(refusal, "", 10 * SECOND).broken().isPresent());
        outbox.onEnd(false);
        return outbox.expire(30 * SECOND, Optional.empty()).get(0).failure().perhapsApplied();
    }

    private void assertRetryHasSizes(List<Integer> sizes) {
        PutBatch retry = outbox.next(30 * SECOND).orElseThrow();
        PutRequest message = retry.message(PutRequest.getDefaultInstance(), 30 * SECOND);
        assertEquals(sizes, message.getRecordsList().stream().map(record -> record.getData().size()).toList());
        assertEquals(1, answer(retry).size());
        assertEquals(0, outbox.memory());
    }

    @Test
    void aRetryLeavesOutTheRecordsThatHaveFailedAsNotWritten() {
        assertFalse(expireFirstAfter(refusal(Error.Reason.THROTTLED)));
        assertRetryHasSizes(List.of(2));
    }

    @Test
    void aRetryKeepsAllRecordsAfterAnUnknownOutcome() {
        PutResponse.Builder unknown = refusal(Error.Reason.TIMEOUT).toBuilder();
        unknown.getRefusedBuilder().setPerhapsApplied(true);
        assertTrue(expireFirstAfter(unknown.build()));
        assertRetryHasSizes(List.of(1, 2));
    }

    private static PutResponse refusal(Error.Reason reason) {
        return PutResponse.newBuilder().setNumber(1).setRefused(PutFailure.newBuilder().setReason(reason)).build();
    }

    @Test
    void aResponseWithTooFewResultsCompletesNothing() {
        add(2, 1, 0);
        outbox.next(0);
        PutResponse response =
                PutResponse.newBuilder().setNumber(1).addResults(PutResult.getDefaultInstance()).build();
        Outbox.Answer answer = outbox.answer(response, "", 0);
        assertEquals("the node returned 1 results for 2 records", answer.broken().orElseThrow().getMessage());
        assertTrue(answer.outcomes().isEmpty());
    }
}
