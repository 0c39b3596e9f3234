package thalweg

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync/atomic"
	"time"
)

// Most handlers that run on after their time limit, beyond the number that the worker runs at a time.
const overdueMax = 100

var errGoexit = errors.New("the handler called runtime.Goexit")

// jobs calls the handler of a queue, so that a panic, runtime.Goexit or the time limit fails only one job.
//
// Holds: a job is rejected before its handler is cancelled, so a handler cannot acknowledge it on its way out.
type jobs struct {
	work   *queueWork
	acks   *acknowledger
	handle func(context.Context, []*Record) error
	// Handlers that have passed their time limit and not returned.
	overdue atomic.Int64
}

// run returns when the handler has ended, or has passed its time limit.
func (j *jobs) run(ctx context.Context, records []*Record) {
	var timer *time.Timer
	began := time.Now()
	limit := j.work.presentTimeLimit()
	if limit > 0 {
		var cancel context.CancelCauseFunc
		ctx, cancel = context.WithCancelCause(ctx)
		timer = time.AfterFunc(limit, func() {
			j.work.batchLimit.timedOut(len(records), time.Now())
			cause := overdueAfter(limit)
			j.work.rejectAll(records, cause)
			cancel(cause)
		})
	}
	writes := &forwarded{Context: ctx}
	defer writes.end()
	ended := make(chan error, 1)
	go j.call(writes, records, ended)
	select {
	case <-ctx.Done():
		j.leaveBehind(ended)
	case failure := <-ended:
		switch {
		case timer != nil && !timer.Stop():
			<-ctx.Done()
		case failure != nil:
			j.work.rejectAll(records, failure)
		default:
			j.work.batchLimit.succeeded(len(records), time.Since(began), limit, time.Now())
			j.acks.whenStored(records, writes.end())
		}
	}
}

// call tells how the handler has ended, in whatever way.
func (j *jobs) call(ctx context.Context, records []*Record, ended chan<- error) {
	err := errGoexit
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
		}
		ended <- err
	}()
	err = j.handle(ctx, records)
}

func (j *jobs) leaveBehind(ended <-chan error) {
	if count := j.overdue.Add(1); count > int64(max(j.work.settings.Concurrency, 1)+overdueMax) {
		j.work.fail(invalid("%d handlers are still running after their time limit: make them honour their context, and restart "+
			"the worker", count))
	}
	go func() {
		<-ended
		j.overdue.Add(-1)
	}()
}

func overdueAfter(limit time.Duration) error {
	return fmt.Errorf("the job has passed its time limit of %g s", float64(limit.Milliseconds())/1000)
}
