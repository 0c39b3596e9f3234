package thalweg_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"thalweg"
	"thalweg/internal/thalwegv1"
)

// fakeQueue is a node with one queue. Each text is a record and its receipt. Commas divide packed records.
type fakeQueue struct {
	thalwegv1.UnimplementedQueueServiceServer
	mu      sync.Mutex
	visible []string
	// The reasons for which the next acknowledgements fail. With `unknown`, only the outcome of their first receipt is.
	ackFailures       []string
	isFull, isGuarded bool
	timeLimitMs       uint64
	// A line for each receipt of each call.
	calls []string
}

func (q *fakeQueue) CreateQueue(context.Context, *thalwegv1.CreateQueueRequest) (*thalwegv1.CreateQueueResponse, error) {
	if q.isGuarded {
		return nil, refusal("PERMISSION_DENIED")
	}
	return &thalwegv1.CreateQueueResponse{}, nil
}

func (q *fakeQueue) Receive(_ context.Context, request *thalwegv1.ReceiveRequest) (*thalwegv1.ReceiveResponse, error) {
	time.Sleep(10 * time.Millisecond)
	q.mu.Lock()
	defer q.mu.Unlock()
	response := &thalwegv1.ReceiveResponse{VisibilityMs: 600_000, Full: q.isFull, TimeLimitMs: q.timeLimitMs}
	if request.VisibilityMs != nil {
		response.VisibilityMs = request.GetVisibilityMs()
	}
	limit := int(request.GetLimit())
	if slices.Contains(q.visible, "alone") {
		limit = 1
	}
	for ; len(q.visible) > 0 && len(response.Records) < limit; q.visible = q.visible[1:] {
		received := &thalwegv1.ReceivedRecord{Receipt: q.visible[0], ReceiveCount: 2, Alone: q.visible[0] == "alone"}
		for _, part := range strings.Fields(strings.ReplaceAll(q.visible[0], ",", " ")) {
			received.Records = append(received.Records, &thalwegv1.WorkRecord{Data: []byte(part)})
		}
		response.Records = append(response.Records, received)
	}
	return response, nil
}

func (q *fakeQueue) Ack(_ context.Context, request *thalwegv1.AckRequest) (*thalwegv1.ReceiptsResponse, error) {
	response := q.note(request.GetReceipts(), "ack")
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.ackFailures) == 0 {
		return response, nil
	}
	reason := q.ackFailures[0]
	if q.ackFailures = q.ackFailures[1:]; reason != "unknown" {
		return nil, refusal(reason)
	}
	response.Failed = []*thalwegv1.FailedReceipt{{Failure: thalwegv1.ReceiptFailure_RECEIPT_FAILURE_UNKNOWN}}
	return response, nil
}

func (q *fakeQueue) Extend(_ context.Context, request *thalwegv1.ExtendRequest) (*thalwegv1.ReceiptsResponse, error) {
	return q.note(request.GetReceipts(), fmt.Sprint("extend by ", request.GetVisibilityMs())), nil
}

func (q *fakeQueue) Reject(_ context.Context, request *thalwegv1.RejectRequest) (*thalwegv1.ReceiptsResponse, error) {
	what := "retry"
	if request.GetGiveUp() {
		what = "give up"
	} else if request.GetUnhandled() {
		what = fmt.Sprint("postpone by ", request.GetDelayMs())
	} else if request.DelayMs != nil {
		what = fmt.Sprint("retry after ", request.GetDelayMs())
	}
	reason, _, _ := strings.Cut(request.GetReason(), "\n")
	return q.note(request.GetReceipts(), fmt.Sprintf("%s (%s)", what, reason)), nil
}

func (q *fakeQueue) note(receipts []string, what string) *thalwegv1.ReceiptsResponse {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, receipt := range receipts {
		q.calls = append(q.calls, receipt+": "+what)
	}
	return &thalwegv1.ReceiptsResponse{}
}

// seen returns the calls in the order of their receipts, and then what is still visible.
func (q *fakeQueue) seen() []string {
	q.mu.Lock()
	defer q.mu.Unlock()
	return append(slices.Sorted(slices.Values(q.calls)), q.visible...)
}

func (q *fakeQueue) expect(t *testing.T, err error, wanted ...string) {
	t.Helper()
	if err != nil || !slices.Equal(q.seen(), wanted) {
		t.Fatalf("%v\n%q", err, q.seen())
	}
}

// worker starts the node, and returns a worker for it with the context that stops it.
func (q *fakeQueue) worker(t *testing.T) (thalweg.Worker, context.Context, context.CancelFunc) {
	t.Helper()
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	thalwegv1.RegisterQueueServiceServer(server, q)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	cluster := &thalweg.Cluster{Endpoints: []string{listener.Addr().String()}, Logger: slog.New(slog.DiscardHandler)}
	ctx, stop := context.WithCancel(limited(t))
	return thalweg.Worker{Stream: "orders", Group: "mail", Queue: true, Cluster: cluster, ConnectTimeout: patience}, ctx, stop
}

func TestAFailureRejectsItsRecordOfAQueueAndTheWorkerGoesOn(t *testing.T) {
	node := &fakeQueue{visible: []string{"a", "b", "c", "d", "e", "f"}}
	worker, ctx, stop := node.worker(t)
	err := worker.Run(ctx, func(_ context.Context, record *thalweg.Record) error {
		switch string(record.Data) {
		case "a":
			return fmt.Errorf("receive %d \xff", record.ReceiveCount)
		case "b":
			return thalweg.RetryAfter(time.Minute, errors.New("busy"))
		case "c":
			return fmt.Errorf("mail: %w", thalweg.GiveUp(errors.New("not JSON")))
		case "d":
			panic("no address")
		case "e":
			return thalweg.Postpone(time.Second)
		}
		stop()
		return nil
	})
	node.expect(t, err, "a: retry (receive 2 ?)", "b: retry after 60000 (busy)", "c: give up (mail: not JSON)",
		"d: retry (panic: no address)", "e: postpone by 1000 (the handler rejected the record)", "f: ack")
}

