package thalweg_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"thalweg"
	"thalweg/internal/thalwegv1"
)

var errHandler = errors.New("the handler has failed")

// read returns the next records, all acknowledged.
func read(t *testing.T, worker thalweg.Worker, number int) []string {
	t.Helper()
	ctx, stop := context.WithCancel(limited(t))
	defer stop()
	var texts []string
	for record, err := range worker.Records(ctx) {
		if err != nil {
			t.Fatal(err)
		}
		texts = append(texts, string(record.Data))
		if len(texts) == number {
			stop()
		}
	}
	return texts
}

func TestRecordsArriveInOrderAndARestartedWorkerGoesOn(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 1)
	var texts, lines []string
	for number := range 200 {
		texts = append(texts, fmt.Sprintf("record %d", number))
		lines = append(lines, "key:"+texts[number])
	}
	cluster.put(t, stream, lines...)
	worker := cluster.worker(stream, "one")
	if got := read(t, worker, 120); !slices.Equal(got, texts[:120]) {
		t.Fatal(got)
	}
	if got := read(t, worker, 80); !slices.Equal(got, texts[120:]) {
		t.Fatal(got)
	}
	group, err := cluster.groups().Describe(limited(t), stream, "readers")
	if err != nil || len(group.Shards) != 1 || group.Shards[0].State != "free" || group.Shards[0].RecordsBehind != 0 {
		t.Fatal(group, err)
	}
}

func (c *devCluster) worker(stream, member string) thalweg.Worker {
	return thalweg.Worker{
		Stream: stream, Group: "readers", Cluster: &c.Cluster, Member: member, ConnectTimeout: patience,
	}
}

func expect(t *testing.T, got []string, expected ...string) {
	t.Helper()
	if !slices.Equal(got, expected) {
		t.Fatalf("%q: expected %q", got, expected)
	}
}

func TestARecordHasWhatWasWritten(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 1)
	cluster.put(t, stream, "customer 7:grüße")
	worker := cluster.worker(stream, "one")
	for record, err := range worker.Records(limited(t)) {
		if err != nil {
			t.Fatal(err)
		}
		expect(t, []string{record.PartitionKey, string(record.Data), record.ExplicitHashKey}, "customer 7", "grüße", "")
		if record.Shard != 0 || record.Token == 0 || time.Since(record.Arrived).Abs() > patience {
			t.Fatal(record)
		}
		break
	}
}

func TestARecordWhoseLoopBodyEndsTheLoopIsDeliveredAgain(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 1)
	cluster.put(t, stream, "key:a", "key:b", "key:c")
	worker := cluster.worker(stream, "one")
	for record, err := range worker.Records(limited(t)) {
		if err != nil || string(record.Data) == "b" {
			break
		}
	}
	expect(t, read(t, worker, 2), "b", "c")
}

func TestAPositionMovesOnlyWhenAllEarlierRecordsAreAcknowledged(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 1)
	cluster.put(t, stream, "key:a", "key:b", "key:c")
	worker := cluster.worker(stream, "one")
	worker.ManualAck = true
	var records []*thalweg.Record
	for record, err := range worker.Records(limited(t)) {
		if err != nil {
			t.Fatal(err)
		}
		if records = append(records, record); len(records) == 3 {
			records[2].Ack()
			records[0].Ack()
			break
		}
	}
	worker.ManualAck = false
	expect(t, read(t, worker, 2), "b", "c")
}

func TestAnErrorOfAHandlerEndsTheRunAndTheRecordIsDeliveredAgain(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 1)
	cluster.put(t, stream, "key:a", "key:b", "key:c")
	worker := cluster.worker(stream, "one")
	worker.Concurrency = 3
	var handled []string
	err := worker.Run(limited(t), func(_ context.Context, record *thalweg.Record) error {
		handled = append(handled, string(record.Data))
		if string(record.Data) == "b" {
			return errHandler
		}
		return nil
	})
	if !errors.Is(err, errHandler) {
		t.Fatal(err)
	}
	expect(t, handled, "a", "b")
	expect(t, read(t, worker, 2), "b", "c")
}

