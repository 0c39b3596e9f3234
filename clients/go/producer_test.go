package thalweg_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"thalweg"
	"thalweg/internal/thalwegv1"
)

func record(key, data string) *thalweg.Record {
	return &thalweg.Record{PartitionKey: key, Data: []byte(data)}
}

// checkError fails the test if the error is not of this reason, or lacks the words.
func checkError(t *testing.T, err error, reason thalweg.Reason, perhapsApplied bool, words string) {
	t.Helper()
	var failed *thalweg.Error
	if !errors.As(err, &failed) || !errors.Is(err, reason) || failed.PerhapsApplied != perhapsApplied ||
		!strings.Contains(err.Error(), words) {
		t.Fatalf("%v (%#v): expected %s, perhaps applied: %t, with %q", err, err, reason, perhapsApplied, words)
	}
}

func TestNothingIsWrittenTwiceOrOutOfOrderWhateverBreaks(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			var mu sync.Mutex
			random := rand.New(rand.NewPCG(seed, 0))
			draw := func(most int) int {
				mu.Lock()
				defer mu.Unlock()
				return random.IntN(most)
			}
			// One request in eight breaks the call, before or after it is written.
			unsteady := func(log *fakeLog, call putCall, request *thalwegv1.PutRequest) error {
				switch draw(16) {
				case 0:
					return errBroken
				case 1:
					log.write(request)
					return errBroken
				default:
					return written(log, call, request)
				}
			}
			cluster, log := fakeCluster(t, unsteady, unsteady)
			producer := closed(t, &thalweg.Producer{Stream: "orders", Cluster: cluster})
			var results []*thalweg.Result
			for n := range 1000 {
				results = append(results, producer.Send(limited(t), record(fmt.Sprint("key ", n%7), fmt.Sprint(n))))
				if draw(10) == 0 {
					time.Sleep(time.Millisecond)
				}
			}
			if err := producer.Close(); err != nil {
				t.Fatal(err)
			}
			for n, one := range results {
				position, err := one.Get(limited(t))
				if err != nil || position.SequenceNumber != fmt.Sprint(n+1) {
					t.Fatal(n, position, err)
				}
			}
			if len(log.records) != 1000 {
				t.Fatal(len(log.records), "records are written")
			}
		})
	}
}

func TestRecordsGatherWhileRequestsAreUnansweredAndFewRequestsAre(t *testing.T) {
	goOn := make(chan struct{})
	var mu sync.Mutex
	held, most := 0, 0
	cluster, log := fakeCluster(t, func(log *fakeLog, call putCall, request *thalwegv1.PutRequest) error {
		if request.GetNumber() == 1 {
			return written(log, call, request)
		}
		mu.Lock()
		defer mu.Unlock()
		held++
		most = max(most, held)
		results := log.write(request)
		go func() {
			<-goOn
			mu.Lock()
			defer mu.Unlock()
			held--
			_ = call.Send(&thalwegv1.PutResponse{Number: request.GetNumber(), Results: results})
		}()
		return nil
	})
	producer := closed(t, &thalweg.Producer{Stream: "orders", Cluster: cluster})
	// It is large, so that the producer admits all later records at once.
	if _, err := producer.Put(limited(t), record("key", string(make([]byte, 2<<20)))); err != nil {
		t.Fatal(err)
	}
	for n := range 9000 {
		producer.Send(limited(t), record("key", fmt.Sprint(n)))
		if n < 8 {
			eventually(t, func() bool { return len(log.seen()) == n+2 })
		}
	}
	close(goOn)
	if err := producer.Close(); err != nil {
		t.Fatal(err)
	}
	if most != 8 || len(log.requests) > 1+8+5 {
		t.Fatal(most, "requests were unanswered, of", len(log.requests))
	}
	for _, request := range log.requests {
		if len(request.GetRecords()) > 2000 {
			t.Fatal("a request has", len(request.GetRecords()), "records")
		}
	}
}

