package thalweg

import (
	"context"
	"sync/atomic"
	"time"

	"thalweg/internal/thalwegv1"
)

// Position is where a record was written.
type Position struct {
	Shard          uint32
	SequenceNumber string
}

// Result is the outcome of a record that was given to a producer, as soon as it is known.
type Result struct {
	done     chan struct{}
	position Position
	err      *Error
	// Whether the program has asked for the outcome.
	isSeen atomic.Bool
	// Whether a flush has covered the outcome. Guarded by the mutex of the outbox.
	isFlushed bool

	// Until the record is part of a request.
	record   *thalwegv1.PutRecord
	bytes    int
	deadline time.Time
}

// Done is closed when the outcome is known.
func (r *Result) Done() <-chan struct{} { return r.done }

func (r *Result) isDone() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// Get waits until the record is written, and returns its position. It always ends, because each record has a deadline.
// If the context is done before, its error
// is returned, and the record may still be written.
func (r *Result) Get(ctx context.Context) (Position, error) {
	select {
	case <-r.done:
	case <-ctx.Done():
		return Position{}, contextEnded(ctx, true)
	}
	r.isSeen.Store(true)
	if r.err != nil {
		return Position{}, r.err
	}
	return r.position, nil
}