func TestSlowHandlersKeepTheirRecordsOfAQueueHiddenAndGetNoMore(t *testing.T) {
	node := &fakeQueue{visible: []string{"a", "b", "c"}}
	worker, ctx, stop := node.worker(t)
	worker.Visibility, worker.Concurrency = time.Second, 2
	err := worker.Run(ctx, func(context.Context, *thalweg.Record) error {
		eventually(t, func() bool { return strings.Count(strings.Join(node.seen(), ""), "b: extend") >= 2 })
		stop()
		return nil
	})
	wanted := []string{"a: ack", "a: extend by 1000", "b: ack", "b: extend by 1000", "c"}
	if seen := slices.Compact(node.seen()); err != nil || !slices.Equal(seen, wanted) {
		t.Fatal(err, seen)
	}
}

func TestAnAcknowledgementToAQueueIsRepeatedUntilItsOutcomeIsKnown(t *testing.T) {
	node := &fakeQueue{visible: []string{"a"}, ackFailures: []string{"UNAVAILABLE", "unknown"}}
	worker, ctx, stop := node.worker(t)
	err := worker.Run(ctx, func(context.Context, *thalweg.Record) error { stop(); return nil })
	node.expect(t, err, "a: ack", "a: ack", "a: ack")
}

func TestPackedRecordsOfAQueueAreAcknowledgedTogetherAlsoWhenTheWorkerStops(t *testing.T) {
	node := &fakeQueue{visible: []string{",", "a,b", "c"}}
	worker, ctx, stop := node.worker(t)
	handled := ""
	for record, err := range worker.Records(ctx) {
		if err != nil {
			t.Fatal(err)
		}
		handled += string(record.Data)
		stop()
	}
	if node.expect(t, nil, ",: ack", "a,b: ack", "c"); handled != "ab" {
		t.Fatal(handled)
	}
}

func TestAFailedBatchOfAQueueRejectsTheRecordsWithoutAnOutcome(t *testing.T) {
	node := &fakeQueue{visible: []string{"a", "b", "c"}}
	worker, ctx, stop := node.worker(t)
	err := worker.RunBatches(ctx, func(_ context.Context, records []*thalweg.Record) error {
		stop()
		records[0].Ack()
		return errors.Join(records[1].Reject(thalweg.GiveUp(errors.New("empty"))), errors.New("full"))
	})
	node.expect(t, err, "a: ack", "b: give up (empty)", "c: retry (full)")
}

func TestALoopThatEndsEarlyGivesItsRecordBackToTheQueue(t *testing.T) {
	node := &fakeQueue{visible: []string{"a", "b"}}
	worker, ctx, _ := node.worker(t)
	var err error
	for _, err = range worker.Records(ctx) {
		break
	}
	node.expect(t, err, "a: retry after 0 (the worker stopped before the record was acknowledged)", "b")
}

func TestAWorkerThatMayNotCreateItsQueueWorksAndTellsOnceThatItIsFull(t *testing.T) {
	node := &fakeQueue{visible: []string{"a", "b"}, isFull: true, isGuarded: true}
	worker, ctx, stop := node.worker(t)
	var log bytes.Buffer
	worker.Cluster.Logger = slog.New(slog.NewTextHandler(&log, nil))
	err := worker.Run(ctx, func(_ context.Context, record *thalweg.Record) error {
		if string(record.Data) == "b" {
			stop()
		}
		return nil
	})
	if node.expect(t, err, "a: ack", "b: ack"); strings.Count(log.String(), "the queue is full") != 1 {
		t.Fatal(log.String())
	}
}

func TestAWorkerEndsIfItsQueueRefusesItsAcknowledgements(t *testing.T) {
	node := &fakeQueue{visible: []string{"a"}, ackFailures: slices.Repeat([]string{"PERMISSION_DENIED"}, 100)}
	worker, ctx, _ := node.worker(t)
	err := worker.Run(ctx, func(context.Context, *thalweg.Record) error { return nil })
	if !errors.Is(err, thalweg.ErrPermissionDenied) {
		t.Fatal(err)
	}
}

func TestSettingsWithoutAMeaningForAQueueOrAGroupAreRefused(t *testing.T) {
	for name, worker := range map[string]thalweg.Worker{
		"`Member`":         {Queue: true, Member: "m"},
		"`ConcurrentKeys`": {Queue: true, ConcurrentKeys: true},
		"`MaxShards`":      {Queue: true, MaxShards: 1},
		"`Visibility`":     {Queue: true, Visibility: 30},
		"`MaxReceives`":    {Queue: true, MaxReceives: 1001},
		"`Queue: true`":    {MaxReceives: 3},
	} {
		err := worker.Run(limited(t), func(context.Context, *thalweg.Record) error { return nil })
		if !errors.Is(err, thalweg.ErrInvalidArgument) || !strings.Contains(err.Error(), name) {
			t.Error(name, err)
		}
	}
	if err := (&thalweg.Record{}).Reject(nil); !errors.Is(err, thalweg.ErrInvalidArgument) {
		t.Error(err)
	}
}
