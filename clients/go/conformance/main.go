// Command conformance is the agent of the Go library for the scenarios in tests/clients/conformance, whose README
// describes its commands and events.
package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"runtime"
	"strings"
	"sync"
	"time"

	"thalweg"
)

// timeout is longer than a busy machine needs for anything.
const timeout = time.Minute

const crashCode = 70

// errAsTold is the failure that a record has asked for.
var errAsTold = errors.New("as told")

// command is one line of the input.
type command struct {
	Do, ID, Stream, Group, Member, Key, Form string
	Shards, Keys, Records, Bytes             int
	PauseMS                                  int   `json:"pause_ms"`
	HandleMS                                 int   `json:"handle_ms"`
	ComputeMS                                int   `json:"compute_ms"`
	TimeoutMS                                int   `json:"timeout_ms"`
	CloseMS                                  int   `json:"close_ms"`
	StartMS                                  int64 `json:"start_ms"`
	BatchRecords                             int   `json:"batch_records"`
	BatchWaitMS                              int   `json:"batch_wait_ms"`
	Events                                   bool
	Only                                     []uint32
	Queue                                    *struct {
		VisibilityMS int `json:"visibility_ms"`
		MaxReceives  int `json:"max_receives"`
		TimeLimitMS  int `json:"time_limit_ms"`
	}
}

func (c command) timeout() time.Duration { return cmp.Or(millis(c.TimeoutMS), timeout) }

// compute keeps the goroutine busy.
func (c command) compute() {
	for began := time.Now(); time.Since(began) < millis(c.ComputeMS); {
	}
}

// fields are those of an event.
type fields map[string]any

// agent carries out commands.
type agent struct {
	output sync.Mutex
	// Those that are being carried out.
	commands sync.WaitGroup
	// How to stop each worker.
	workers map[string]context.CancelFunc
	// What has the statistics of each command.
	watched sync.Map
}

func main() {
	agent := &agent{workers: map[string]context.CancelFunc{}}
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		var given command
		if err := json.Unmarshal(lines.Bytes(), &given); err != nil {
			log.Fatalf("%s: %v", lines.Text(), err)
		}
		agent.start(given)
	}
	for _, stop := range agent.workers {
		stop()
	}
	agent.commands.Wait()
}

// start carries out a command in the background, and reports its end.
func (a *agent) start(given command) {
	ctx := context.Background()
	var carryOut func() error
	switch given.Do {
	case "create_stream":
		carryOut = func() error {
			_, err := thalweg.Streams{Timeout: timeout}.Create(ctx, given.Stream, thalweg.StreamSettings{Shards: given.Shards})
			return err
		}
	case "create_group":
		carryOut = func() error {
			_, err := thalweg.Groups{Timeout: given.timeout()}.Create(ctx, given.Stream, given.Group, thalweg.TrimHorizon)
			return err
		}
	case "produce":
		carryOut = func() error { return a.produce(ctx, given) }
	case "follow":
		carryOut = func() error { return a.follow(ctx, given) }
	case "put":
		carryOut = func() error { return a.put(ctx, given) }
	case "work":
		ctx, stop := context.WithCancel(ctx)
		a.workers[given.ID] = stop
		carryOut = func() error { return a.work(ctx, given) }
	case "pause", "resume", "stats":
		a.control(given)
		return
	case "stop":
		// The end of the worker is reported with its own id.
		a.workers[given.ID]()
		return
	default:
		log.Fatalf("unknown command %q", given.Do)
	}
	a.commands.Add(1)
	go func() {
		defer a.commands.Done()
		if err := carryOut(); errors.Is(err, errAsTold) {
			a.report(given, "died", fields{})
		} else if err != nil {
			a.report(given, "error", failure(err))
		} else if given.Do != "put" {
			a.report(given, "done", fields{})
		}
	}()
}

func (a *agent) control(given command) {
	found, _ := a.watched.LoadOrStore(given.ID, &thalweg.Monitor{})
	switch given.Do {
	case "pause":
		found.(*thalweg.Control).Pause(given.Only...)
	case "resume":
		found.(*thalweg.Control).Resume(given.Only...)
	}
	stats := found.(interface{ Stats() thalweg.Stats }).Stats()
	a.report(given, "stats", fields{
		"node": stats.Node, "problem": stats.Problem, "retries": stats.Retries, "records": stats.Records,
		"failures": stats.Failures, "buffered_bytes": stats.BufferedBytes, "lag_ms": stats.Lag.Milliseconds(),
	})
}

func millis(count int) time.Duration { return time.Duration(count) * time.Millisecond }

func (a *agent) follow(ctx context.Context, given command) error {
	reader := thalweg.Reader{Stream: given.Stream, Start: time.UnixMilli(max(given.StartMS, 1)), Follow: true}
	reader.Timeout = given.timeout()
	reader.Monitor = &thalweg.Monitor{}
	a.watched.Store(given.ID, reader.Monitor)
	for record, err := range reader.Records(ctx) {
		if err != nil {
			return err
		}
		a.report(given, "read", fields{"data": strings.TrimRight(string(record.Data), " ")})
		given.compute()
		if given.Records--; given.Records == 0 {
			break
		}
	}
	return nil
}

