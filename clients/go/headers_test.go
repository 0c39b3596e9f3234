package thalweg_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"thalweg"
	"thalweg/internal/thalwegv1"
)

func withHeaders(headers ...thalweg.Header) *thalweg.Record {
	made := record("key", "data")
	made.SetHeaders(headers...)
	return made
}

func keepsHeaders(log *fakeLog, call putCall, request *thalwegv1.PutRequest) error {
	return call.Send(&thalwegv1.PutResponse{Number: request.GetNumber(), Results: log.write(request), KeepsHeaders: true})
}

// handleSome calls `handle` for the next records of a worker.
func handleSome(t *testing.T, worker thalweg.Worker, count int, handle func(context.Context, *thalweg.Record) error) {
	t.Helper()
	ctx, stop := context.WithCancel(limited(t))
	defer stop()
	succeed(t, worker.Run(ctx, func(ctx context.Context, record *thalweg.Record) error {
		if count--; count == 0 {
			stop()
		}
		return handle(ctx, record)
	}))
	if count != 0 {
		t.Fatal("records are missing: ", count)
	}
}

func TestHeadersAndTheTimeReachEveryKindOfReader(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 1)
	headers := []thalweg.Header{
		thalweg.TextHeader("type", "first"), {Name: "bytes", Value: []byte{0, 255}}, thalweg.TextHeader("empty", ""),
		{Name: "null"}, thalweg.TextHeader("type", "last"),
	}
	// A node shortens so many headers unless the worker accepts them.
	headers = append(headers, slices.Repeat([]thalweg.Header{thalweg.TextHeader("attempt", "1")}, 200)...)
	sent := withHeaders(headers...)
	sent.SetProducerTime(time.UnixMilli(-1500))
	producer := closed(t, &thalweg.Producer{Stream: stream, Cluster: &cluster.Cluster})
	for _, one := range []*thalweg.Record{sent, record("key", "plain")} {
		_, err := producer.Put(limited(t), one)
		succeed(t, err)
	}
	checked := 0
	check := func(_ context.Context, got *thalweg.Record) error {
		checked++
		wanted, last, at := headers, "last", time.UnixMilli(-1500)
		if string(got.Data) == "plain" {
			wanted, last, at = nil, "", time.Time{}
		}
		if !reflect.DeepEqual(got.Headers(), wanted) || string(got.Header("type")) != last || !got.ProducerTime().Equal(at) ||
			got.Header("null") != nil || got.BinaryKey() != nil || got.IsTombstone() {
			t.Errorf("%s: %#v at %s", got, got.Headers(), got.ProducerTime())
		}
		return nil
	}

	for got, err := range (thalweg.Reader{Stream: stream, Cluster: &cluster.Cluster, Timeout: patience}).Records(limited(t)) {
		succeed(t, err)
		succeed(t, check(limited(t), got))
	}
	if checked != 2 {
		t.Fatal(checked)
	}
	handleSome(t, cluster.worker(stream, ""), 2, check)

	queue := thalweg.Worker{Stream: stream, Group: stream + "-jobs", Queue: true, Cluster: &cluster.Cluster, ConnectTimeout: patience}
	handleSome(t, queue, 2, func(ctx context.Context, got *thalweg.Record) error {
		return thalweg.GiveUp(errors.Join(errors.New("later"), check(ctx, got)))
	})
	queues := thalweg.Queues{Cluster: &cluster.Cluster, Timeout: patience}
	letters, err := queues.DeadLetters(limited(t), queue.Group)
	succeed(t, err)
	for _, letter := range letters {
		succeed(t, queues.RestoreDeadLetter(limited(t), queue.Group, letter.SequenceNumber))
	}
	handleSome(t, queue, 2, check)
}

func TestARecordOfKafkaShowsItsBinaryKeyAndItsNulls(t *testing.T) {
	t.Parallel()
	response := page(upTo(2, 0), "", "")
	response.Records[0].BinaryKey, response.Records[1].IsTombstone = []byte{}, true
	response.Records[1].HasNullKey = true
	cluster, _ := readCluster(t, sends(nil, begun(upTo(0, 0)), response))
	var got []*thalweg.Record
	for one, err := range (thalweg.Reader{Stream: "orders", Cluster: cluster}).Records(limited(t)) {
		succeed(t, err)
		got = append(got, one)
	}
	if len(got) != 2 || got[0].BinaryKey() == nil || got[0].IsTombstone() || got[1].BinaryKey() != nil || !got[1].IsTombstone() ||
		got[0].HasNullKey() || !got[1].HasNullKey() {
		t.Fatal(got)
	}
}

