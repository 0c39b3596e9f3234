package thalweg

import (
	"testing"
	"time"

	"thalweg/internal/thalwegv1"
)

func TestAnUnansweredRequestIsFollowedByAsManyAsAShardRemembers(t *testing.T) {
	outbox := newOutbox("orders", time.Minute, 1<<20)
	call := &putCall{unanswered: map[uint64]bool{}, hasWorked: true}
	sent := 0
	for range 40 {
		outbox.add(&thalwegv1.PutRecord{PartitionKey: "k"}, nil, false)
		message := outbox.next(call)
		if message == nil {
			break
		}
		sent++
		if message.GetNumber() > 1 {
			delete(call.unanswered, message.GetNumber())
			outbox.unanswered = outbox.unanswered[:1]
		}
	}
	if sent != 1+laterMax {
		t.Fatalf("%d requests were sent while the first was unanswered", sent)
	}
}

// sending is an outbox with a call that has worked.
type sending struct {
	*outbox
	call *putCall
}

func newSending() sending {
	outbox := newOutbox("orders", time.Minute, 1<<30)
	outbox.admission.rate = 1 << 30
	call := outbox.begin(nil)
	call.hasWorked = true
	return sending{outbox, call}
}

func (s sending) addRecords(count, bytes int) {
	record := &thalwegv1.PutRecord{PartitionKey: "k", Data: make([]byte, bytes)}
	for range count {
		s.add(record, nil, false)
	}
}

// expect takes the next request, which must have so many records. With 0, there must be none.
func (s sending) expect(t *testing.T, count int) *thalwegv1.PutRequest {
	t.Helper()
	request := s.next(s.call)
	if len(request.GetRecords()) != count {
		t.Fatalf("the request has %d records instead of %d", len(request.GetRecords()), count)
	}
	return request
}

func (s sending) answer(request *thalwegv1.PutRequest, advised *thalwegv1.PutSize) {
	results := make([]*thalwegv1.PutResult, len(request.GetRecords()))
	s.receive(s.call, &thalwegv1.PutResponse{Number: request.GetNumber(), Results: results, Advised: advised}, "")
}

func TestRequestsHaveTheSizeThatTheLatestResponseAdvises(t *testing.T) {
	s := newSending()
	s.addRecords(1, 1)
	s.answer(s.expect(t, 1), &thalwegv1.PutSize{Records: 3000, Bytes: 8 << 20})
	s.addRecords(6000, 1500)
	s.answer(s.expect(t, 3000), nil)
	s.expect(t, 2000)
}

func TestABusyNodeGetsOnlyFullRequests(t *testing.T) {
	s := newSending()
	s.addRecords(4001, 1)
	first, second := s.expect(t, 2000), s.expect(t, 2000)
	s.expect(t, 0)
	s.addRecords(2000, 1)
	s.expect(t, 2000)
	s.answer(first, nil)
	s.expect(t, 0)
	s.answer(second, nil)
	s.expect(t, 1)
	s.addRecords(1, 4<<20)
	s.expect(t, 1)
}

func TestASentRecordFailsAsPerhapsAppliedWhenDuplicateDetectionEnds(t *testing.T) {
	outbox := newOutbox("orders", time.Hour, 1<<20)
	sent, _ := outbox.add(&thalwegv1.PutRecord{PartitionKey: "k"}, nil, false)
	outbox.next(outbox.begin(func(*Error) {}))
	unsent, _ := outbox.add(&thalwegv1.PutRecord{PartitionKey: "k"}, nil, false)
	outbox.expire(time.Now().Add(repeatsFor))
	if sent.err == nil || !sent.err.PerhapsApplied || unsent.err != nil {
		t.Fatalf("the sent record has %v, and the other one %v", sent.err, unsent.err)
	}
}