func TestAHandlerThatEndsItsGoroutineEndsTheRun(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 1)
	cluster.put(t, stream, "key:a", "key:b")
	worker := cluster.worker(stream, "one")
	worker.Concurrency = 2
	err := worker.Run(limited(t), func(context.Context, *thalweg.Record) error {
		// Fatal of a test does this.
		runtime.Goexit()
		return nil
	})
	checkError(t, err, thalweg.ErrInternal, false, "exited its goroutine")
	expect(t, read(t, worker, 2), "a", "b")
}

func TestARecordThatIsBeingHandledIsFinishedWhenTheWorkerStops(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 1)
	cluster.put(t, stream, "key:a", "key:b")
	worker := cluster.worker(stream, "one")
	ctx, stop := context.WithCancel(limited(t))
	defer stop()
	err := worker.Run(ctx, func(ctx context.Context, _ *thalweg.Record) error {
		stop()
		return ctx.Err()
	})
	if err != nil {
		t.Fatal(err)
	}
	expect(t, read(t, worker, 1), "b")
}

func TestABatchHasTheRecordsThatAreThere(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 1)
	cluster.put(t, stream, strings.Split(strings.Repeat("key:a,", 499)+"key:b", ",")...)
	worker := cluster.worker(stream, "one")
	worker.BatchRecords = 200
	ctx, stop := context.WithCancel(limited(t))
	defer stop()
	var sizes []int
	err := worker.RunBatches(ctx, func(_ context.Context, records []*thalweg.Record) error {
		sizes = append(sizes, len(records))
		if string(records[len(records)-1].Data) == "b" {
			stop()
		}
		return nil
	})
	if err != nil || len(sizes) > 20 || slices.Max(sizes) > 200 {
		t.Fatal(sizes, err)
	}
}

// notes are what several workers have handled.
type notes struct {
	mu    sync.Mutex
	count int
	of    map[string][]string
}

func (n *notes) handle(_ context.Context, record *thalweg.Record) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.count++
	// On a busy machine a shard may be lost and come again; what counts is the first delivery.
	if !slices.Contains(n.of[record.PartitionKey], string(record.Data)) {
		n.of[record.PartitionKey] = append(n.of[record.PartitionKey], string(record.Data))
	}
	return nil
}

func (n *notes) handled() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.count
}

func TestWorkersShareAStreamAndEachKeyStaysInOrder(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 4)
	ctx, stop := context.WithCancel(limited(t))
	defer stop()
	var running sync.WaitGroup
	start := func(member string, notes *notes) {
		worker := cluster.worker(stream, member)
		worker.Concurrency, worker.ConcurrentKeys = 8, member == "two"
		running.Add(1)
		go func() {
			defer running.Done()
			if err := worker.Run(ctx, notes.handle); err != nil {
				t.Error(err)
			}
		}()
	}
	producer := closed(t, &thalweg.Producer{Stream: stream, Cluster: &cluster.Cluster})
	put := func(from, to int) {
		for number := from; number < to; number++ {
			for key := range 40 {
				producer.Send(ctx, record(fmt.Sprint("key ", key), fmt.Sprint(number)))
			}
		}
		if err := producer.Flush(ctx); err != nil {
			t.Fatal(err)
		}
	}
	shards := func() map[string]int {
		group, err := cluster.groups().Describe(ctx, stream, "readers")
		if err != nil {
			t.Fatal(err)
		}
		found := map[string]int{}
		for _, member := range group.Members {
			found[member.Name] = len(member.Shards)
		}
		return found
	}

	first, second := &notes{of: map[string][]string{}}, &notes{of: map[string][]string{}}
	start("one", first)
	put(0, 10)
	eventually(t, func() bool { return first.handled() >= 400 })
	start("two", second)
	eventually(t, func() bool { return maps.Equal(shards(), map[string]int{"one": 2, "two": 2}) })
	put(10, 20)
	eventually(t, func() bool { return second.handled() > 0 && first.handled()+second.handled() >= 800 })
	stop()
	running.Wait()
	for key, numbers := range second.of {
		first.of[key] = append(first.of[key], numbers...)
	}
	var expected []string
	for number := range 20 {
		expected = append(expected, fmt.Sprint(number))
	}
	for key := range 40 {
		expect(t, slices.Compact(first.of[fmt.Sprint("key ", key)]), expected...)
	}
}

