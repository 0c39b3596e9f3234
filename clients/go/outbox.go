package thalweg

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"time"

	"thalweg/internal/thalwegv1"
)

const (
	unansweredMax = 8
	// A node is busy with so many requests that have so many records together.
	busyRequests, busyRecords = 2, 1000
	// A shard recognises a repeated request as long as at most 15 later ones were sent.
	laterMax = 15
	// It does so for this long after the request was first sent.
	repeatsFor = 10 * time.Minute
	// What a record needs in memory besides its data, partition key and headers.
	recordOverhead = 256
	// Bounds the memory of a program that never flushes. One unread failure is enough for a flush to fail.
	failuresKept = 1000
	// A node gives up this long before the deadline, so that its answer arrives in time. It names the cause.
	answerTime = 500 * time.Millisecond
)

// usualSize is that of a full request unless the node advises another. A larger record has a request of its own.
var usualSize = &thalwegv1.PutSize{Records: 2000, Bytes: 4 << 20}

// outbox has the records of a producer that have no outcome. It knows no network: messages go in and out.
//
//	add ─► waiting ─► request ─► unanswered ─► outcome
//	                     ▲            │
//	                     └────────────┘ with the next call, if one breaks
//
// Holds: the records of a shard leave in the order in which they were added. A request that is sent again has the same
// number and records, except those that a partial response has settled. A record that has failed as not written is never
// sent again. Each record gets one outcome, at its deadline at the latest.
type outbox struct {
	stream     string
	timeout    time.Duration
	monitor    Monitor
	bytesMax   int
	producerID []byte

	// Why no record can be written, if the settings are wrong.
	refusal *Error

	// Has a value when there may be something to send, or a call to make.
	due chan struct{}

	mu         sync.Mutex
	full       *thalwegv1.PutSize
	lastNumber uint64
	waiting    []*Result
	unanswered []*putRequest
	stalls     stalls
	bytes      int
	admission  admission
	// The records that were written, and those that have failed.
	written, failures int64
	// Closed when there is room; nil unless a send has found none.
	room   chan struct{}
	failed []*Result
	call   *putCall
	// Why the latest call has failed.
	cause    *Error
	isClosed bool
}

// putRequest has records that travel together.
type putRequest struct {
	message *thalwegv1.PutRequest
	results []*Result
	bytes   int
	// The number of records that have failed at their deadline.
	expired int
	wasSent bool
	// The time and `admission.delivered` of the latest attempt.
	sentAt          time.Time
	deliveredBefore int64
	// An earlier attempt may have written its records.
	isDoubtful bool
	// The unavailable shards for which the request waits.
	stalled []*thalwegv1.StalledRange
}

// isActive tells whether the request counts towards the limits on requests, which a stalled one does not.
func (r *putRequest) isActive() bool { return len(r.stalled) == 0 }

// dropExpired prepares a retry: it removes the records that have failed at their deadline, and returns their size. A
// doubtful request keeps them, because a shard recognises it only if it has the same records.
func (r *putRequest) dropExpired() (freed int) {
	if r.isDoubtful || r.expired == 0 {
		return 0
	}
	expired := r.expired
	return r.retain(func(place int) bool { return place >= expired })
}

// retain reduces a request to some of its records. It returns the size of the others.
func (r *putRequest) retain(isKept func(place int) bool) (freed int) {
	var results []*Result
	var records []*thalwegv1.PutRecord
	expired := r.expired
	for i, one := range r.results {
		if isKept(i) {
			results = append(results, one)
			records = append(records, r.message.GetRecords()[i])
			continue
		}
		freed += one.bytes
		if i < expired {
			r.expired--
		}
	}
	r.results, r.message.Records = results, records
	r.bytes -= freed
	return freed
}

// failure returns the error for the records of a request. A node reports only on the latest attempt.
func (r *putRequest) failure(err *Error) *Error {
	if !r.isDoubtful {
		return err
	}
	return err.asPerhapsApplied()
}

// active returns the unanswered requests that are not stalled.
func (o *outbox) active() []*putRequest {
	return slices.DeleteFunc(slices.Clone(o.unanswered), func(one *putRequest) bool { return !one.isActive() })
}

// answersDue counts the active requests of a call.
func (o *outbox) answersDue(call *putCall) (count int) {
	for _, request := range o.unanswered {
		if request.isActive() && call.unanswered[request.message.GetNumber()] {
			count++
		}
	}
	return count
}

