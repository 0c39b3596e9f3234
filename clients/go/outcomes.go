package thalweg

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"thalweg/internal/thalwegv1"
)

// begin begins a call. The one before has ended.
func (o *outbox) begin(cancel func(*Error)) *putCall {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.call = &putCall{again: slices.Clone(o.unanswered), unanswered: map[uint64]bool{}, cancel: cancel}
	o.wake()
	return o.call
}

// receive notes an answer. It returns an error if the call is of no use, and the requests need another one.
func (o *outbox) receive(call *putCall, response *thalwegv1.PutResponse, requestID string) *Error {
	o.mu.Lock()
	defer o.mu.Unlock()
	at := slices.IndexFunc(o.unanswered, func(one *putRequest) bool {
		return one.message.GetNumber() == response.GetNumber()
	})
	if at < 0 || !call.unanswered[response.GetNumber()] {
		// All its records have failed at their deadline.
		return nil
	}
	request := o.unanswered[at]
	if response.GetRefused() != nil {
		err := failureOf(response.GetRefused(), requestID)
		request.isDoubtful = request.isDoubtful || err.PerhapsApplied
		if !call.hasWorked && (err.isTransient || err.mayBeOutdated) {
			call.isRefused = true
			delete(call.unanswered, response.GetNumber())
			return err
		}
		o.fail(request, err)
		o.forget(request)
		if !err.isTransient {
			o.answered(call)
		}
		return nil
	}
	call.hasWorked = true
	if request.isActive() {
		o.admission.answered(request.bytes, request.deliveredBefore, time.Since(request.sentAt))
	}
	o.cause = nil
	o.full = cmp.Or(response.GetAdvised(), usualSize)
	results := response.GetResults()
	canWrite := false
	defer o.monitor.update(func(stats *Stats) { stats.Records = o.written })
	for _, result := range results {
		canWrite = canWrite || result.GetFailure() == nil || !failureOf(result.GetFailure(), "").isTransient
	}
	for i := request.expired; i < len(request.results); i++ {
		switch {
		case isPending(response, i):
		case i >= len(results):
			o.settle(request.results[i], Position{}, newError(ErrOutcomeUnknown, true, "the node did not report the outcome"))
		case results[i].GetFailure() != nil:
			o.settle(request.results[i], Position{}, request.failure(failureOf(results[i].GetFailure(), requestID)))
		case !response.GetKeepsHeaders() && hasAttributes(request.message.GetRecords()[i]):
			o.settle(request.results[i], Position{}, errDropped("headers and producer time", results[i], requestID))
		case !response.GetKeepsKafkaFields() && hasKafkaFields(request.message.GetRecords()[i]):
			o.settle(request.results[i], Position{}, errDropped("Kafka key or tombstone", results[i], requestID))
		default:
			position := Position{Shard: results[i].GetShard(), SequenceNumber: results[i].GetSequenceNumber()}
			o.settle(request.results[i], position, nil)
		}
	}
	if len(response.GetStalled()) > 0 {
		o.reduced(request, request.stall(response))
	} else {
		o.forget(request)
	}
	if canWrite {
		o.answered(call)
	}
	return nil
}

// answered notes an answer that shows that the node can write. One that is cut off from the others answers too: it gives
// up on each record at its deadline.
func (o *outbox) answered(c *putCall) {
	c.silentSince = time.Time{}
	if o.answersDue(c) > 0 {
		c.silentSince = time.Now()
	}
}

func failureOf(failure *thalwegv1.PutFailure, requestID string) *Error {
	made := newError(Reason(failure.GetReason().String()), failure.GetPerhapsApplied(), failure.GetMessage())
	made.RequestID = requestID
	return made
}

// end notes why a call has ended. If the cluster refuses it for good, all records fail.
func (o *outbox) end(call *putCall, err *Error, isFinal bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	call.silentSince = time.Time{}
	if len(o.waiting)+len(o.unanswered) == 0 {
		// It says nothing about records that are added later.
		return
	}
	o.cause = clearest(o.cause, err)
	o.monitor.failed(err)
	o.admission.failedCalls++
	o.free(0)
	// A node that refuses a call from its beginning has written nothing.
	isDoubtful := call.hasWorked || err.isTransient || err.PerhapsApplied
	for _, request := range o.unanswered {
		if isDoubtful && call.unanswered[request.message.GetNumber()] {
			request.isDoubtful = true
		}
	}
	clear(call.unanswered)
	for _, request := range slices.Clone(o.unanswered) {
		if request.expired == len(request.results) {
			o.forget(request)
		}
	}
	if isFinal {
		o.failAll(err)
	}
}

// abandon fails all records. Those that may have been written say so.
func (o *outbox) abandon(err *Error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, request := range o.unanswered {
		request.isDoubtful = request.isDoubtful || o.call.unanswered[request.message.GetNumber()]
	}
	o.call.again = nil
	o.failAll(err)
}

