package thalweg_test

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"thalweg"
	"thalweg/internal/thalwegv1"
)

const overdue = "retry (the job has passed its time limit of 0.3 s)"

func (q *fakeQueue) count(call string) int { return strings.Count(strings.Join(q.seen(), "\n"), call) }

func TestASuspectRunsAloneAndStaysHiddenWhileItWaits(t *testing.T) {
	node := &fakeQueue{visible: []string{"a", "alone", "b"}, ackFailures: []string{"UNAVAILABLE"}}
	worker, ctx, stop := node.worker(t)
	worker.Visibility, worker.Concurrency = time.Second, 4
	err := worker.Run(ctx, func(_ context.Context, record *thalweg.Record) error {
		if string(record.Data) == "b" {
			stop()
			return nil
		}
		acks, extensions := node.count("a: ack"), node.count("alone: extend")
		eventually(t, func() bool { return node.count("alone: extend") > extensions })
		if string(record.Data) == "alone" && (acks != 2 || !slices.Contains(node.seen(), "b")) {
			t.Error(acks, node.seen())
		}
		return nil
	})
	if err != nil || node.count("b: ack") != 1 {
		t.Fatal(err, node.seen())
	}
}

func TestGoexitAndTheTimeLimitFailOnlyTheirJobs(t *testing.T) {
	node := &fakeQueue{visible: []string{"a", "b", "c", "d"}, timeLimitMs: 300}
	worker, ctx, stop := node.worker(t)
	cancelled := make(chan struct{})
	err := worker.Run(ctx, func(ctx context.Context, record *thalweg.Record) error {
		switch string(record.Data) {
		case "a":
			runtime.Goexit()
		case "b":
			<-ctx.Done()
			record.Ack()
			close(cancelled)
		case "c":
			<-t.Context().Done()
		default:
			<-cancelled
			stop()
		}
		return nil
	})
	node.expect(t, err, "a: retry (the handler called runtime.Goexit)", "b: "+overdue, "c: "+overdue, "d: ack")
}

func TestAWorkerEndsIfTooManyHandlersIgnoreTheirTimeLimit(t *testing.T) {
	worker, ctx, _ := (&fakeQueue{visible: slices.Repeat([]string{"a"}, 200)}).worker(t)
	worker.TimeLimit, worker.Concurrency = time.Millisecond, 20
	err := worker.Run(ctx, func(context.Context, *thalweg.Record) error { <-t.Context().Done(); return nil })
	if err == nil || !strings.Contains(err.Error(), "handlers are still running") {
		t.Fatal(err)
	}
}

func TestALoopHasTheTimeLimitToo(t *testing.T) {
	node := &fakeQueue{visible: []string{"a"}, timeLimitMs: 600_000}
	worker, ctx, stop := node.worker(t)
	worker.Visibility, worker.TimeLimit = time.Second, 300*time.Millisecond
	for range worker.Records(ctx) {
		eventually(t, func() bool { return node.count(overdue) == 1 })
		stop()
	}
	if node.count("a: ack") != 0 {
		t.Fatal(node.seen())
	}
}

func TestAFailedWriteFailsItsJobUnlessTheHandlerHasAskedForIt(t *testing.T) {
	node := &fakeQueue{visible: []string{"sent", "asked"}}
	worker, ctx, stop := node.worker(t)
	target, _ := fakeCluster(t, refused(thalwegv1.Error_INVALID_ARGUMENT, "too large"))
	producer := closed(t, &thalweg.Producer{Stream: "next", Cluster: target})
	err := worker.Run(ctx, func(ctx context.Context, record *thalweg.Record) error {
		result := producer.Send(ctx, &thalweg.Record{PartitionKey: "k"})
		if string(record.Data) == "asked" {
			_, _ = result.Get(ctx)
			stop()
		}
		return nil
	})
	node.expect(t, err, "asked: ack", "sent: retry (thalweg: too large)")
}

func TestAFailedWriteStopsTheWorkerOfAGroup(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 1)
	cluster.put(t, stream, "k:a")
	producer := closed(t, &thalweg.Producer{Stream: "missing", Cluster: &cluster.Cluster})
	worker := thalweg.Worker{Stream: stream, Group: "readers", Cluster: &cluster.Cluster}
	err := worker.Run(limited(t), func(ctx context.Context, record *thalweg.Record) error {
		producer.Send(ctx, record)
		return nil
	})
	group, _ := cluster.groups().Describe(limited(t), stream, "readers")
	if !errors.Is(err, thalweg.ErrStreamNotFound) || group.Shards[0].RecordsBehind != 1 {
		t.Fatal(err, group)
	}
}

func TestACallThatAProxyResetsIsPerhapsApplied(t *testing.T) {
	for code, name := range map[codes.Code]string{
		codes.ResourceExhausted: "ENHANCE_YOUR_CALM", codes.PermissionDenied: "INADEQUATE_SECURITY",
	} {
		cluster := unaryCluster(t, func(string) (proto.Message, error) {
			return nil, status.Error(code, "stream terminated by RST_STREAM with error code: "+name)
		})
		err := thalweg.Queues{Cluster: cluster}.Purge(limited(t), "mail")
		if failed := (*thalweg.Error)(nil); !errors.As(err, &failed) || !failed.PerhapsApplied {
			t.Error(err)
		}
	}
}
