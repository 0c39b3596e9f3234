package thalweg_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"thalweg"
)

func TestTheJobsOfABatchThatKeepsFailingAreTriedAlone(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 1)
	cluster.put(t, stream, slices.Repeat([]string{"k:job"}, 12)...)
	ctx, stop := context.WithCancel(limited(t))
	defer stop()
	worker := thalweg.Worker{Stream: stream, Group: stream, Queue: true, Cluster: &cluster.Cluster, ConnectTimeout: patience}
	calls, done := 0, 0
	err := worker.RunBatches(ctx, func(_ context.Context, records []*thalweg.Record) error {
		if records[0].ReceiveCount < 3 {
			return errors.New("one of them is bad")
		}
		calls++
		if done += len(records); done == 12 {
			stop()
		}
		return nil
	})
	if err != nil || calls != 12 {
		t.Fatal(err, calls)
	}
}

func TestAfterATimeoutBatchesStaySmallUntilCallsAreQuickAgain(t *testing.T) {
	node := &fakeQueue{visible: strings.Fields(strings.Repeat("job ", 99)), timeLimitMs: 3000}
	worker, ctx, stop := node.worker(t)
	worker.BatchRecords = 8
	sizes := make(chan int, 99)
	err := worker.RunBatches(ctx, func(job context.Context, records []*thalweg.Record) error {
		switch sizes <- len(records); {
		case len(sizes) == 1:
			<-job.Done()
		case len(sizes) == 2:
			time.Sleep(1100 * time.Millisecond)
		case len(records) == 8:
			stop()
		}
		return nil
	})
	if err != nil || !errors.Is(ctx.Err(), context.Canceled) {
		t.Fatal(err, ctx.Err())
	}
	if first := []int{<-sizes, <-sizes, <-sizes}; !slices.Equal(first, []int{8, 2, 2}) {
		t.Fatal(first)
	}
}
