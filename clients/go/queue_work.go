package thalweg

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"thalweg/internal/thalwegv1"
)

const (
	defaultUnackedBytes = 8 << 20
	receiveWait         = 9 * time.Second
	callTimeoutMin      = 2 * time.Second
	// A worker that stops lets a Receive become so old. If it has no answer by then, it waits for records, and holds none.
	receiveGrace     = time.Second
	fullWarningPause = time.Minute
)

// queueWork receives the records of one worker, keeps them hidden, and tells the cluster their outcomes. Each kind of
// call has a goroutine, so that a slow call does not delay the others.
//
//	Receive ─►  held  ─► take ─► handlers
//	Extend  ◄─        ◄─ finish ◄─┘
//	Ack, Reject ◄─┘
//
// Holds: a Receive asks only for the records that idle handlers wait for.
type queueWork struct {
	settings   Worker
	log        *slog.Logger
	began      time.Time
	calls      sync.WaitGroup
	batchLimit batchLimit
	// Done when the worker stops, when it receives no more, and when it has left.
	stopping, receiving, living      context.Context
	stopNow, endReceiving, endLiving context.CancelFunc
	unwatch                          func() bool

	mu sync.Mutex
	// Wake the handlers, and the goroutines of the calls.
	arrived, changed sync.Cond
	held             held
	// How many records the idle handlers take.
	wanted     int
	visibility time.Duration
	// How long a job may take; 0 for no limit.
	timeLimit time.Duration
	// When all receipts are extended next, when the present Receive began, and when the log may say `full` again.
	extendAt, receivingSince, warnAt time.Time
	err                              error
}

// startQueue creates the queue if it is missing. The worker stops when the context is done.
func startQueue(ctx context.Context, settings Worker) (*queueWork, error) {
	found, err := settings.Cluster.open()
	if err != nil {
		return nil, err
	}
	var lines [3]*line
	for i := range lines {
		// Each goroutine reloads the TLS files by itself, but all share the session of a role.
		own := *found
		lines[i] = &line{nodes: &own, attempts: attempts{addresses: found.addresses}}
	}
	settings.ConnectTimeout = cmp.Or(settings.ConnectTimeout, defaultConnectTimeout)
	settings.Control = cmp.Or(settings.Control, &Control{})
	q := &queueWork{settings: settings, began: time.Now(), log: lines[0].nodes.log.With("queue", settings.Group)}
	q.held = held{bytesMax: cmp.Or(settings.MaxUnackedBytes, defaultUnackedBytes), receipts: map[*receipt]bool{}}
	q.arrived.L, q.changed.L = &q.mu, &q.mu
	if err := settings.Control.attach(q.applyPause); err != nil {
		return nil, err
	}
	q.living, q.endLiving = context.WithCancel(context.WithoutCancel(ctx))
	q.receiving, q.endReceiving = context.WithCancel(q.living)
	q.stopping, q.stopNow = context.WithCancel(q.living)
	q.unwatch = context.AfterFunc(ctx, q.stop)
	for i, work := range []func(*line){q.receiveAll, q.settleAll, q.extendAll} {
		q.calls.Add(1)
		go func() {
			defer q.calls.Done()
			defer lines[i].close()
			work(lines[i])
		}()
	}
	return q, nil
}

// take waits for records. It returns none when the worker stops, or with the error that has ended the work.
func (q *queueWork) take(ctx context.Context, most int) ([]*Record, error) {
	if ctx.Err() != nil {
		q.stop()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	asked := min(q.batchLimit.of(most), callRecordsMax)
	q.wanted += asked
	q.changed.Broadcast()
	for q.err == nil && !q.held.canTake() && q.stopping.Err() == nil {
		q.arrived.Wait()
	}
	q.wanted -= asked
	q.changed.Broadcast()
	if q.err != nil {
		return nil, q.err
	}
	return q.held.take(q.batchLimit.of(most), time.Now()), nil
}

// applyPause lets other workers have the records that no handler has.
func (q *queueWork) applyPause() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.settings.Control.isAllPaused() {
		q.held.giveBackWaiting()
	}
	q.changed.Broadcast()
}