func TestARecordWithoutAnAnswerFailsAtItsDeadlineAsPerhapsApplied(t *testing.T) {
	cluster, _ := fakeCluster(t, func(*fakeLog, putCall, *thalwegv1.PutRequest) error {
		return nil
	})
	producer := closed(t, &thalweg.Producer{Stream: "orders", Cluster: cluster, Timeout: 5 * time.Second})
	began := time.Now()
	sent, waiting := producer.Send(limited(t), record("key", "a")), (*thalweg.Result)(nil)
	time.Sleep(50 * time.Millisecond)
	waiting = producer.Send(limited(t), record("key", "b"))
	_, err := sent.Get(limited(t))
	checkError(t, err, thalweg.ErrTimeout, true, "not written within 5s")
	_, err = waiting.Get(limited(t))
	if !errors.Is(err, thalweg.ErrTimeout) || time.Since(began) > patience {
		t.Fatal(err, time.Since(began))
	}
}

func TestANodeThatDoesNotAnswerIsLeftWhileItsRecordsHaveTime(t *testing.T) {
	hangsOnce := func(log *fakeLog, call putCall, request *thalwegv1.PutRequest) error {
		if !request.GetIsRetry() {
			return nil
		}
		return written(log, call, request)
	}
	cluster, log := fakeCluster(t, hangsOnce, hangsOnce)
	producer := closed(t, &thalweg.Producer{Stream: "orders", Cluster: cluster, Timeout: 15 * time.Second})
	if _, err := producer.Put(limited(t), record("key", "a")); err != nil || len(log.seen()) != 2 {
		t.Fatal(err, log.seen())
	}
}

func TestANodeThatIsCutOffAndGivesUpOnAllRecordsIsLeft(t *testing.T) {
	// The first node that gets a request is the one.
	var cutOff atomic.Int64
	answerOf := func(node int64) answer {
		return func(log *fakeLog, call putCall, request *thalwegv1.PutRequest) error {
			cutOff.CompareAndSwap(0, node)
			if cutOff.Load() != node {
				return written(log, call, request)
			}
			response := &thalwegv1.PutResponse{Number: request.GetNumber()}
			for range request.GetRecords() {
				failure := &thalwegv1.PutFailure{Reason: thalwegv1.Error_UNAVAILABLE, Message: "the shard has no leader"}
				response.Results = append(response.Results, &thalwegv1.PutResult{Failure: failure})
			}
			return call.Send(response)
		}
	}
	cluster, _ := fakeCluster(t, answerOf(1), answerOf(2))
	producer := closed(t, &thalweg.Producer{Stream: "orders", Cluster: cluster, Timeout: 6 * time.Second})
	eventually(t, func() bool {
		_, err := producer.Put(limited(t), record("key", "a"))
		return err == nil
	})
}

func TestARecordThatWasNeverSentIsNotApplied(t *testing.T) {
	cluster := &thalweg.Cluster{Endpoints: []string{unusedAddress(t)}}
	producer := closed(t, &thalweg.Producer{Stream: "orders", Cluster: cluster, Timeout: 5 * time.Second})
	_, err := producer.Put(limited(t), record("key", "a"))
	checkError(t, err, thalweg.ErrUnavailable, false, cluster.Endpoints[0])
	checkError(t, err, thalweg.ErrUnavailable, false, "THALWEG_ENDPOINT")
}

