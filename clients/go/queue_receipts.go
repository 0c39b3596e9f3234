package thalweg

import (
	"context"
	"path"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"thalweg/internal/thalwegv1"
)

// Receipts of other shards wait during the pause after a failed call.
const repeatPauseMax = time.Second

const outcomeUnknown = thalwegv1.ReceiptFailure_RECEIPT_FAILURE_UNKNOWN

// extensionPause lets two extensions fail before a record is visible.
func extensionPause(visibility time.Duration) time.Duration { return visibility / 3 }

// settleAll acknowledges and rejects records until the worker has left.
func (q *queueWork) settleAll(line *line) {
	for taken := q.awaitSettling(); taken != nil; taken = q.awaitSettling() {
		unknown := map[int]bool{}
		for _, failed := range q.settle(line, taken) {
			if failed.GetFailure() == outcomeUnknown {
				unknown[int(failed.GetIndex())] = true
			}
		}
		q.mu.Lock()
		for i, one := range taken {
			if unknown[i] {
				q.held.settling = append(q.held.settling, one)
			} else {
				q.held.forget(one)
			}
		}
		q.noteBuffered()
		if q.held.alone != nil {
			q.arrived.Broadcast()
		}
		q.changed.Broadcast()
		q.mu.Unlock()
		if len(unknown) > 0 {
			q.pauseRepeating(line)
		}
	}
}

// awaitSettling returns the receipts of the next call; none when the worker has left.
func (q *queueWork) awaitSettling() []*receipt {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.living.Err() == nil {
		if taken := q.held.takeSettling(); taken != nil {
			return taken
		}
		q.changed.Wait()
	}
	return nil
}

func (q *queueWork) settle(line *line, taken []*receipt) []*thalwegv1.FailedReceipt {
	outcome := taken[0].rejection
	if !outcome.isRejected {
		request := &thalwegv1.AckRequest{Queue: q.settings.Group, Receipts: textsOf(taken)}
		return q.tell(line, defaultCallTimeout, thalwegv1.QueueService_Ack_FullMethodName, request)
	}
	request := &thalwegv1.RejectRequest{
		Queue: q.settings.Group, Receipts: textsOf(taken),
		Reason: outcome.reason, GiveUp: outcome.giveUp, Unhandled: outcome.unhandled,
	}
	if outcome.hasDelay {
		request.DelayMs = proto.Uint64(uint64(outcome.delay.Milliseconds()))
	}
	return q.tell(line, defaultCallTimeout, thalwegv1.QueueService_Reject_FullMethodName, request)
}

// extendAll keeps records hidden until the worker has left.
func (q *queueWork) extendAll(line *line) {
	for q.living.Err() == nil {
		taken, visibility := q.awaitExtension()
		areKnown := true
		for some := range slices.Chunk(taken, callRecordsMax) {
			areKnown = q.extend(line, some, visibility) && areKnown
		}
		if !areKnown {
			q.pauseRepeating(line)
			q.mu.Lock()
			q.extendAt = time.Now()
			q.mu.Unlock()
		}
	}
}

// awaitExtension returns the receipts that are to be extended now; none when the worker has left.
func (q *queueWork) awaitExtension() ([]*receipt, time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.living.Err() == nil {
		switch due := q.extendAt; {
		case len(q.held.receipts) == 0:
			q.changed.Wait()
		case time.Now().Before(due):
			q.await(due, func() bool { return q.living.Err() != nil || !q.extendAt.Equal(due) })
		default:
			q.extendAt = time.Now().Add(extensionPause(q.visibility))
			q.rejectOverdue()
			return q.held.beginExtension(), q.visibility
		}
	}
	return nil, 0
}

// rejectOverdue applies the time limit where no call of a handler does: in loops, and with ManualAck.
func (q *queueWork) rejectOverdue() {
	if q.timeLimit == 0 {
		return
	}
	cause := overdueAfter(q.timeLimit)
	if count := q.held.rejectTakenUntil(time.Now().Add(-q.timeLimit), rejectionOf(cause)); count > 0 {
		q.log.WarnContext(q.living, "thalweg: records were rejected because their time limit expired",
			"records", count, "cause", cause)
		q.changed.Broadcast()
	}
}

// extend returns whether the outcome is known for all.
func (q *queueWork) extend(line *line, taken []*receipt, visibility time.Duration) (areKnown bool) {
	request := &thalwegv1.ExtendRequest{
		Queue: q.settings.Group, Receipts: textsOf(taken), VisibilityMs: uint64(visibility.Milliseconds()),
	}
	timeout := min(max(extensionPause(visibility), callTimeoutMin), defaultCallTimeout)
	failures := q.tell(line, timeout, thalwegv1.QueueService_Extend_FullMethodName, request)

	var lost []string
	areKnown = true
	q.mu.Lock()
	for _, failed := range failures {
		if failed.GetFailure() == outcomeUnknown {
			areKnown = false
			continue
		}
		one := taken[failed.GetIndex()]
		one.isExtendable = false
		// Otherwise it was acknowledged meanwhile.
		if one.open > 0 {
			lost = append(lost, failed.GetMessage())
		}
	}
	for _, one := range taken {
		one.isInExtension = false
	}
	q.changed.Broadcast()
	q.mu.Unlock()
	if lost != nil {
		q.log.WarnContext(q.living, "thalweg: cannot extend the visibility timeout, so records may be processed twice", "records", len(lost),
			"cause", lost[0])
	}
	return areKnown
}

// receiptsRequest is the request of a call with receipts.
type receiptsRequest interface {
	proto.Message
	GetReceipts() []string
}

// tell makes one attempt of a call with receipts. If the call fails, all of them have failed.
func (q *queueWork) tell(line *line, timeout time.Duration, method string, request receiptsRequest) []*thalwegv1.FailedReceipt {
	response := &thalwegv1.ReceiptsResponse{}
	err := line.call(q.living, timeout, method, request, response)
	if err == nil {
		isUnknown := func(one *thalwegv1.FailedReceipt) bool { return one.GetFailure() == outcomeUnknown }
		if !slices.ContainsFunc(response.GetFailed(), isUnknown) {
			line.attempts.worked()
		}
		return response.GetFailed()
	}
	failure, about := outcomeUnknown, []any{"call", path.Base(method), "cause", err.Message}
	if line.attempts.isFinal(err) {
		failure = thalwegv1.ReceiptFailure_RECEIPT_FAILURE_INVALID
		q.log.WarnContext(q.living, "thalweg: the cluster rejected a call from the worker, so records will be redelivered", about...)
		q.fail(err)
	} else if q.living.Err() == nil {
		q.log.Log(q.living, levelOf(err), "thalweg: the worker is retrying a call on another node", about...)
	}
	failures := make([]*thalwegv1.FailedReceipt, len(request.GetReceipts()))
	for i := range failures {
		failures[i] = &thalwegv1.FailedReceipt{Index: uint32(i), Failure: failure, Message: err.Message}
	}
	return failures
}

// pauseRepeating turns to the next node.
func (q *queueWork) pauseRepeating(line *line) {
	ctx, cancel := context.WithTimeout(q.living, repeatPauseMax)
	defer cancel()
	line.attempts.next(ctx)
}

func textsOf(receipts []*receipt) []string {
	texts := make([]string, len(receipts))
	for i, one := range receipts {
		texts[i] = one.text
	}
	return texts
}