func TestASecondWorkerOfTheSameNameReplacesTheFirst(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 1)
	cluster.put(t, stream, "key:a")
	worker := cluster.worker(stream, "one")
	ctx, stop := context.WithCancel(limited(t))
	defer stop()
	var newer sync.WaitGroup
	defer newer.Wait()
	for _, err := range worker.Records(ctx) {
		if err != nil {
			checkError(t, err, thalweg.ErrTakenOver, false, "give each worker its own name")
			stop()
			return
		}
		newer.Add(1)
		go func() {
			defer newer.Done()
			_ = worker.Run(ctx, func(context.Context, *thalweg.Record) error { return nil })
		}()
	}
	t.Fatal("the first worker was not replaced")
}

func TestAWorkerGoesOnWhereItsGroupIsMovedTo(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 1)
	cluster.put(t, stream, "key:a", "key:b")
	worker := cluster.worker(stream, "one")
	var texts []string
	for record, err := range worker.Records(limited(t)) {
		if err != nil {
			t.Fatal(err)
		}
		if texts = append(texts, string(record.Data)); len(texts) == 4 {
			break
		}
		if len(texts) == 2 {
			record.Ack()
			groups := cluster.groups()
			if _, err := groups.Seek(limited(t), stream, "readers", thalweg.TrimHorizon); err != nil {
				t.Fatal(err)
			}
		}
	}
	expect(t, texts, "a", "b", "a", "b")
}

func TestAWorkerWithoutANameGetsOneThatNoOtherProcessHas(t *testing.T) {
	t.Parallel()
	cluster, joins := groupCluster(t, nil)
	join := func(member string) *thalwegv1.Join {
		ctx, stop := context.WithCancel(limited(t))
		ended := make(chan error)
		go func() {
			ended <- thalweg.Worker{Stream: "orders", Group: "billing", Cluster: cluster, Member: member}.Run(ctx, nothing)
		}()
		joined := <-joins
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		return joined
	}
	// Host name and process number may be those of a worker in another container.
	random := regexp.MustCompile(fmt.Sprintf(`-%d-([0-9a-f]{8})$`, os.Getpid()))
	one, other := random.FindStringSubmatch(join("").GetMember()), random.FindStringSubmatch(join("").GetMember())
	if one == nil || other == nil || one[1] == other[1] {
		t.Fatal(one, other)
	}
	// Only a worker with a given name may return under it.
	if given := join("one"); given.GetMember() != "one" || given.GetOneProcess() || !join("").GetOneProcess() {
		t.Fatal(given)
	}
}

func TestTheLogSaysWhatAWorkerWithoutAShardWaitsFor(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 1)
	ctx, stop := context.WithCancel(limited(t))
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	start := func(worker thalweg.Worker) {
		running.Add(1)
		go func() {
			defer running.Done()
			if err := worker.Run(ctx, nothing); err != nil {
				t.Error(err)
			}
		}()
	}
	start(cluster.worker(stream, "one"))
	eventually(t, func() bool {
		group, err := cluster.groups().Describe(ctx, stream, "readers")
		return err == nil && len(group.Members) == 1
	})
	said, log := io.Pipe()
	two := cluster.worker(stream, "two")
	two.Cluster = &thalweg.Cluster{Endpoints: cluster.Endpoints, Logger: slog.New(slog.NewTextHandler(log, nil))}
	start(two)
	lines := bufio.NewScanner(said)
	if !lines.Scan() || !strings.Contains(lines.Text(), "shard 0: read by `one`; there are more workers than shards") {
		t.Fatal(lines.Text())
	}
	go func() { _, _ = io.Copy(io.Discard, said) }()
}
