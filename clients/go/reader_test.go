package thalweg_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/prototext"

	"thalweg"
	"thalweg/internal/thalwegv1"
)

// followCall is the node's side of a call of a reader.
type followCall = thalwegv1.PlainRecordService_FollowServer

// readNode answers the calls of readers, each with the next answer. The last one answers all further calls.
type readNode struct {
	thalwegv1.UnimplementedPlainRecordServiceServer
	mu       sync.Mutex
	answers  []func(followCall) error
	requests []*thalwegv1.FollowRequest
}

func (n *readNode) Follow(request *thalwegv1.FollowRequest, call followCall) error {
	n.mu.Lock()
	answer := n.answers[min(len(n.requests), len(n.answers)-1)]
	n.requests = append(n.requests, request)
	n.mu.Unlock()
	return answer(call)
}

// seen returns the requests as text.
func (n *readNode) seen() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	var texts []string
	for _, request := range n.requests {
		// The package changes its spaces at random, so that nobody compares them.
		texts = append(texts, strings.Join(strings.Fields(prototext.MarshalOptions{}.Format(request)), " "))
	}
	return texts
}

func readCluster(t *testing.T, answers ...func(followCall) error) (*thalweg.Cluster, *readNode) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server, node := grpc.NewServer(), &readNode{answers: answers}
	thalwegv1.RegisterPlainRecordServiceServer(server, node)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	return &thalweg.Cluster{Endpoints: []string{listener.Addr().String()}}, node
}

// upTo is a position in shard 3.
func upTo(index uint64, skip uint32) *thalwegv1.FollowPosition {
	return &thalwegv1.FollowPosition{Shard: 3, NextIndex: index, SkipRecords: skip}
}

// begun is the first response of a call.
func begun(at *thalwegv1.FollowPosition) *thalwegv1.FollowResponse {
	return &thalwegv1.FollowResponse{
		StreamId: 7, Positions: []*thalwegv1.FollowPosition{at}, Ends: []*thalwegv1.FollowPosition{upTo(9, 0)},
	}
}

// page is a response with records.
func page(at *thalwegv1.FollowPosition, texts ...string) *thalwegv1.FollowResponse {
	made := &thalwegv1.FollowResponse{StreamId: 7, Positions: []*thalwegv1.FollowPosition{at}}
	for _, text := range texts {
		made.Records = append(made.Records, &thalwegv1.WorkRecord{PartitionKey: "key", Data: []byte(text), ArrivedMs: 1})
	}
	return made
}

// sends is an answer with these responses. Then the call ends.
func sends(end error, responses ...*thalwegv1.FollowResponse) func(followCall) error {
	return func(call followCall) error {
		for _, response := range responses {
			if err := call.Send(response); err != nil {
				return err
			}
		}
		return end
	}
}

// readAll returns what comes before the end of the reading, and its error.
func readAll(ctx context.Context, reader thalweg.Reader) ([]string, error) {
	var texts []string
	for record, err := range reader.Records(ctx) {
		if err != nil {
			return texts, err
		}
		texts = append(texts, string(record.Data))
	}
	return texts, nil
}

func TestAReaderGoesOnExactlyWhereACallHasBroken(t *testing.T) {
	t.Parallel()
	cluster, node := readCluster(t,
		sends(errBroken, begun(upTo(1, 0)), page(upTo(4, 2), "a", "b")),
		sends(errBroken, begun(upTo(4, 2))),
		sends(nil, begun(upTo(4, 2)), page(upTo(9, 0), "c")),
	)
	texts, err := readAll(limited(t), thalweg.Reader{Stream: "orders", Cluster: cluster, Last: 3})
	if err != nil {
		t.Fatal(err)
	}
	expect(t, texts, "a", "b", "c")
	again := `stream_name:"orders" start:{latest:true} positions:{shard:3 next_index:4 skip_records:2} stream_id:7 last:3 ` +
		`end:{now:true positions:{shard:3 next_index:9}}`
	expect(t, node.seen(), `stream_name:"orders" start:{latest:true} last:3 end:{now:true}`, again, again)
}

