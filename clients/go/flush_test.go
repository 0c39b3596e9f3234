package thalweg

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"
)

// unconnected returns a producer whose records wait until the test fails them.
func unconnected() *Producer {
	producer := &Producer{}
	producer.opening.Do(func() { producer.outbox = newOutbox("orders", time.Minute, 1<<20) })
	return producer
}

// awaitedContext reports when a call begins to wait.
type awaitedContext struct {
	context.Context
	onWait       func()
	isIdentified bool
}

func (c *awaitedContext) Done() <-chan struct{} {
	// The first call only identifies the caller.
	if c.isIdentified {
		c.onWait()
	}
	c.isIdentified = true
	return c.Context.Done()
}

func TestEveryFlushThatWaitsForAFailedRecordReportsIt(t *testing.T) {
	producer := unconnected()
	producer.TrySend(&Record{PartitionKey: "key"})
	var waiting sync.WaitGroup
	outcomes := make(chan error, 3)
	for range cap(outcomes) {
		waiting.Add(1)
		go func() {
			outcomes <- producer.Flush(&awaitedContext{Context: context.Background(), onWait: sync.OnceFunc(waiting.Done)})
		}()
	}
	waiting.Wait()
	producer.outbox.abandon(errSilent())
	for range cap(outcomes) {
		if err := <-outcomes; !errors.Is(err, ErrTimeout) {
			t.Error("expected the timeout, got", err)
		}
	}
	if err := producer.Close(); err != nil {
		t.Fatal("the failure was reported before:", err)
	}
}

func TestTheSenderLearnsOnceOfAFailureThatAnotherFlushHasReported(t *testing.T) {
	producer := unconnected()
	producer.Send(t.Context(), &Record{PartitionKey: "key"})
	producer.outbox.abandon(errSilent())
	other := producer.Flush(context.Background())
	own := producer.Flush(t.Context())
	if again := producer.Flush(t.Context()); other == nil || own == nil || again != nil {
		t.Fatal("expected two errors and a success, got", other, own, again)
	}
}

func TestAFlushLeavesTheFailureOfALaterRecordToTheNext(t *testing.T) {
	producer := unconnected()
	producer.TrySend(&Record{PartitionKey: "earlier"})
	first := producer.Flush(&awaitedContext{Context: context.Background(), onWait: sync.OnceFunc(func() {
		producer.TrySend(&Record{PartitionKey: "later"})
		producer.outbox.abandon(errSilent())
	})})
	if second := producer.Close(); first == nil || second == nil {
		t.Fatal("expected two errors, got", first, second)
	}
}

func TestFailuresThatWereReadDoNotDisplaceAnUnreadOne(t *testing.T) {
	producer := unconnected()
	for range failuresKept {
		_, _ = producer.Put(context.Background(), &Record{})
	}
	producer.TrySend(&Record{})
	if producer.Close() == nil {
		t.Fatal("the failure was not reported")
	}
}

func TestShutdownNamesTheCurrentProblem(t *testing.T) {
	producer := unconnected()
	result := producer.TrySend(&Record{PartitionKey: "key"})
	producer.outbox.monitor.failed(errSilent())
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	ofShutdown := producer.Shutdown(ctx)
	_, ofRecord := result.Get(context.Background())
	for _, err := range []error{ofShutdown, ofRecord} {
		if !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), errSilent().Message) {
			t.Error("expected the cancellation and the problem, got", err)
		}
	}
}