func TestAStalledRequestKeepsOnlyItsOpenRecordsAndHoldsBackOnlyTheirRange(t *testing.T) {
	s := newSending()
	addBoth := func() {
		s.add(&thalwegv1.PutRecord{PartitionKey: "k", ExplicitHashKey: "0"}, nil, false)
		s.addRecords(1, 1)
	}
	addBoth()
	s.receive(s.call, &thalwegv1.PutResponse{
		Number: s.expect(t, 2).GetNumber(), Results: []*thalwegv1.PutResult{{}, {SequenceNumber: "1"}},
		Stalled: []*thalwegv1.StalledRange{{First: make([]byte, 16), Last: make([]byte, 16)}},
	}, "")
	for range 20 {
		addBoth()
		s.answer(s.expect(t, 1), nil)
	}
	if len(s.beginFlush()) != 21 || s.activeBytes() != 0 {
		t.Fatalf("%d records have no outcome, and %d bytes are active", len(s.beginFlush()), s.activeBytes())
	}
	s.call = s.begin(nil)
	s.answer(s.expect(t, 1), nil)
	s.expect(t, 20)
}

// afterFailedAttempt returns an outbox whose only request has two records, of which the first is due now. Without a
// refusal, its call has broken.
func afterFailedAttempt(t *testing.T, refusal *thalwegv1.PutFailure) (sending, []*Result) {
	t.Helper()
	s := newSending()
	s.call.hasWorked = false
	s.addRecords(1, 1)
	s.addRecords(1, 2)
	results := s.beginFlush()
	results[0].deadline = time.Now()
	s.expect(t, 2)
	err := errSilent()
	if refusal != nil {
		err = s.receive(s.call, &thalwegv1.PutResponse{Number: 1, Refused: refusal}, "")
	}
	s.end(s.call, err, false)
	s.call = s.begin(nil)
	return s, results
}

var throttled = &thalwegv1.PutFailure{Reason: thalwegv1.Error_THROTTLED}

func TestARetryLeavesOutTheRecordsThatHaveFailedAsNotWritten(t *testing.T) {
	unknown := &thalwegv1.PutFailure{Reason: thalwegv1.Error_TIMEOUT, PerhapsApplied: true}
	for refusal, count := range map[*thalwegv1.PutFailure]int{throttled: 1, unknown: 2, nil: 2} {
		t.Run(refusal.GetReason().String(), func(t *testing.T) {
			s, results := afterFailedAttempt(t, refusal)
			s.expire(time.Now())
			if results[0].err.PerhapsApplied != (refusal != throttled) {
				t.Fatal(results[0].err)
			}
			retry := s.expect(t, count)
			s.answer(retry, nil)
			if len(retry.GetRecords()[count-1].GetData()) != 2 || s.written != 1 || s.bytes != 0 {
				t.Fatal(retry, s.written, s.bytes)
			}
		})
	}
}

func TestARecordThatARetryFailsKeepsAnEarlierUnknownOutcome(t *testing.T) {
	for refusal, perhapsApplied := range map[*thalwegv1.PutFailure]bool{throttled: false, nil: true} {
		s, results := afterFailedAttempt(t, refusal)
		s.expect(t, 2)
		failed := &thalwegv1.PutResult{Failure: &thalwegv1.PutFailure{Reason: thalwegv1.Error_INVALID_ARGUMENT}}
		s.receive(s.call, &thalwegv1.PutResponse{Number: 1, Results: []*thalwegv1.PutResult{failed, failed}}, "")
		if results[1].err.PerhapsApplied != perhapsApplied {
			t.Error(refusal, results[1].err)
		}
	}
}

func TestNoRequestFollowsTheRefusalThatEndsACall(t *testing.T) {
	s := newSending()
	s.call.hasWorked = false
	s.addRecords(1, 1)
	s.expect(t, 1)
	s.addRecords(1, 1)
	refusal := &thalwegv1.PutFailure{Reason: thalwegv1.Error_STREAM_NOT_FOUND}
	if s.receive(s.call, &thalwegv1.PutResponse{Number: 1, Refused: refusal}, "") == nil {
		t.Fatal("the call continues")
	}
	s.expect(t, 0)
}