func TestTheSettingsOfAReaderTellWhereItBeginsAndEnds(t *testing.T) {
	t.Parallel()
	start, end := time.UnixMilli(1000), time.UnixMilli(2000)
	for expected, reader := range map[string]thalweg.Reader{
		`start:{trim_horizon:true} end:{now:true}`:                       {},
		`start:{latest:true} last:100 end:{now:true}`:                    {Last: 100},
		`start:{latest:true} last:100`:                                   {Last: 100, Follow: true},
		`start:{latest:true}`:                                            {Follow: true},
		`start:{at_timestamp_ms:1000}`:                                   {Follow: true, Start: start},
		`start:{at_timestamp_ms:1000} end:{at_timestamp_ms:2000}`:        {Start: start, End: end},
		`start:{trim_horizon:true} whole_records:true end:{now:true}`:    {WholeRecords: true},
		`start:{latest:true} last:5 end:{at_timestamp_ms:2000}`:          {Last: 5, End: end},
		`start:{trim_horizon:true} end:{at_timestamp_ms:2000}`:           {End: end},
		`start:{at_timestamp_ms:1000} whole_records:true end:{now:true}`: {Start: start, WholeRecords: true},
	} {
		cluster, node := readCluster(t, sends(nil, begun(upTo(1, 0)), page(upTo(9, 0), "a")))
		reader.Stream, reader.Cluster = "orders", cluster
		for _, err := range reader.Records(limited(t)) {
			if err != nil {
				t.Fatal(err)
			}
			break
		}
		expect(t, node.seen(), `stream_name:"orders" `+expected)
	}
	cluster, node := readCluster(t, sends(nil, begun(upTo(1, 0)), page(upTo(9, 0), "a")))
	for record, err := range (thalweg.Reader{Stream: "orders", Cluster: cluster, Follow: true}).RecordsOfShard(limited(t), 3) {
		if err != nil || record.Shard != 3 {
			t.Fatal(record, err)
		}
	}
	expect(t, node.seen(), `stream_name:"orders" start:{latest:true} shard:3`)
}

func TestAReaderRefusesSettingsThatContradictEachOther(t *testing.T) {
	t.Parallel()
	now := time.Now()
	// Nothing listens there. A call would fail for another reason.
	cluster := &thalweg.Cluster{Endpoints: []string{unusedAddress(t)}}
	for remedy, reader := range map[string]thalweg.Reader{
		"use only one of them":            {Start: now, Last: 1},
		"cannot be combined with `End`":   {End: now, Follow: true},
		"`Last` is 100001, but must be 1": {Last: 100_001},
		"`Last` is -1, but must be 1":     {Last: -1},
		"swap them":                       {Start: now, End: now.Add(-time.Second)},
		"`Timeout` must not be":           {Timeout: -1},
	} {
		reader.Stream, reader.Cluster = "orders", cluster
		_, err := readAll(limited(t), reader)
		checkError(t, err, thalweg.ErrInvalidArgument, false, remedy)
	}
	_, err := readAll(limited(t), thalweg.Reader{Cluster: cluster})
	checkError(t, err, thalweg.ErrInvalidArgument, false, "no `Stream`")
}

func TestANodeThatCannotEndReadingMustBeUpgraded(t *testing.T) {
	t.Parallel()
	older := begun(upTo(1, 0))
	older.Ends = nil
	cluster, _ := readCluster(t, sends(errBroken, older, page(upTo(2, 0), "a")))
	texts, err := readAll(limited(t), thalweg.Reader{Stream: "orders", Cluster: cluster})
	checkError(t, err, thalweg.ErrInvalidArgument, false, "upgrade the nodes")
	expect(t, texts)
}

func TestAReaderGivesUpWhenNoNodeBringsItForward(t *testing.T) {
	t.Parallel()
	first := []*thalwegv1.FollowResponse{begun(upTo(1, 0)), page(upTo(2, 0), "a")}
	hangs := func(call followCall) error {
		_ = sends(nil, first...)(call)
		<-call.Context().Done()
		return nil
	}
	for _, answers := range [][]func(followCall) error{
		{hangs},
		{sends(errBroken, first...), sends(errBroken, begun(upTo(2, 0)))},
	} {
		cluster, _ := readCluster(t, answers...)
		_, err := readAll(limited(t), thalweg.Reader{Stream: "orders", Cluster: cluster, Timeout: 300 * time.Millisecond})
		var failed *thalweg.Error
		if !errors.As(err, &failed) || failed.PerhapsApplied || !strings.Contains(err.Error(), "no node could serve the request") {
			t.Fatal(err)
		}
	}
}

func TestAReaderThatFollowsConnectsAgainForAsLongAsItTakes(t *testing.T) {
	t.Parallel()
	timeout := 500 * time.Millisecond
	// When the node is back, in milliseconds since the epoch.
	var back atomic.Int64
	cluster, _ := readCluster(t, func(call followCall) error {
		switch {
		case back.Load() == 0:
			return sends(errBroken, begun(upTo(1, 0)), page(upTo(2, 0), "a"))(call)
		case time.Now().UnixMilli() < back.Load():
			return errBroken
		default:
			return sends(nil, begun(upTo(2, 0)), page(upTo(3, 0), "b"))(call)
		}
	})
	reader := thalweg.Reader{Stream: "orders", Cluster: cluster, Follow: true, Timeout: timeout}
	var texts []string
	eventually(t, func() bool {
		for record, err := range reader.Records(limited(t)) {
			if err != nil && len(texts) == 0 {
				// A new reader does not wait for long, and the machine is busy.
				return false
			}
			if err != nil {
				t.Fatal(err)
			}
			if texts = append(texts, string(record.Data)); len(texts) == 2 {
				break
			}
			back.Store(time.Now().Add(3 * timeout).UnixMilli())
		}
		return true
	})
	expect(t, texts, "a", "b")
}

