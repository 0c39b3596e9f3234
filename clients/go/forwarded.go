package thalweg

import (
	"context"
	"sync"
)

// forwarded is the context of one call of a handler. It collects what the handler sends with any producer, because the
// handler's records count as handled only when the cluster has stored that.
type forwarded struct {
	context.Context
	mu       sync.Mutex
	sent     []*Result
	hasEnded bool
}

type forwardedKey struct{}

func (f *forwarded) Value(key any) any {
	if key == (forwardedKey{}) {
		return f
	}
	return f.Context.Value(key)
}

// noteForwarded ties a record to the handler that sends it, if one does.
func noteForwarded(ctx context.Context, sent *Result) {
	f, ok := ctx.Value(forwardedKey{}).(*forwarded)
	if !ok {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.hasEnded {
		f.sent = append(withoutSettled(f.sent), sent)
	}
}

// withoutSettled drops the oldest results that need no report, because a program may send more than fits into memory.
func withoutSettled(sent []*Result) []*Result {
	for len(sent) > 0 && isSettled(sent[0]) {
		sent = sent[1:]
	}
	return sent
}

// isSettled tells whether a record is written, or the program knows that it has failed.
func isSettled(sent *Result) bool {
	select {
	case <-sent.done:
		return sent.err == nil || sent.isSeen.Load()
	default:
		return false
	}
}

// end returns what was sent, and collects no more.
func (f *forwarded) end() []*Result {
	f.mu.Lock()
	defer f.mu.Unlock()
	sent := f.sent
	f.sent, f.hasEnded = nil, true
	return sent
}

// acknowledger acknowledges the records of handlers that have succeeded. The next handler does not wait for the writes
// of the one before, so these still travel together.
type acknowledger struct {
	isManual bool
	// Called instead if a write has failed for whose result the program has not asked.
	fail     func([]*Record, error)
	unstored sync.WaitGroup
}

func (a *acknowledger) whenStored(records []*Record, sent []*Result) {
	if a.isManual {
		return
	}
	if len(sent) == 0 {
		for _, record := range records {
			record.Ack()
		}
		return
	}
	a.unstored.Add(1)
	go func() {
		defer a.unstored.Done()
		for _, one := range sent {
			if <-one.done; !isSettled(one) {
				a.fail(records, one.err)
				return
			}
		}
		a.whenStored(records, nil)
	}()
}
