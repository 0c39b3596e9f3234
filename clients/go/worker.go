package thalweg

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"thalweg/internal/thalwegv1"
)

const (
	defaultConnectTimeout = 10 * time.Second
	defaultBatchRecords   = 1000
	// After this time, the log tells why a worker that stops has not left.
	stopNoteAfter = 3 * time.Second
)

// Worker reads a stream as a member of a consumer group. The cluster chooses its shards and keeps its positions.
//
// Records come to a function with Run or RunBatches, or to a loop with Records. When their context is done, the records
// that are being handled are finished and acknowledged, and the worker leaves its group. Other members get its shards
// at once. So that Ctrl-C does this too, make the context with signal.NotifyContext.
//
// With Queue, any worker gets any record, in no order. A record whose handler fails comes again later while the worker
// goes on, and in the end becomes a dead letter.
type Worker struct {
	Stream, Group string

	// Cluster is by default the one that the environment names.
	Cluster *Cluster
	// Member is the worker's name, unique in the group. If a worker keeps it when it restarts, it gets its shards back.
	// Default: a new name for each worker, with those of the host and of the process.
	Member string
	// Concurrency is the number of records, or batches, that are handled at the same time: of different shards, and in
	// order for each shard. Default: 1. Records has no use for more.
	Concurrency int
	// ConcurrentKeys lets records of different partition keys be handled at the same time too if they are in one shard.
	// Those of each key stay in order.
	ConcurrentKeys bool
	// BatchRecords is the largest number of records in a batch. Default: 1,000.
	BatchRecords int
	// ManualAck leaves it to the program to call Ack for each record. Otherwise a record counts as handled when the
	// function returns without an error, or the loop goes on.
	ManualAck bool
	// MaxUnackedBytes bounds the records that are delivered and not acknowledged: those in memory, and those that come
	// twice after a failure. If that many are unacknowledged, no more records come. Default: 8 MiB.
	MaxUnackedBytes int
	// MaxShards is the largest number of shards that the worker gets. Default: no limit.
	MaxShards int
	// WholeRecords delivers records in which the Kinesis Producer Library has packed others as they are in the stream.
	// Otherwise the packed ones come.
	WholeRecords bool
	// ConnectTimeout is when a new worker gives up that reaches no node. Later it connects again for as long as it takes,
	// and logs a warning each time. Default: 10 s.
	ConnectTimeout time.Duration
	// Tracing gives the handler of Run a context in the trace in which its record was written. Default: none.
	Tracing *Tracing

	// Queue tells that Group names a queue. The worker creates it if it is missing. Member, ConcurrentKeys and MaxShards
	// have no meaning then.
	Queue bool
	// Visibility is the time after which the records of a queue come again if their worker has died. A worker that lives
	// extends it. Default: that of the queue, which is 30 s for a new one.
	Visibility time.Duration
	// MaxReceives is the number of receives after which a record of a new queue becomes a dead letter; with -1, none
	// does. Default: 6.
	MaxReceives int
	// TimeLimit is the time after which a job of a queue fails, and the context of its handler is cancelled. A handler
	// that ignores this runs on without effect on the job. Default: that of the queue, if it has one.
	TimeLimit time.Duration

	// BatchWait is how long a batch of RunBatches waits until its shard has BatchRecords. The wait also ends when the shard
	// ends or is revoked, when the worker stops, and when MaxUnackedBytes is exhausted. Default: not at all.
	BatchWait time.Duration
	// Control has the worker's statistics and shard events, and pauses it. Default: none.
	Control *Control
}