func (q *queueWork) presentTimeLimit() time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.timeLimit
}

func (q *queueWork) finish(record *queued, outcome rejection) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.held.finish(record, outcome)
	q.changed.Broadcast()
}

// rejectAll gives back the records of a handler that has failed.
func (q *queueWork) rejectAll(records []*Record, cause error) {
	outcome := rejectionOf(cause)
	if !outcome.unhandled {
		q.settings.Control.handlerFailed(len(records))
		q.log.WarnContext(q.living, "thalweg: the handler failed", "record", records[0].String(), "receive",
			records[0].ReceiveCount, "records", len(records), "cause", cause)
	}
	for _, record := range records {
		q.finish(record.queued, outcome)
	}
}

// stop leaves only records to take that are packed with one that is handed out.
func (q *queueWork) stop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.stopNow()
	q.held.giveBackWaiting()
	q.arrived.Broadcast()
	q.changed.Broadcast()
}

// leave gives back what has no outcome, and waits until the cluster has saved all outcomes.
func (q *queueWork) leave() {
	q.unwatch()
	q.stop()
	q.mu.Lock()
	if begun := q.held.giveBackAll(time.Now()); begun > 0 {
		q.log.WarnContext(q.living, "thalweg: the worker is stopping with unfinished jobs, which will be redelivered", "records", begun)
	}
	q.changed.Broadcast()
	q.await(q.receivingSince.Add(receiveGrace), func() bool { return q.receivingSince.IsZero() })
	q.endReceiving()
	q.await(time.Now().Add(leaveTimeout), func() bool { return len(q.held.receipts) == 0 })
	unsaved := len(q.held.receipts)
	q.endLiving()
	q.changed.Broadcast()
	q.mu.Unlock()
	q.calls.Wait()
	q.settings.Control.detach()
	if unsaved > 0 {
		q.log.WarnContext(q.living, "thalweg: the cluster has not saved the outcomes of records, so they may be redelivered",
			"records", unsaved)
	}
}

// await waits, with the lock held, until the condition holds or the time has come.
func (q *queueWork) await(deadline time.Time, holds func() bool) {
	timer := time.AfterFunc(time.Until(deadline), func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.changed.Broadcast()
	})
	defer timer.Stop()
	for !holds() && time.Now().Before(deadline) {
		q.changed.Wait()
	}
}

func (q *queueWork) fail(err *Error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.err == nil {
		q.err = err
	}
	q.arrived.Broadcast()
}

func (q *queueWork) receiveAll(line *line) {
	denial, goesOn := q.create(line)
	for goesOn {
		limit := q.awaitRoom()
		if limit == 0 {
			return
		}
		request := &thalwegv1.ReceiveRequest{
			Queue: q.settings.Group, Limit: uint32(limit), WaitMs: uint64(receiveWait.Milliseconds()),
			VisibilityMs: q.chosenVisibility(), WholeRecords: q.settings.WholeRecords, AcceptsLargeHeaders: true,
		}
		response := &thalwegv1.ReceiveResponse{}
		err := line.call(q.receiving, receiveWait+defaultCallTimeout, thalwegv1.QueueService_Receive_FullMethodName,
			request, response)
		q.arrive(response)
		if err == nil {
			q.settings.Control.answered(line.connection, 0)
			q.settings.Control.report(response.GetProblem(), q.log, "worker", q.settings.Stream)
			line.attempts.worked()
			continue
		}
		if denial != nil && err.Reason == ErrQueueNotFound {
			err.Message += "; the worker is not allowed to create it: " + denial.Message
		}
		goesOn = q.pauseReceiving(line, err)
	}
}

func (q *queueWork) chosenVisibility() *uint64 {
	if q.settings.Visibility == 0 {
		return nil
	}
	return proto.Uint64(uint64(q.settings.Visibility.Milliseconds()))
}