func TestACopyOfARecordHasHeadersOfItsOwn(t *testing.T) {
	t.Parallel()
	original := withHeaders(thalweg.TextHeader("type", "order"))
	changed := *original
	changed.SetHeaders(append(changed.Headers(), thalweg.TextHeader("type", "refund"))...)
	if string(original.Header("type")) != "order" || string(changed.Header("type")) != "refund" {
		t.Fatal(original.Headers(), changed.Headers())
	}
}

func TestTheLimitsOfHeadersAreThoseOfTheCluster(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	producer := closed(t, &thalweg.Producer{Stream: cluster.stream(t, 1), Cluster: &cluster.Cluster})
	many := func(count int) *thalweg.Record {
		return withHeaders(slices.Repeat([]thalweg.Header{{Name: "n"}}, count)...)
	}
	named := func(name string) *thalweg.Record { return withHeaders(thalweg.Header{Name: name}) }
	large := func(bytes int) *thalweg.Record {
		made := withHeaders(thalweg.Header{Name: "n", Value: make([]byte, bytes)})
		made.SetProducerTime(time.Now())
		return made
	}
	for _, largest := range []*thalweg.Record{many(100_000), named(strings.Repeat("n", 65535)), large(1_000_000)} {
		_, err := producer.Put(limited(t), largest)
		succeed(t, err)
	}
	full := large(100)
	full.Data = make([]byte, 10<<20-100)
	for words, refused := range map[string]*thalweg.Record{
		"has 65536 bytes": named(strings.Repeat("é", 32768)), "is not valid UTF-8": named("\xff"), "exceeds the maximum": full,
	} {
		_, err := producer.Put(limited(t), refused)
		checkError(t, err, thalweg.ErrInvalidArgument, false, words)
	}
}

func TestHeadersCountTowardsTheBuffer(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	defer close(release)
	cluster, _ := fakeCluster(t, func(log *fakeLog, call putCall, request *thalwegv1.PutRequest) error {
		<-release
		return keepsHeaders(log, call, request)
	})
	producer := closed(t, &thalweg.Producer{Stream: "orders", Cluster: cluster, MaxBufferedBytes: 50_000})
	large := withHeaders(thalweg.Header{Name: "n", Value: make([]byte, 30_000)})
	producer.TrySend(large)
	_, err := producer.TrySend(large).Get(limited(t))
	checkError(t, err, thalweg.ErrThrottled, false, "buffer is full")
}

func TestAnOldNodeFailsOnlyTheRecordsThatLoseHeadersOrATime(t *testing.T) {
	t.Parallel()
	cluster, _ := fakeCluster(t, written)
	tracing := &thalweg.Tracing{Inject: func(context.Context) string { return "00-1-2-01" }}
	producer := closed(t, &thalweg.Producer{Stream: "orders", Cluster: cluster, Tracing: tracing})
	timed := record("key", "data")
	timed.SetProducerTime(time.UnixMilli(0))
	for _, one := range []*thalweg.Record{withHeaders(thalweg.Header{Name: "n"}), timed} {
		_, err := producer.Put(limited(t), one)
		checkError(t, err, thalweg.ErrInvalidArgument, true, "without its headers")
	}
	_, err := producer.Put(limited(t), withHeaders())
	succeed(t, err)
}

func TestATraceparentThatNoRequestCanCarryIsDropped(t *testing.T) {
	t.Parallel()
	cluster, log := fakeCluster(t, keepsHeaders)
	tracing := &thalweg.Tracing{Inject: func(context.Context) string { return "\xff" }}
	_, err := closed(t, &thalweg.Producer{Stream: "orders", Cluster: cluster, Tracing: tracing}).Put(limited(t), record("k", ""))
	succeed(t, err)
	expect(t, []string{log.seen()[0].GetRecords()[0].GetTraceparent()}, "")
}