// Run calls `handle` for each record until the context is done, and then returns nil. The context of `handle` has the
// same values and is cancelled only by TimeLimit, so that a record that is being handled can be finished. What `handle`
// sends to a producer with this context is stored before its record is acknowledged.
//
// If `handle` returns an error, the worker stops, and Run returns the error when the other handlers have returned. The
// record is delivered again, to this or another worker. In a queue, an error or a panic gives the record back, and the
// worker goes on: see also GiveUp, Postpone and RetryAfter.
func (w Worker) Run(ctx context.Context, handle func(context.Context, *Record) error) error {
	if handle == nil {
		return errNoHandler()
	}
	return w.run(ctx, 1, func(ctx context.Context, records []*Record) error {
		return handle(w.Tracing.continued(ctx, records[0]), records[0])
	})
}

// RunBatches is like Run for programs that handle many records in one step. A batch has the records that are there, at
// least one, and all of them are of one shard; with ConcurrentKeys, of one partition key. In a queue, they are any
// that are visible, and an error gives back all that have no outcome yet.
func (w Worker) RunBatches(ctx context.Context, handle func(context.Context, []*Record) error) error {
	if handle == nil {
		return errNoHandler()
	}
	most := w.BatchRecords
	if most == 0 {
		most = defaultBatchRecords
	}
	return w.run(ctx, most, handle)
}

// errHandlerExited is the outcome of a handler that calls runtime.Goexit, as the Fatal of a test does.
var errHandlerExited error = newError(ErrInternal, false, "the handler exited its goroutine: return an error instead, and in a "+
	"test call Fatal only after Run returns")

func errNoHandler() error { return invalid("`handle` is nil: pass a function that handles records") }

// Records returns the records in a loop, until the context is done. An error of the cluster is the last element.
//
// A record is acknowledged when the loop asks for the next one. If the loop ends by `break` or `return`, its last record
// is delivered again, to this or another worker; call Ack before if it is handled.
func (w Worker) Records(ctx context.Context) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		if err := w.checkQueue(); err != nil {
			yield(nil, err)
			return
		}
		if w.Queue {
			w.loopQueue(ctx, yield)
			return
		}
		// One record at a time needs no order by keys, and so the loop ends with its present record.
		inbox, leave, err := w.join(ctx, false, 1)
		if err != nil {
			yield(nil, err)
			return
		}
		defer leave()
		yield = w.Control.watchLoop(ctx, yield)
		one := make([]*Record, 0, 1)
		for {
			lane, records, err := inbox.take(ctx, 1, one)
			if err != nil {
				yield(nil, err)
			}
			if lane == nil || !yield(records[0], nil) {
				return
			}
			w.finish(records)
			inbox.free(lane)
		}
	}
}

func (w Worker) run(ctx context.Context, most int, handle func(context.Context, []*Record) error) error {
	if w.Concurrency < 0 || most < 0 || w.BatchWait < 0 {
		return invalid("`BatchWait`, `Concurrency` and `BatchRecords` must not be negative")
	}
	if err := w.checkQueue(); err != nil {
		return err
	}
	if w.Queue {
		return w.runQueue(ctx, most, handle)
	}
	inbox, leave, err := w.join(ctx, w.ConcurrentKeys, most)
	if err != nil {
		return err
	}
	defer leave()
	var once sync.Once
	var unstored error
	acks := &acknowledger{isManual: w.ManualAck, fail: func(_ []*Record, err error) {
		once.Do(func() { unstored = err })
		w.Control.died(err)
		inbox.fail()
	}}
	err = w.concurrently(inbox.fail, func() error { return handleAll(ctx, inbox, most, acks, handle) })
	acks.unstored.Wait()
	if err != nil {
		return err
	}
	return unstored
}

// noteSlowStop tells the log if the worker still handles records a while after the context is done. The returned
// function ends this.
func noteSlowStop(ctx context.Context, log *slog.Logger) func() {
	handled := make(chan struct{})
	unwatch := context.AfterFunc(ctx, func() {
		select {
		case <-handled:
		case <-time.After(stopNoteAfter):
			log.WarnContext(ctx, "thalweg: the worker will stop when its handlers have returned")
		}
	})
	return func() {
		unwatch()
		close(handled)
	}
}