func (a *agent) produce(ctx context.Context, given command) error {
	producer := thalweg.Producer{Stream: given.Stream, Timeout: given.timeout()}
	a.watched.Store(given.ID, &producer)
	results := make(chan *thalweg.Result, given.Records)
	go func() {
		for n := range given.Records {
			results <- producer.Send(ctx, &thalweg.Record{
				PartitionKey: fmt.Sprintf("%s-%d", given.ID, n%given.Keys),
				Data:         fmt.Appendf(nil, "%-*s", given.Bytes, fmt.Sprintf("%s %d", given.ID, n)),
			})
			time.Sleep(time.Duration(given.PauseMS) * time.Millisecond)
		}
		if given.CloseMS > 0 {
			closing, cancel := context.WithTimeout(ctx, millis(given.CloseMS))
			defer cancel()
			// The results report the failures.
			_ = producer.Shutdown(closing)
		}
	}()
	// A record of an unavailable shard must not delay the reports of later ones.
	var reports sync.WaitGroup
	for n := range given.Records {
		result := <-results
		reports.Add(1)
		go func() {
			defer reports.Done()
			a.reportWrite(ctx, given, n, result)
		}()
	}
	reports.Wait()
	return producer.Close()
}

func (a *agent) reportWrite(ctx context.Context, given command, n int, result *thalweg.Result) {
	position, err := result.Get(ctx)
	if err != nil {
		event := failure(err)
		event["n"] = n
		a.report(given, "failed", event)
		return
	}
	a.report(given, "written", fields{"n": n, "shard": position.Shard, "sequence_number": position.SequenceNumber})
}

func (a *agent) put(ctx context.Context, given command) error {
	producer := thalweg.Producer{Stream: given.Stream, Timeout: timeout}
	defer producer.Close()
	data := []byte(strings.Repeat(" ", given.Bytes))
	result := producer.Send(ctx, &thalweg.Record{PartitionKey: given.Key, Data: data})
	if _, err := result.Get(ctx); err != nil {
		return err
	}
	a.reportWrite(ctx, given, 0, result)
	return nil
}

func (a *agent) work(ctx context.Context, given command) error {
	worker := thalweg.Worker{
		Stream: given.Stream, Group: given.Group, Member: given.Member,
		Concurrency: 16, ConnectTimeout: given.timeout(), ManualAck: given.Form == "collect",
		BatchRecords: given.BatchRecords, BatchWait: millis(given.BatchWaitMS), Control: &thalweg.Control{},
	}
	a.watched.Store(given.ID, worker.Control)
	collected := map[uint32][]*thalweg.Record{}
	if given.Events {
		worker.Control.OnShard = func(_ context.Context, event thalweg.ShardEvent) error {
			a.report(given, "shard", fields{"kind": event.Kind, "shard": event.Shard})
			for _, record := range collected[event.Shard] {
				record.Ack()
			}
			delete(collected, event.Shard)
			return nil
		}
	}
	if queue := given.Queue; queue != nil {
		worker.Queue, worker.Group, worker.Member = true, given.Stream, ""
		worker.Visibility = time.Duration(queue.VisibilityMS) * time.Millisecond
		worker.TimeLimit = time.Duration(queue.TimeLimitMS) * time.Millisecond
		worker.MaxReceives = cmp.Or(queue.MaxReceives, -1)
	}
	handleAll := func(_ context.Context, records []*thalweg.Record) error {
		if given.Events {
			a.report(given, "batch", fields{"shard": records[0].Shard, "records": len(records)})
		}
		for _, record := range records {
			a.report(given, "handled", fields{
				"shard": record.Shard, "sequence_number": record.SequenceNumber, "token": record.Token,
				"key": record.PartitionKey, "data": strings.TrimRight(string(record.Data), " "),
				"receive_count": record.ReceiveCount,
			})
		}
		misbehave(string(records[0].Data))
		given.compute()
		time.Sleep(time.Duration(given.HandleMS) * time.Millisecond)
		return failureFor(string(records[0].Data))
	}
	handle := func(ctx context.Context, record *thalweg.Record) error {
		return handleAll(ctx, []*thalweg.Record{record})
	}
	switch given.Form {
	case "", "shards":
		return worker.Run(ctx, handle)
	case "keys":
		worker.Concurrency, worker.ConcurrentKeys = 8, true
		return worker.Run(ctx, handle)
	case "loop", "collect":
		for record, err := range worker.Records(ctx) {
			if err != nil {
				return err
			}
			if worker.ManualAck {
				collected[record.Shard] = append(collected[record.Shard], record)
			}
			if err := handle(ctx, record); err != nil {
				return err
			}
		}
		return nil
	case "batches", "key_batches":
		worker.ConcurrentKeys = given.Form == "key_batches"
		return worker.RunBatches(ctx, handleAll)
	default:
		log.Fatalf("unknown form %q", given.Form)
		return nil
	}
}

// misbehave does what the beginning of the data asks for.
func misbehave(data string) {
	switch kind, _, _ := strings.Cut(data, " "); kind {
	case "print":
		fmt.Println("# as told")
	case "crash":
		os.Exit(crashCode)
	case "hang":
		select {}
	case "cancel":
		runtime.Goexit()
	}
}

// failureFor returns the error that a record asks its handler for.
func failureFor(data string) error {
	switch {
	case strings.HasPrefix(data, "fail"):
		return errAsTold
	case strings.HasPrefix(data, "hopeless"):
		return thalweg.GiveUp(errAsTold)
	default:
		return nil
	}
}

// failure returns the fields of an error.
func failure(err error) fields {
	var failed *thalweg.Error
	if !errors.As(err, &failed) {
		log.Fatalf("the library has returned an error of another type: %v", err)
	}
	return fields{"reason": failed.Reason, "perhaps_applied": failed.PerhapsApplied, "message": failed.Message}
}

// report writes an event.
func (a *agent) report(of command, event string, fields fields) {
	fields["event"], fields["id"] = event, of.ID
	a.output.Lock()
	defer a.output.Unlock()
	if err := json.NewEncoder(os.Stdout).Encode(fields); err != nil {
		log.Fatal(err)
	}
}