func TestAHandlerRunsInTheTraceOfTheProducer(t *testing.T) {
	t.Parallel()
	// As in docs/clients/go.md.
	tracing := &thalweg.Tracing{
		Inject: func(ctx context.Context) string {
			carrier := propagation.MapCarrier{}
			propagation.TraceContext{}.Inject(ctx, carrier)
			return carrier["traceparent"]
		},
		Extract: func(ctx context.Context, traceparent string) context.Context {
			return propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{"traceparent": traceparent})
		},
	}
	cluster := open(t)
	stream := cluster.stream(t, 1)
	span := trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}, TraceFlags: trace.FlagsSampled,
	})
	producer := closed(t, &thalweg.Producer{Stream: stream, Cluster: &cluster.Cluster, Tracing: tracing})
	producer.Send(trace.ContextWithSpanContext(limited(t), span), record("key", "traced"))
	producer.Send(limited(t), record("key", "plain"))
	succeed(t, producer.Flush(limited(t)))

	for _, worker := range []thalweg.Worker{{Group: "readers"}, {Group: stream + "-jobs", Queue: true, TimeLimit: patience}} {
		worker.Stream, worker.Cluster, worker.ConnectTimeout, worker.Tracing = stream, &cluster.Cluster, patience, tracing
		seen := map[string]trace.SpanContext{}
		handleSome(t, worker, 2, func(ctx context.Context, got *thalweg.Record) error {
			seen[string(got.Data)] = trace.SpanContextFromContext(ctx)
			return nil
		})
		if !seen["traced"].Equal(span.WithRemote(true)) || seen["plain"].IsValid() {
			t.Errorf("%s: %v", worker.Group, seen)
		}
	}
}

// kafkaRecords returns records as a reader gets them: a tombstone with a binary key, one with an empty key, and one with a
// null key.
func kafkaRecords(t *testing.T) []*thalweg.Record {
	t.Helper()
	response := page(upTo(3, 0), "", "empty key", "null key")
	response.Records[0].BinaryKey, response.Records[0].IsTombstone = []byte{255}, true
	response.Records[1].BinaryKey = []byte{}
	response.Records[2].HasNullKey = true
	cluster, _ := readCluster(t, sends(nil, begun(upTo(0, 0)), response))
	var records []*thalweg.Record
	for one, err := range (thalweg.Reader{Stream: "orders", Cluster: cluster}).Records(limited(t)) {
		succeed(t, err)
		records = append(records, one)
	}
	return records
}

// forward sends records to a current node, and describes the Kafka fields that the node receives.
func forward(t *testing.T, records []*thalweg.Record) []string {
	t.Helper()
	cluster, log := fakeCluster(t, func(log *fakeLog, call putCall, request *thalwegv1.PutRequest) error {
		return call.Send(&thalwegv1.PutResponse{
			Number: request.GetNumber(), Results: log.write(request), KeepsHeaders: true, KeepsKafkaFields: true,
		})
	})
	producer := closed(t, &thalweg.Producer{Stream: "copies", Cluster: cluster})
	for _, one := range records {
		_, err := producer.Put(limited(t), one)
		succeed(t, err)
	}
	var received []string
	for _, request := range log.seen() {
		for _, one := range request.GetRecords() {
			var fields []string
			if one.BinaryKey != nil {
				fields = append(fields, fmt.Sprint("key ", one.BinaryKey))
			}
			if one.GetHasNullKey() {
				fields = append(fields, "null key")
			}
			if one.GetIsTombstone() {
				fields = append(fields, "tombstone")
			}
			received = append(received, strings.Join(fields, ", "))
		}
	}
	return received
}

func TestAForwardedRecordKeepsItsKafkaKeyAndTombstone(t *testing.T) {
	t.Parallel()
	records := kafkaRecords(t)
	records[0].SetHeaders(thalweg.TextHeader("via", "forwarder"))
	expect(t, forward(t, records), "key [255], tombstone", "key []", "null key")
}

func TestAForwardedRecordUsesTheKeyAndDataThatTheProgramSets(t *testing.T) {
	t.Parallel()
	records := kafkaRecords(t)
	records[0].Data = []byte("restored")
	records[1].PartitionKey = "other"
	records[2].PartitionKey = "other"
	expect(t, forward(t, records), "key [255]", "", "")
}

func TestAForwardedRecordFailsIfAnOldNodeDropsItsKafkaFields(t *testing.T) {
	t.Parallel()
	cluster, _ := fakeCluster(t, keepsHeaders)
	producer := closed(t, &thalweg.Producer{Stream: "copies", Cluster: cluster})
	for _, one := range kafkaRecords(t) {
		_, err := producer.Put(limited(t), one)
		checkError(t, err, thalweg.ErrInvalidArgument, true, "without its Kafka key or tombstone")
	}
}
