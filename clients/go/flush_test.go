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
	onWait func()
}

func (c *awaitedContext) Done() <-chan struct{} {
	c.onWait()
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

func TestAScopeLearnsOnceOfAFailureThatAnotherFlushHasReported(t *testing.T) {
	ctx := context.Background()
	producer := unconnected()
	scope := producer.Scope()
	scope.Send(ctx, &Record{PartitionKey: "key"})
	producer.outbox.abandon(errSilent())
	other := producer.Flush(ctx)
	own := scope.Flush(ctx)
	if again := scope.Flush(ctx); other == nil || own == nil || again != nil {
		t.Fatal("expected two errors and a success, got", other, own, again)
	}
}

func TestAScopeIgnoresOtherRecordsAndKeepsItsOwnAfterATimeout(t *testing.T) {
	cancelled, cancel := context.WithCancel(context.Background())
	cancel()
	producer := unconnected()
	scope := producer.Scope()
	scope.TrySend(&Record{})
	scope.TrySend(&Record{PartitionKey: "key"})
	if err := producer.Scope().Flush(cancelled); err != nil {
		t.Fatal("an empty scope has failed:", err)
	}
	early := scope.Flush(cancelled)
	producer.outbox.abandon(errSilent())
	if late := scope.Flush(cancelled); !errors.Is(early, context.Canceled) || !errors.Is(late, ErrInvalidArgument) {
		t.Fatal("expected the cancellation and the first failure, got", early, late)
	}
	if err := producer.Close(); err != nil {
		t.Fatal("the failure was reported before:", err)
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