func (o *outbox) failAll(err *Error) {
	for len(o.unanswered) > 0 {
		o.fail(o.unanswered[0], err)
		o.forget(o.unanswered[0])
	}
	o.failWaiting(len(o.waiting), err)
}

// expire fails the records whose time is over, and ends the call if the node has been silent for too long. It returns the
// time until the next call is due.
func (o *outbox) expire(now time.Time) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	// What is sent meanwhile has the whole time before it.
	next := now.Add(o.admission.patience)
	// Deadlines are in the order of the records.
	for _, request := range slices.Clone(o.unanswered) {
		isSent := o.call.unanswered[request.message.GetNumber()]
		for request.expired < len(request.results) && !request.results[request.expired].deadline.After(now) {
			o.settle(request.results[request.expired], Position{}, o.tooLate(request.isDoubtful || isSent))
			request.expired++
		}
		if request.expired < len(request.results) {
			next = earliest(next, request.results[request.expired].deadline)
			continue
		}
		if isSent && !request.isActive() {
			// The node is not at fault, and answers when it stops trying.
			continue
		}
		o.forget(request)
		if isSent {
			// Another node may answer the requests that follow.
			o.call.cancel(errSilent())
		}
	}
	if since := o.call.silentSince; !since.IsZero() {
		if now.Sub(since) >= o.admission.patience {
			o.call.cancel(errSilent())
			o.admission.stalled(o.active())
			o.call.silentSince = now
		}
		next = earliest(next, o.call.silentSince.Add(o.admission.patience))
	}
	if count := countLate(o.stalls.held, now); count > 0 {
		o.failUnsent(o.stalls.release(count), o.tooLate(false))
	}
	if count := countLate(o.waiting, now); count > 0 {
		o.failWaiting(count, o.tooLate(false))
	}
	for _, unsent := range [][]*Result{o.stalls.held, o.waiting} {
		if len(unsent) > 0 {
			next = earliest(next, unsent[0].deadline)
		}
	}
	return next.Sub(now)
}

func countLate(unsent []*Result, now time.Time) (count int) {
	for count < len(unsent) && !unsent[count].deadline.After(now) {
		count++
	}
	return count
}

// errDropped is for a record that a node of an earlier release has written without some of its attributes.
func errDropped(attributes string, written *thalwegv1.PutResult, requestID string) *Error {
	made := newError(ErrInvalidArgument, true, fmt.Sprintf("the record was written as %s of shard %d, but without its %s, "+
		"which the node does not support: upgrade all nodes", written.GetSequenceNumber(), written.GetShard(), attributes))
	made.RequestID = requestID
	return made
}

func errSilent() *Error { return newError(ErrTimeout, true, "the node did not answer in time") }

func earliest(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// tooLate returns the error of a record at its deadline, with the reason of the latest call if that has failed.
func (o *outbox) tooLate(perhapsApplied bool) *Error {
	waited := o.timeout
	if perhapsApplied {
		waited = min(waited, repeatsFor)
	}
	what := fmt.Sprintf("the record was not written within %s", waited)
	switch explanation := o.monitor.explanation(); {
	case explanation != "":
		return newError(ErrTimeout, perhapsApplied, what+explanation)
	case o.cause != nil:
		made := newError(o.cause.Reason, perhapsApplied, fmt.Sprintf("%s: %s; check that the cluster is running, and verify the "+
			"addresses in `Endpoints` or THALWEG_ENDPOINT", what, o.cause.Message))
		made.RequestID = o.cause.RequestID
		return made
	case perhapsApplied:
		return newError(ErrTimeout, true, what+": the node did not respond")
	default:
		return newError(ErrTimeout, false, what+": it was queued behind earlier records; send fewer at a time, or check the "+
			"cluster's load")
	}
}

// fail gives all records of a request the same error.
func (o *outbox) fail(request *putRequest, err *Error) {
	err = request.failure(err)
	for _, one := range request.results[request.expired:] {
		o.settle(one, Position{}, err)
	}
}

func (o *outbox) failWaiting(count int, err *Error) {
	failed := o.waiting[:count]
	o.waiting = o.waiting[count:]
	o.failUnsent(failed, err)
}

func (o *outbox) failUnsent(failed []*Result, err *Error) {
	for _, one := range failed {
		o.settle(one, Position{}, err)
		o.free(one.bytes)
	}
}

// forget lets other requests follow one whose records have their outcomes.
func (o *outbox) forget(request *putRequest) {
	o.unanswered = slices.DeleteFunc(o.unanswered, func(one *putRequest) bool { return one == request })
	delete(o.call.unanswered, request.message.GetNumber())
	o.reduced(request, request.bytes)
}

// reduced notes that some or all records have left a request.
func (o *outbox) reduced(request *putRequest, bytes int) {
	if !request.isActive() {
		o.waiting = slices.Insert(o.waiting, 0, o.stalls.update(o.unanswered)...)
	}
	o.free(bytes)
	o.wake()
}
