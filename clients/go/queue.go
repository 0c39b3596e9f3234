package thalweg

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

const (
	// With a shorter visibility, a worker would do little else than extend it.
	visibilityMin = time.Second
	// For so long the cluster hides a record at most.
	hiddenMax   = 12 * time.Hour
	receivesMax = 1000
	// So much of a reason the cluster keeps.
	reasonBytesMax = 200
)

// GiveUp returns the error with which a handler makes its record of a queue a dead letter at once.
func GiveUp(cause error) error { return &verdict{cause: cause, giveUp: true} }

// RetryAfter returns the error with which a handler lets its record of a queue come again after a time of its choice, at
// most 12 hours. If this was its last receive, the record becomes a dead letter.
func RetryAfter(delay time.Duration, cause error) error {
	return &verdict{cause: cause, delay: min(max(delay, 0), hiddenMax)}
}

// Postpone returns the error with which a handler gives its record of a queue back without an attempt, for at most 12
// hours. The receive does not count.
func Postpone(delay time.Duration) error {
	return &verdict{unhandled: true, delay: min(max(delay, 0), hiddenMax)}
}

// verdict is an error that also says what becomes of the record.
type verdict struct {
	cause             error
	giveUp, unhandled bool
	delay             time.Duration
}

func (v *verdict) Error() string {
	if v.cause == nil {
		return "the handler rejected the record"
	}
	return v.cause.Error()
}

func (v *verdict) Unwrap() error { return v.cause }

// Reject gives a record of a queue back, as if its handler had returned `cause`, which may come from GiveUp, Postpone
// or RetryAfter. It is for loops, for single records of a batch, and for ManualAck. The first of Ack and Reject counts.
//
// It returns an error only if the record is not from a queue.
func (r *Record) Reject(cause error) error {
	if r.queued == nil {
		return invalid("`Reject` needs a worker with `Queue`, because a consumer group processes records in order")
	}
	r.queued.work.finish(r.queued, rejectionOf(cause))
	return nil
}

func rejectionOf(cause error) rejection {
	made := rejection{isRejected: true}
	if cause != nil {
		// Unlike a call of Error, this survives a nil pointer.
		text := fmt.Sprint(cause)
		// Protobuf refuses what is not UTF-8.
		made.reason = strings.ToValidUTF8(text[:min(len(text), reasonBytesMax)], "?")
	}
	if chosen := (*verdict)(nil); errors.As(cause, &chosen) {
		made.giveUp, made.hasDelay, made.delay = chosen.giveUp, !chosen.giveUp, chosen.delay
		made.unhandled = chosen.unhandled
	}
	return made
}

// checkQueue refuses settings that do not fit the kind of the worker.
func (w Worker) checkQueue() error {
	const noMeaning = "`%s` cannot be used with `Queue`, because a queue delivers any record to any worker: remove it"
	switch {
	case !w.Queue && (w.Visibility != 0 || w.MaxReceives != 0 || w.TimeLimit != 0):
		return invalid("`Visibility`, `MaxReceives` and `TimeLimit` apply only to queues: add `Queue: true`")
	case !w.Queue:
		return nil
	case w.Member != "":
		return invalid(noMeaning, "Member")
	case w.ConcurrentKeys:
		return invalid(noMeaning, "ConcurrentKeys")
	case w.BatchWait != 0:
		return invalid(noMeaning, "BatchWait")
	case w.Control != nil && w.Control.OnShard != nil:
		return invalid(noMeaning, "OnShard")
	case w.MaxShards != 0:
		return invalid(noMeaning, "MaxShards")
	case w.Visibility != 0 && (w.Visibility < visibilityMin || w.Visibility > hiddenMax):
		return invalid("`Visibility` is %v, but must be from %v to %v", w.Visibility, visibilityMin, hiddenMax)
	case w.MaxReceives < -1 || w.MaxReceives > receivesMax:
		return invalid("`MaxReceives` is %d, but must be from 1 to %d, or -1 for no limit", w.MaxReceives, receivesMax)
	case w.TimeLimit != 0 && (w.TimeLimit < time.Millisecond || w.TimeLimit > hiddenMax):
		return invalid("`TimeLimit` is %v, but must be from 1ms to %v", w.TimeLimit, hiddenMax)
	case w.MaxUnackedBytes < 0:
		return invalid("`MaxUnackedBytes` must not be negative")
	}
	return nil
}

func (w Worker) loopQueue(ctx context.Context, yield func(*Record, error) bool) {
	work, err := startQueue(ctx, w)
	if err != nil {
		yield(nil, err)
		return
	}
	defer work.leave()
	defer noteSlowStop(ctx, work.log)()
	yield = w.Control.watchLoop(ctx, yield)
	for {
		records, err := work.take(ctx, 1)
		if err != nil {
			yield(nil, err)
		}
		if len(records) == 0 || !yield(records[0], nil) {
			return
		}
		w.finish(records)
	}
}

func (w Worker) runQueue(ctx context.Context, most int, handle func(context.Context, []*Record) error) error {
	work, err := startQueue(ctx, w)
	if err != nil {
		return err
	}
	defer work.leave()
	defer noteSlowStop(ctx, work.log)()
	acks := &acknowledger{isManual: w.ManualAck, fail: work.rejectAll}
	defer acks.unstored.Wait()
	jobs := &jobs{work: work, acks: acks, handle: handle}
	return w.concurrently(work.stop, func() error {
		for {
			records, err := work.take(ctx, most)
			if len(records) == 0 {
				return err
			}
			jobs.run(context.WithoutCancel(ctx), records)
		}
	})
}