func TestARefusedRequestFailsWithItsReasonAndLaterOnesAreWritten(t *testing.T) {
	cluster, _ := fakeCluster(t, func(log *fakeLog, call putCall, request *thalwegv1.PutRequest) error {
		if string(request.GetRecords()[0].GetData()) == "bad" {
			return refused(thalwegv1.Error_INVALID_ARGUMENT, "no good")(log, call, request)
		}
		return written(log, call, request)
	})
	producer := closed(t, &thalweg.Producer{Stream: "orders", Cluster: cluster})
	for _, text := range []string{"good", "bad", "good"} {
		_, err := producer.Put(limited(t), record("key", text))
		if text == "bad" {
			checkError(t, err, thalweg.ErrInvalidArgument, false, "no good")
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

func TestANodeThatDoesNotKnowANewStreamIsNotBelieved(t *testing.T) {
	unknown := refused(thalwegv1.Error_STREAM_NOT_FOUND, "stream `orders` does not exist")
	cluster, _ := fakeCluster(t, unknown, written)
	for range 4 {
		producer := closed(t, &thalweg.Producer{Stream: "orders", Cluster: cluster})
		if _, err := producer.Put(limited(t), record("key", "a")); err != nil {
			t.Fatal(err)
		}
	}
	cluster, _ = fakeCluster(t, unknown, unknown)
	producer := closed(t, &thalweg.Producer{Stream: "orders", Cluster: cluster})
	_, err := producer.Put(limited(t), record("key", "a"))
	checkError(t, err, thalweg.ErrStreamNotFound, false, "stream `orders` does not exist")
}

func TestAProgramThatDoesNotAskForResultsLearnsOfAFailure(t *testing.T) {
	cluster, _ := fakeCluster(t, written)
	producer := closed(t, &thalweg.Producer{Stream: "orders", Cluster: cluster})
	producer.Send(limited(t), record("key", "a"))
	producer.Send(limited(t), record("", "b"))
	checkError(t, producer.Flush(limited(t)), thalweg.ErrInvalidArgument, false, "partition key has 0 characters")
	if _, err := producer.Put(limited(t), record("", "b")); err == nil {
		t.Fatal("it was written")
	}
	if err := producer.Close(); err != nil {
		t.Fatal("the program has seen it:", err)
	}
	_, err := producer.Put(limited(t), record("key", "a"))
	checkError(t, err, thalweg.ErrInvalidArgument, false, "closed")
}

func TestAFullBufferMakesSendWaitAndTrySendFail(t *testing.T) {
	goOn := make(chan struct{})
	cluster, _ := fakeCluster(t, func(log *fakeLog, call putCall, request *thalwegv1.PutRequest) error {
		<-goOn
		return written(log, call, request)
	})
	producer := closed(t, &thalweg.Producer{Stream: "orders", Cluster: cluster, MaxBufferedBytes: 10_000})
	producer.Send(limited(t), record("key", strings.Repeat("a", 9000)))
	_, err := producer.TrySend(record("key", strings.Repeat("b", 9000))).Get(limited(t))
	checkError(t, err, thalweg.ErrThrottled, false, "buffer is full")

	short, cancel := context.WithTimeout(limited(t), 50*time.Millisecond)
	defer cancel()
	waited := producer.Send(short, record("key", strings.Repeat("c", 9000)))
	if short.Err() == nil {
		t.Fatal("it did not wait")
	}
	close(goOn)
	if _, err := waited.Get(limited(t)); err != nil {
		t.Fatal(err)
	}
}

func TestARecordThatNoStreamTakesFailsAtOnce(t *testing.T) {
	producer := closed(t, &thalweg.Producer{Stream: "orders", Cluster: &thalweg.Cluster{Endpoints: []string{unusedAddress(t)}}})
	for _, one := range []struct {
		record *thalweg.Record
		words  string
	}{
		{record("", "a"), "must have 1 to 256"},
		{record(strings.Repeat("ä", 257), "a"), "257 characters"},
		{record("\xff", "a"), "not valid UTF-8"},
		{record("key", strings.Repeat("a", 10<<20)), "exceeds the maximum of 10485760"},
		{&thalweg.Record{PartitionKey: "key", ExplicitHashKey: "-1"}, "2^128 - 1"},
		{&thalweg.Record{PartitionKey: "key", ExplicitHashKey: "340282366920938463463374607431768211456"}, "2^128 - 1"},
	} {
		_, err := producer.Put(limited(t), one.record)
		checkError(t, err, thalweg.ErrInvalidArgument, false, one.words)
	}
}