// putCall is one PutStream call.
type putCall struct {
	// Requests that the call before has left without an answer.
	again []*putRequest
	// The numbers of requests that were sent with this call.
	unanswered map[uint64]bool
	// The node has written records. Before, requests go one by one: if the node does not know the stream yet, a second
	// request must not be written before the first.
	hasWorked bool
	// A refusal has ended the call. A further request could be written although the call counts as refused.
	isRefused bool
	// Since when the node owes an answer that shows that it can write; zero if it owes none.
	silentSince time.Time
	// Ends the call.
	cancel func(*Error)
}

func newOutbox(stream string, timeout time.Duration, bytesMax int) *outbox {
	made := &outbox{
		stream: stream, timeout: timeout, admission: newAdmission(timeout), bytesMax: bytesMax, producerID: make([]byte, 16),
		due: make(chan struct{}, 1), call: &putCall{}, full: usualSize,
	}
	// Never fails: the runtime ends the program if the system has no random numbers.
	_, _ = rand.Read(made.producerID)
	return made
}

// add takes a record, or notes why it cannot be written. The returned channel is closed when there is room for further
// ones; it is nil if there is.
func (o *outbox) add(record *thalwegv1.PutRecord, err *Error, onlyIfRoom bool) (*Result, <-chan struct{}) {
	o.mu.Lock()
	defer o.mu.Unlock()
	made := &Result{
		done: make(chan struct{}), record: record, deadline: time.Now().Add(o.timeout),
		bytes: len(record.GetData()) + len(record.GetPartitionKey()) + attributeBytes(record) +
			len(record.GetTraceparent()) + recordOverhead,
	}
	switch {
	case err != nil:
	case o.refusal != nil:
		err = o.refusal
	case o.isClosed:
		err = invalid("the producer is closed")
	case onlyIfRoom && o.bytes > 0 && o.bytes+made.bytes > o.bytesMax:
		err = newError(ErrThrottled, false, "the producer's buffer is full: retry later, or use Send, which waits for space")
	}
	if err != nil {
		o.settle(made, Position{}, err)
		return made, nil
	}
	o.bytes += made.bytes
	o.waiting = append(o.waiting, made)
	// Otherwise the sender is awake, or waits for an answer.
	if len(o.waiting) == 1 {
		o.wake()
	}
	if !o.hasRoom() {
		if o.room == nil {
			o.room = make(chan struct{})
		}
		return made, o.room
	}
	return made, nil
}

// next returns the next message of a call, if there is one to send.
func (o *outbox) next(call *putCall) *thalwegv1.PutRequest {
	o.mu.Lock()
	defer o.mu.Unlock()
	if call.isRefused || o.answersDue(call) >= unansweredMax || len(call.unanswered) > 0 && !call.hasWorked {
		return nil
	}
	var request *putRequest
	for request == nil && len(call.again) > 0 {
		// All records of a request may have failed at their deadline meanwhile.
		if first := call.again[0]; first.expired < len(first.results) {
			request = first
			o.free(request.dropExpired())
		}
		call.again = call.again[1:]
	}
	if request == nil {
		if request = o.gather(); request == nil {
			return nil
		}
	}
	call.unanswered[request.message.GetNumber()] = true
	if call.silentSince.IsZero() {
		call.silentSince = time.Now()
	}
	left := max(0, time.Until(request.results[len(request.results)-1].deadline))
	// The connection may still read the message of an earlier attempt.
	message := &thalwegv1.PutRequest{
		StreamName: o.stream, ProducerId: o.producerID, Number: request.message.GetNumber(),
		Records: request.message.GetRecords(), IsRetry: request.wasSent,
		TimeoutMs: uint32(max(1, (left - min(left/10, answerTime)).Milliseconds())),
	}
	request.wasSent = true
	request.sentAt, request.deliveredBefore = time.Now(), o.admission.delivered
	return message
}