// create creates the queue if it is missing. It returns the error if the access key does not allow that.
func (q *queueWork) create(line *line) (denial *Error, goesOn bool) {
	settings := &thalwegv1.QueueSettings{VisibilityMs: q.chosenVisibility()}
	if q.settings.MaxReceives != 0 {
		settings.MaxReceives = proto.Uint32(uint32(max(q.settings.MaxReceives, 0)))
	}
	request := &thalwegv1.CreateQueueRequest{
		Queue: q.settings.Group, StreamName: q.settings.Stream, Settings: settings, IfMissing: true,
	}
	// A node that hangs leaves time for the next one.
	timeout := max(q.settings.ConnectTimeout/2, callTimeoutMin)
	for {
		response := &thalwegv1.CreateQueueResponse{}
		err := line.call(q.stopping, timeout, thalwegv1.QueueService_CreateQueue_FullMethodName, request, response)
		switch actual := response.GetQueue().GetSettings().GetMaxReceives(); {
		case err == nil:
			line.attempts.worked()
			q.settings.Control.answered(line.connection, 0)
			if !response.GetExisted() {
				q.log.WarnContext(q.living, "thalweg: created the queue, which starts at the oldest record; if it replaces a "+
					"deleted queue, finished jobs will run again")
			}
			if settings.MaxReceives != nil && settings.GetMaxReceives() != actual {
				q.log.WarnContext(q.living, "thalweg: the queue already exists; `MaxReceives` applies only to a new queue",
					"max_receives", actual)
			}
			return nil, true
		case err.Reason == ErrPermissionDenied:
			line.attempts.hasReached = true
			return err, true
		case !q.pauseReceiving(line, err):
			return nil, false
		}
	}
}

// pauseReceiving waits before the next node is called. It returns false if that is of no use.
func (q *queueWork) pauseReceiving(line *line, err *Error) bool {
	switch waited := time.Since(q.began); {
	case q.stopping.Err() != nil:
	case line.attempts.isFinal(err):
		q.fail(err)
	case err.isTransient && !line.attempts.hasReached && waited >= q.settings.ConnectTimeout:
		q.fail(line.nodes.unavailable(err, waited, false, nil))
	default:
		q.settings.Control.failed(err)
		q.log.Log(q.living, levelOf(err), "thalweg: the worker is reconnecting", "cause", err.Message)
		line.attempts.next(q.stopping)
		return true
	}
	return false
}

// awaitRoom returns the limit of a Receive that begins now; 0 when the worker stops.
func (q *queueWork) awaitRoom() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.stopping.Err() == nil {
		if limit := q.held.room(q.wanted); limit > 0 && !q.settings.Control.isAllPaused() {
			q.receivingSince = time.Now()
			return limit
		}
		q.changed.Wait()
	}
	return 0
}

func (q *queueWork) arrive(response *thalwegv1.ReceiveResponse) {
	now := time.Now()
	if response.GetFull() && !now.Before(q.warnAt) {
		q.warnAt = now.Add(fullWarningPause)
		q.log.WarnContext(q.living, "thalweg: the queue is full and is not delivering new records: too many records are in "+
			"flight, waiting for a retry, or dead-lettered")
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.receivingSince = time.Time{}
	if len(response.GetRecords()) > 0 {
		q.timeLimit = cmp.Or(q.settings.TimeLimit, durationOf(response.GetTimeLimitMs()))
		q.visibility = max(durationOf(response.GetVisibilityMs()), visibilityMin)
		if due := now.Add(extensionPause(q.visibility)); len(q.held.receipts) == 0 || due.Before(q.extendAt) {
			q.extendAt = due
		}
	}
	for _, received := range response.GetRecords() {
		if received.GetAlone() {
			q.log.WarnContext(q.living, "thalweg: a job is running in isolation, because earlier workers did not report its outcome")
		}
		q.held.arrive(received, q)
		q.settings.Control.update(func(stats *Stats) { stats.Records += int64(len(received.GetRecords())) })
	}
	q.noteBuffered()
	if q.stopping.Err() != nil || q.settings.Control.isAllPaused() {
		q.held.giveBackWaiting()
	}
	q.arrived.Broadcast()
	q.changed.Broadcast()
}

func (q *queueWork) noteBuffered() {
	q.settings.Control.update(func(stats *Stats) { stats.BufferedBytes = int64(q.held.bytes) })
}