// endlessCluster sends two records to each reader, and never ends a call. The channel tells when a reader has.
func endlessCluster(t *testing.T) (*thalweg.Cluster, <-chan struct{}) {
	t.Helper()
	ended := make(chan struct{}, 10)
	cluster, _ := readCluster(t, func(call followCall) error {
		_ = sends(nil, begun(upTo(1, 0)), page(upTo(2, 0), "a", "b"))(call)
		<-call.Context().Done()
		ended <- struct{}{}
		return nil
	})
	return cluster, ended
}

func TestLeavingTheLoopEndsTheCall(t *testing.T) {
	t.Parallel()
	cluster, ended := endlessCluster(t)
	for _, err := range (thalweg.Reader{Stream: "orders", Cluster: cluster}).Records(limited(t)) {
		if err != nil {
			t.Fatal(err)
		}
		break
	}
	<-ended
}

func TestTheEndOfTheContextEndsTheCallAndTheLoop(t *testing.T) {
	t.Parallel()
	cluster, ended := endlessCluster(t)
	read := func(follows bool) []string {
		ctx, cancel := context.WithCancel(limited(t))
		defer cancel()
		var said []string
		reader := thalweg.Reader{Stream: "orders", Cluster: cluster, Follow: follows}
		for record, err := range reader.Records(ctx) {
			said = append(said, fmt.Sprint(record != nil, errors.Is(err, context.Canceled)))
			cancel()
		}
		<-ended
		return said
	}
	expect(t, read(true), "true false")
	// This one has not read all that it should.
	expect(t, read(false), "true false", "false true")
}

func TestAReaderGetsTheLastRecordsAndThoseOfATime(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 2)
	reader := thalweg.Reader{Stream: stream, Cluster: &cluster.Cluster, Timeout: patience}
	all := func(reader thalweg.Reader) []string {
		t.Helper()
		texts, err := readAll(limited(t), reader)
		if err != nil {
			t.Fatal(err)
		}
		return texts
	}
	expect(t, all(reader))
	cluster.put(t, stream, "key:a", "key:b")
	var arrived time.Time
	for record, err := range reader.Records(limited(t)) {
		if err != nil {
			t.Fatal(err)
		}
		arrived = record.Arrived
		expect(t, []string{record.PartitionKey, fmt.Sprint(record.Token), fmt.Sprint(record.SequenceNumber != "")}, "key", "0", "true")
		// Nobody waits for it.
		record.Ack()
	}
	eventually(t, func() bool { return time.Now().After(arrived.Add(2 * time.Millisecond)) })
	cluster.put(t, stream, "key:c", "key:d")

	later := arrived.Add(time.Millisecond)
	expect(t, all(reader), "a", "b", "c", "d")
	last, since, until := reader, reader, reader
	last.Last, since.Start, until.End = 3, later, later
	expect(t, all(last), "b", "c", "d")
	expect(t, all(since), "c", "d")
	expect(t, all(until), "a", "b")
	missing := reader
	missing.Stream = "missing"
	_, err := readAll(limited(t), missing)
	checkError(t, err, thalweg.ErrStreamNotFound, false, "`missing` does not exist")
}

func TestAReaderFollowsAStreamThatIsSplitWhileConnectionsBreak(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 1)
	relay := startRelay(t, cluster.Endpoints[0])
	producer := closed(t, &thalweg.Producer{Stream: stream, Cluster: &cluster.Cluster})
	send := func(from, to int) {
		for n := from; n < to; n++ {
			producer.Send(limited(t), record(fmt.Sprint("key ", n%10), fmt.Sprint(n)))
		}
		if err := producer.Flush(limited(t)); err != nil {
			t.Fatal(err)
		}
	}
	send(0, 500)
	reader := thalweg.Reader{
		Stream: stream, Cluster: &thalweg.Cluster{Endpoints: []string{relay.Addr().String()}}, Last: 500, Follow: true,
		Timeout: patience,
	}
	count := 0
	next := map[string]int{}
	for record, err := range reader.Records(limited(t)) {
		if err != nil {
			t.Fatal(err)
		}
		// Each key has every tenth number.
		number := 0
		fmt.Sscan(string(record.Data), &number)
		if number/10 != next[record.PartitionKey] {
			t.Fatal(record, number, next)
		}
		next[record.PartitionKey]++
		if count++; count == 1000 {
			break
		}
		if count%150 == 0 {
			relay.cut()
		}
		if count == 500 {
			if err := cluster.streams().SetShards(limited(t), stream, 3); err != nil {
				t.Fatal(err)
			}
			send(500, 1000)
		}
	}
}