// gather makes a request of all that is waiting and fits.
func (o *outbox) gather() *putRequest {
	active := o.active()
	if len(o.waiting) == 0 || o.waitsForMore(active) || len(active) > 0 && o.lastNumber-active[0].message.GetNumber() >= laterMax {
		return nil
	}
	bytesMax := o.admission.requestBytes(o.full.GetBytes())
	countMax := max(1, int(o.full.GetRecords()))
	made := &putRequest{results: make([]*Result, 0, min(len(o.waiting), countMax))}
	for len(o.waiting) > 0 && len(made.results) < countMax && (made.bytes == 0 || made.bytes+o.waiting[0].bytes <= bytesMax) {
		if one := o.waiting[0]; !o.stalls.hold(one) {
			made.results = append(made.results, one)
			made.bytes += one.bytes
		}
		o.waiting = o.waiting[1:]
	}
	// Holding records back may have made room.
	o.free(0)
	if len(made.results) == 0 {
		return nil
	}
	o.lastNumber++
	message := &thalwegv1.PutRequest{Number: o.lastNumber, Records: make([]*thalwegv1.PutRecord, len(made.results))}
	made.message = message
	latest := time.Now().Add(repeatsFor)
	for i, one := range made.results {
		one.deadline = earliest(one.deadline, latest)
		message.Records[i], one.record = one.record, nil
	}
	o.unanswered = append(o.unanswered, made)
	return made
}

// waitsForMore tells whether the node is busy and the next request is not full. It would wait for its turn at the node,
// and each request costs the cluster a batch in each of its shards.
func (o *outbox) waitsForMore(active []*putRequest) bool {
	sentRecords, waitingBytes := 0, o.activeBytes()
	for _, request := range active {
		sentRecords += len(request.results)
		waitingBytes -= request.bytes
	}
	isBusy := len(active) >= busyRequests && sentRecords >= busyRecords
	return isBusy && len(o.waiting) < int(o.full.GetRecords()) && waitingBytes < o.admission.requestBytes(o.full.GetBytes())
}

// beginFlush returns the records that a flush covers: unreported failures, and those without an outcome.
func (o *outbox) beginFlush() []*Result {
	o.mu.Lock()
	defer o.mu.Unlock()
	covered := slices.Clone(o.failed)
	for _, request := range o.unanswered {
		covered = append(covered, request.results[request.expired:]...)
	}
	return slices.Concat(covered, o.stalls.held, o.waiting)
}

// await waits until the records have their outcomes.
func (o *outbox) await(ctx context.Context, covered []*Result) error {
	for _, one := range covered {
		select {
		case <-one.done:
		case <-ctx.Done():
			if !one.isDone() {
				err := contextEnded(ctx, true)
				err.Message += o.monitor.cause()
				return err
			}
		}
	}
	return nil
}

// endFlush returns the first failure among the records that the program has not read. Later flushes of the producer no
// longer cover these records.
func (o *outbox) endFlush(covered []*Result) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	var first error
	for _, one := range covered {
		one.isFlushed = true
		if first == nil && !isSettled(one) {
			first = one.err
		}
	}
	o.failed = slices.DeleteFunc(o.failed, func(one *Result) bool { return one.isFlushed })
	return first
}

// keepFailure notes a failed record for the next flush.
func (o *outbox) keepFailure(one *Result) {
	o.failed = withoutSettled(o.failed)
	// The newest failure is always kept, because a running flush may remove all the others.
	o.failed = append(o.failed[:min(len(o.failed), failuresKept-1)], one)
}

func (o *outbox) stats() Stats {
	o.mu.Lock()
	defer o.mu.Unlock()
	stats := o.monitor.Stats()
	stats.Failures, stats.BufferedBytes = o.failures, int64(o.bytes)
	return stats
}

// close refuses further records.
func (o *outbox) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.isClosed = true
	o.wake()
}

// hasWork tells whether a call is needed.
func (o *outbox) hasWork() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.waiting)+len(o.unanswered) > 0
}

// settle gives a record its outcome.
func (o *outbox) settle(one *Result, position Position, err *Error) {
	one.position, one.err, one.record = position, err, nil
	if err == nil {
		o.written++
	} else {
		o.failures++
		o.keepFailure(one)
	}
	close(one.done)
}

// activeBytes leaves out the records that wait for unavailable shards, and so put no load on the network.
func (o *outbox) activeBytes() int { return o.bytes - o.stalls.heldBytes - o.stalls.requestBytes }

func (o *outbox) hasRoom() bool {
	return o.bytes <= o.bytesMax && o.activeBytes() <= o.admission.bufferBytes(o.bytesMax)
}

// free notes that so many bytes are no longer in the buffer.
func (o *outbox) free(bytes int) {
	o.bytes -= bytes
	if o.room != nil && o.hasRoom() {
		close(o.room)
		o.room = nil
	}
}

// wake lets the sender look for messages.
func (o *outbox) wake() {
	select {
	case o.due <- struct{}{}:
	default:
	}
}