// concurrently runs `handleAll` in each goroutine of the worker, and returns the first error. `end` ends the others.
func (w Worker) concurrently(end func(), handleAll func() error) error {
	var handlers sync.WaitGroup
	var once sync.Once
	var first error
	for range max(w.Concurrency, 1) {
		handlers.Add(1)
		go func() {
			defer handlers.Done()
			err := errHandlerExited
			defer func() {
				if err == errHandlerExited {
					// The lane of its records stays taken, and the other handlers would wait for it.
					end()
				}
				if err != nil {
					once.Do(func() { first = err })
					w.Control.died(err)
				}
			}()
			err = handleAll()
		}()
	}
	handlers.Wait()
	return first
}

func handleAll(
	ctx context.Context, inbox *inbox, most int, acks *acknowledger, handle func(context.Context, []*Record) error,
) error {
	uncancelled := context.WithoutCancel(ctx)
	for {
		// A new slice each time, because a handler may keep it.
		lane, records, err := inbox.take(ctx, most, nil)
		if lane == nil {
			return err
		}
		writes := &forwarded{Context: uncancelled}
		if err := handle(writes, records); err != nil {
			inbox.control.handlerFailed(len(records))
			// The lane stays taken: its next record must not be handled before this one.
			inbox.fail()
			return err
		}
		acks.whenStored(records, writes.end())
		inbox.free(lane)
	}
}

func (w Worker) finish(records []*Record) {
	if !w.ManualAck {
		for _, record := range records {
			record.Ack()
		}
	}
}

// join joins the group. The returned function leaves it.
func (w Worker) join(ctx context.Context, byKey bool, batchRecords int) (*inbox, func(), error) {
	if w.MaxUnackedBytes < 0 || w.MaxShards < 0 || int64(w.MaxShards) > math.MaxUint32 {
		return nil, nil, invalid("`MaxUnackedBytes` and `MaxShards` must not be negative, and `MaxShards` must be below 2^32")
	}
	found, err := w.Cluster.open()
	if err != nil {
		return nil, nil, err
	}
	inbox := newInbox(byKey)
	if batchRecords > 1 {
		inbox.batchRecords, inbox.batchWait = batchRecords, w.BatchWait
	}
	inbox.control = cmp.Or(w.Control, inbox.control)
	inbox.events = events{listener: inbox.control.OnShard, handlers: map[uint32]int{}}
	if err := inbox.control.attach(inbox.applyPauses); err != nil {
		return nil, nil, err
	}
	name := w.Member
	if name == "" {
		name = inventMember()
	}
	member := &membership{
		cluster: w.Cluster,
		nodes:   found,
		inbox:   inbox,
		join: &thalwegv1.Join{
			StreamName:      w.Stream,
			Group:           w.Group,
			Member:          name,
			MaxUnackedBytes: uint64(w.MaxUnackedBytes),
			MaxShards:       uint32(w.MaxShards),
			WholeRecords:    w.WholeRecords,
			OneProcess:      w.Member == "",
			OpensBatches:    true,
			Heartbeats:      true,
			Flushes:         true,

			AcceptsLargeHeaders: true,
		},
		connectTimeout: w.ConnectTimeout,
	}
	if member.connectTimeout == 0 {
		member.connectTimeout = defaultConnectTimeout
	}
	member.start(context.WithoutCancel(ctx))
	unwatch := context.AfterFunc(ctx, inbox.stop)
	endNote := noteSlowStop(ctx, found.log)
	return inbox, func() {
		endNote()
		unwatch()
		member.leave()
		inbox.control.detach()
	}, nil
}

// inventMember returns the name of a worker to which the program gives none. The host and the process do not suffice:
// containers that share a network have the same host name, and the same process number each.
func inventMember() string {
	host, err := os.Hostname()
	if err != nil {
		host = "worker"
	}
	// A name has at most 128 bytes.
	return fmt.Sprintf("%s-%d-%08x", host[:min(len(host), 64)], os.Getpid(), rand.Uint32())
}
