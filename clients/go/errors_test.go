package thalweg_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"thalweg"
	"thalweg/internal/thalwegv1"
)

func nothing(context.Context, *thalweg.Record) error { return nil }

func TestAStreamOrGroupThatDoesNotExistIsNamed(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	groups := cluster.groups()
	_, err := groups.Create(limited(t), "nothing", "readers", thalweg.TrimHorizon)
	checkError(t, err, thalweg.ErrStreamNotFound, false, "stream `nothing` does not exist")
	stream := cluster.stream(t, 1)
	_, err = groups.Describe(limited(t), stream, "other")
	checkError(t, err, thalweg.ErrGroupNotFound, false, "no consumer group `other`")
	worker := cluster.worker(stream, "one")
	worker.Group = "other"
	checkError(t, worker.Run(limited(t), nothing), thalweg.ErrGroupNotFound, false, "create it first")
	worker.Stream = "nothing"
	checkError(t, worker.Run(limited(t), nothing), thalweg.ErrStreamNotFound, false, "stream `nothing` does not exist")
	producer := closed(t, &thalweg.Producer{Stream: "nothing", Cluster: &cluster.Cluster})
	_, err = producer.Put(limited(t), record("key", "a"))
	checkError(t, err, thalweg.ErrStreamNotFound, false, "stream `nothing` does not exist")
}

func TestAnErrorNamesItsCallInTheLogsOfTheNodes(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 1)
	_, missing := cluster.groups().List(limited(t), "nothing")
	old := make(chan error)
	go func() { old <- cluster.worker(stream, "one").Run(limited(t), nothing) }()
	eventually(t, func() bool {
		group, err := cluster.groups().Describe(limited(t), stream, "readers")
		return err == nil && len(group.Members) == 1
	})
	ctx, stop := context.WithCancel(limited(t))
	defer stop()
	go func() { _ = cluster.worker(stream, "one").Run(ctx, nothing) }()
	takenOver := <-old
	checkError(t, takenOver, thalweg.ErrTakenOver, false, "")
	_, unwritten := closed(t, &thalweg.Producer{Stream: stream, Cluster: &cluster.Cluster}).
		Put(limited(t), record("key", strings.Repeat("a", 2<<20)))
	_, unsent := closed(t, &thalweg.Producer{Stream: "nothing", Cluster: &cluster.Cluster}).Put(limited(t), record("key", "a"))
	for _, err := range []error{missing, takenOver, unwritten, unsent} {
		var failed *thalweg.Error
		if !errors.As(err, &failed) || failed.RequestID == "" {
			t.Errorf("%v has no request id", err)
		}
	}
}

func TestStreamsAreCreatedListedChangedAndDeleted(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	streams := cluster.streams()
	made, err := streams.Create(limited(t), "archive", thalweg.StreamSettings{Shards: 2, Retention: 48 * time.Hour})
	if err != nil || made.Shards != 2 || made.Retention != 48*time.Hour || made.RecordBytesMax != 1<<20 {
		t.Fatal(made, err)
	}
	_, err = streams.Create(limited(t), "archive", thalweg.StreamSettings{})
	checkError(t, err, thalweg.ErrAlreadyExists, false, "archive")
	producer := closed(t, &thalweg.Producer{Stream: "archive", Cluster: &cluster.Cluster})
	_, err = producer.Put(limited(t), record("key", strings.Repeat("a", 1<<20)))
	checkError(t, err, thalweg.ErrInvalidArgument, false, "the stream's maximum of 1048576")
	for range 2 {
		// The second time, the change has begun.
		if err := streams.SetShards(limited(t), "archive", 3); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, func() bool {
		found, err := streams.Describe(limited(t), "archive")
		return err == nil && found.Shards == 3 && found.Status == "active"
	})
	isArchive := func(one thalweg.Stream) bool { return one.Name == "archive" }
	if found, err := streams.List(limited(t)); err != nil || !slices.ContainsFunc(found, isArchive) {
		t.Fatal(found, err)
	}
	if err := streams.Delete(limited(t), "archive"); err != nil {
		t.Fatal(err)
	}
	checkError(t, streams.SetShards(limited(t), "archive", 1), thalweg.ErrStreamNotFound, false, "archive")
	checkError(t, streams.SetShards(limited(t), "archive", 0), thalweg.ErrInvalidArgument, false, "at least 1")
	_, err = streams.Create(limited(t), "archive", thalweg.StreamSettings{Retention: 90 * time.Minute})
	checkError(t, err, thalweg.ErrInvalidArgument, false, "whole hours")
}

func TestGroupsAreCreatedListedMovedAndDeleted(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 1)
	groups := cluster.groups()
	hourAgo := time.Now().Add(-time.Hour)
	made, err := groups.Create(limited(t), stream, "archive", thalweg.At(hourAgo))
	if err != nil || made.StartedAt.Sub(hourAgo).Abs() > 2*time.Millisecond {
		t.Fatal(made, err)
	}
	list := func() []string {
		found, err := groups.List(limited(t), stream)
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, one := range found {
			names = append(names, one.Name)
		}
		return names
	}
	expect(t, list(), "archive", "readers")
	_, err = groups.Create(limited(t), stream, "archive", thalweg.Latest)
	checkError(t, err, thalweg.ErrAlreadyExists, false, "archive")
	if moved, err := groups.Seek(limited(t), stream, "archive", thalweg.TrimHorizon); err != nil || moved.Generation <= made.Generation {
		t.Fatal(moved, err)
	}
	if err := groups.Delete(limited(t), stream, "archive"); err != nil {
		t.Fatal(err)
	}
	expect(t, list(), "readers")
}

func TestASeekIsNotRepeatedAfterAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	var errs []error
	cluster := unaryCluster(t, func(string) (proto.Message, error) {
		err := errs[0]
		errs = errs[1:]
		return nil, err
	})
	errs = []error{errBroken, refusal("IN_USE")}
	_, err := thalweg.Groups{Cluster: cluster, Timeout: patience}.Seek(limited(t), "orders", "billing", thalweg.Latest)
	checkError(t, err, thalweg.ErrOutcomeUnknown, true, "")
	if len(errs) != 1 {
		t.Fatal("it was repeated")
	}
	errs = []error{refusal("UNAVAILABLE"), refusal("IN_USE")}
	_, err = thalweg.Groups{Cluster: cluster, Timeout: patience}.Seek(limited(t), "orders", "billing", thalweg.Latest)
	checkError(t, err, thalweg.ErrInUse, false, "")
}

func TestACallThatANodeDoesNotKnowYetIsMadeAtAnotherOneAndReportedIfNoneKnowsIt(t *testing.T) {
	t.Parallel()
	for _, isUpgrading := range []bool{true, false} {
		calls := 0
		cluster := unaryCluster(t, func(string) (proto.Message, error) {
			if calls++; calls > 1 && isUpgrading {
				return nil, refusal("IN_USE")
			}
			return nil, status.Error(codes.Unimplemented, "unknown method")
		})
		err := thalweg.Streams{Cluster: cluster, Timeout: patience}.SetShards(limited(t), "orders", 2)
		if isUpgrading {
			checkError(t, err, thalweg.ErrInUse, false, "")
		} else {
			checkError(t, err, thalweg.ErrInvalidArgument, false, "upgrade it")
		}
	}
}

func TestAStreamThatIsOlderThanTheCallWasNotCreatedByIt(t *testing.T) {
	t.Parallel()
	create := func(created time.Time) error {
		errs := []error{errBroken, refusal("ALREADY_EXISTS")}
		cluster := unaryCluster(t, func(string) (proto.Message, error) {
			if len(errs) == 0 {
				summary := &thalwegv1.StreamSummary{Name: "orders", CreatedMs: uint64(created.UnixMilli())}
				return &thalwegv1.DescribeStreamResponse{Stream: summary}, nil
			}
			err := errs[0]
			errs = errs[1:]
			return nil, err
		})
		_, err := thalweg.Streams{Cluster: cluster, Timeout: patience}.Create(limited(t), "orders", thalweg.StreamSettings{})
		return err
	}
	if err := create(time.Now()); err != nil {
		t.Fatal(err)
	}
	checkError(t, create(time.Now().Add(-time.Hour)), thalweg.ErrAlreadyExists, false, "")
}

func TestACreationStaysPerhapsAppliedIfTheStreamCannotBeDescribed(t *testing.T) {
	t.Parallel()
	errs := []error{errBroken, refusal("ALREADY_EXISTS"), refusal("IN_USE")}
	cluster := unaryCluster(t, func(string) (proto.Message, error) {
		err := errs[0]
		errs = errs[1:]
		return nil, err
	})
	_, err := thalweg.Streams{Cluster: cluster, Timeout: patience}.Create(limited(t), "orders", thalweg.StreamSettings{})
	checkError(t, err, thalweg.ErrInUse, true, "")
}

func TestAClusterThatDoesNotAnswerIsReportedWithItsAddress(t *testing.T) {
	t.Parallel()
	address := unusedAddress(t)
	cluster := &thalweg.Cluster{Endpoints: []string{address}}
	_, err := thalweg.Groups{Cluster: cluster, Timeout: 5 * time.Second}.List(limited(t), "orders")
	worker := thalweg.Worker{Stream: "orders", Group: "readers", Cluster: cluster, ConnectTimeout: 5 * time.Second}
	for _, err := range []error{err, worker.Run(limited(t), nothing)} {
		checkError(t, err, thalweg.ErrUnavailable, false, address)
		checkError(t, err, thalweg.ErrUnavailable, false, "THALWEG_ENDPOINT")
	}
	ctx, cancel := context.WithCancel(limited(t))
	cancel()
	if _, err := (thalweg.Groups{Cluster: cluster}).List(ctx, "orders"); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
}

func TestAccessKeysAndTLSComeFromFieldsAndTheEnvironment(t *testing.T) {
	cluster, err := guardedCluster()
	if err != nil {
		t.Fatal(err)
	}
	stream := cluster.stream(t, 1)
	for words, key := range map[string]thalweg.AccessKey{
		"AWS_ACCESS_KEY_ID":     {},
		"no access key `nokey`": {ID: "nokey", Secret: "x"},
	} {
		other := thalweg.Cluster{Endpoints: cluster.Endpoints, AccessKey: key}
		_, err := thalweg.Groups{Cluster: &other, Timeout: patience}.List(limited(t), stream)
		checkError(t, err, thalweg.ErrUnauthenticated, false, words)
		worker := thalweg.Worker{Stream: stream, Group: "readers", Cluster: &other, ConnectTimeout: patience}
		checkError(t, worker.Run(limited(t), nothing), thalweg.ErrUnauthenticated, false, words)
		producer := closed(t, &thalweg.Producer{Stream: stream, Cluster: &other})
		_, err = producer.Put(limited(t), record("key", "a"))
		checkError(t, err, thalweg.ErrUnauthenticated, false, words)
	}

	t.Setenv("THALWEG_CREDENTIALS", cluster.CredentialsFile)
	t.Setenv("THALWEG_ENDPOINT", "https://"+cluster.Endpoints[0])
	_, err = thalweg.Groups{Timeout: 10 * time.Second}.List(limited(t), stream)
	checkError(t, err, thalweg.ErrUnavailable, false, "certificate")
	t.Setenv("THALWEG_TLS_AUTHORITY", filepath.Join(cluster.folder, "data", "tls", "authority.pem"))
	producer := closed(t, &thalweg.Producer{Stream: stream})
	if _, err := producer.Put(limited(t), record("key", "a")); err != nil {
		t.Fatal(err)
	}
	expect(t, read(t, thalweg.Worker{Stream: stream, Group: "readers", ConnectTimeout: patience}, 1), "a")
}

// It has signed no certificate of the cluster.
const otherAuthority = `-----BEGIN CERTIFICATE-----
MIIBdzCCAR2gAwIBAgIUaN2f4CbRsp1o/cyMgSDfgw8TO6IwCgYIKoZIzj0EAwIw
EDEOMAwGA1UEAwwFb3RoZXIwIBcNMjYxMjIyMTMwNTQ3WhgPMjEyNjExMjgxMzA1
NDdaMBAxDjAMBgNVBAMMBW90aGVyMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE
9dI147MzybDRoa+W4UKA95Zii1XIyZhoiCxsRxWFMzkQLBcskxa1/T4VMjBKJo2b
bc0k/xfa0Z7lmvDs3UQoW6NTMFEwHQYDVR0OBBYEFIoQszyINV34RLZHlamYsgzH
R8/3MB8GA1UdIwQYMBaAFIoQszyINV34RLZHlamYsgzHR8/3MA8GA1UdEwEB/wQF
MAMBAf8wCgYIKoZIzj0EAwIDSAAwRQIhAJmYk3Aa55TjaoWAgR1KF7RZFvJCJ5nT
xY9icphluXNPAiAwNGofrlQc1tGiNOhRACPOm6mjLJbv4PenNhVzIgrGIQ==
-----END CERTIFICATE-----
`

func TestACertificateThatDoesNotFitFailsWhatIsNewAndARunningWorkerWaitsForAnother(t *testing.T) {
	cluster, err := guardedCluster()
	if err != nil {
		t.Fatal(err)
	}
	stream := cluster.stream(t, 1)
	cluster.put(t, stream, "key:a")
	authority, err := os.ReadFile(filepath.Join(cluster.folder, "data", "tls", "authority.pem"))
	if err != nil {
		t.Fatal(err)
	}
	relay := startRelay(t, cluster.Endpoints[0])
	said, log := io.Pipe()
	client := cluster.Cluster
	client.Endpoints, client.Logger = []string{relay.Addr().String()}, slog.New(slog.NewTextHandler(log, nil))
	client.TLSAuthority = filepath.Join(t.TempDir(), "authority.pem")
	write(t, client.TLSAuthority, string(authority))
	// Certificates are renewed: this producer has reached a node, and waits for one that fits.
	running := closed(t, &thalweg.Producer{Stream: stream, Cluster: &client})
	if _, err := running.Put(limited(t), record("key", "b")); err != nil {
		t.Fatal(err)
	}

	const remedy = "is signed by an untrusted certificate authority: specify the PEM file"
	var texts []string
	worker := thalweg.Worker{Stream: stream, Group: "readers", Cluster: &client}
	for one, err := range worker.Records(limited(t)) {
		if err != nil {
			t.Fatal(err)
		}
		if texts = append(texts, string(one.Data)); texts[len(texts)-1] == "c" {
			break
		}
		if len(texts) > 1 {
			continue
		}
		write(t, client.TLSAuthority, otherAuthority)
		began := time.Now()
		_, err := thalweg.Groups{Cluster: &client, Timeout: patience}.List(limited(t), stream)
		checkError(t, err, thalweg.ErrUnavailable, false, remedy)
		_, err = closed(t, &thalweg.Producer{Stream: stream, Cluster: &client}).Put(limited(t), record("key", "x"))
		checkError(t, err, thalweg.ErrUnavailable, false, remedy)
		other := thalweg.Worker{Stream: stream, Group: "readers", Cluster: &client, ConnectTimeout: patience}
		checkError(t, other.Run(limited(t), nothing), thalweg.ErrUnavailable, false, remedy)
		if time.Since(began) > patience/3 {
			t.Fatal(time.Since(began))
		}
		relay.cut()
		sent := running.Send(limited(t), record("key", "c"))
		lines := bufio.NewScanner(said)
		for lines.Scan() && !(strings.Contains(lines.Text(), "the worker is reconnecting") && strings.Contains(lines.Text(), remedy)) {
		}
		go func() { _, _ = io.Copy(io.Discard, said) }()
		write(t, client.TLSAuthority, string(authority))
		if _, err := sent.Get(limited(t)); err != nil {
			t.Fatal(err)
		}
	}
	if texts[len(texts)-1] != "c" {
		t.Fatal(texts)
	}
}

// A node says this for each call if it demands a certificate, and that of the client has expired.
var errExpired = refusalFor("UNAUTHENTICATED", "this port accepts only clients with a valid certificate")

func TestAnExpiredCertificateEndsNoRunningWorker(t *testing.T) {
	t.Parallel()
	// When certificates are renewed, in milliseconds since the epoch.
	var renewed atomic.Int64
	cluster, joins := groupCluster(t, func() error {
		if time.Now().UnixMilli() < renewed.Load() {
			return errExpired
		}
		return nil
	})
	relay := startRelay(t, cluster.Endpoints[0])
	client := &thalweg.Cluster{Endpoints: []string{relay.Addr().String()}}
	ctx, stop := context.WithCancel(limited(t))
	ended := make(chan error, 1)
	go func() { ended <- thalweg.Worker{Stream: "orders", Group: "billing", Cluster: client}.Run(ctx, nothing) }()
	<-joins
	// An access key that is not valid ends a worker after a second.
	renewed.Store(time.Now().Add(2 * time.Second).UnixMilli())
	relay.cut()
	select {
	case <-joins:
		stop()
	case err := <-ended:
		t.Fatal(err)
	}
	if err := <-ended; err != nil {
		t.Fatal(err)
	}

	// A new one would wait in vain.
	renewed.Store(math.MaxInt64)
	checkError(t, thalweg.Worker{Stream: "orders", Group: "billing", Cluster: client}.Run(limited(t), nothing),
		thalweg.ErrUnauthenticated, false, "valid certificate")
}

func TestADeletedAccessKeyEndsAWorkerAndFailsRecords(t *testing.T) {
	cluster, err := guardedCluster()
	if err != nil {
		t.Fatal(err)
	}
	stream := cluster.stream(t, 1)
	var key thalweg.AccessKey
	if err := json.Unmarshal([]byte(cluster.command(t, "", "admin", "access-key", "create")), &key); err != nil {
		t.Fatal(err)
	}
	client := &thalweg.Cluster{Endpoints: cluster.Endpoints, AccessKey: key}
	producer := closed(t, &thalweg.Producer{Stream: stream, Cluster: client})
	if _, err := producer.Put(limited(t), record("key", "a")); err != nil {
		t.Fatal(err)
	}
	var deleted time.Time
	err = thalweg.Worker{Stream: stream, Group: "readers", Cluster: client, ConnectTimeout: patience}.Run(limited(t),
		func(context.Context, *thalweg.Record) error {
			cluster.command(t, "", "admin", "access-key", "rm", key.ID)
			deleted = time.Now()
			return nil
		})
	checkError(t, err, thalweg.ErrUnauthenticated, false, "access key `"+key.ID+"`")
	_, err = producer.Put(limited(t), record("key", "b"))
	checkError(t, err, thalweg.ErrUnauthenticated, false, "access key `"+key.ID+"`")
	if waited := time.Since(deleted); waited > patience {
		t.Fatal("the errors came after", waited)
	}
}

// relay passes connections on to a node, until they are cut.
type relay struct {
	net.Listener
	mu          sync.Mutex
	connections []net.Conn
}

func startRelay(t *testing.T, node string) *relay {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	made := &relay{Listener: listener}
	t.Cleanup(func() { listener.Close(); made.cut() })
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", node)
			if err != nil {
				client.Close()
				continue
			}
			made.mu.Lock()
			made.connections = append(made.connections, client, server)
			made.mu.Unlock()
			go func() { _, _ = io.Copy(client, server) }()
			go func() { _, _ = io.Copy(server, client) }()
		}
	}()
	return made
}

func (r *relay) cut() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, one := range r.connections {
		one.Close()
	}
	r.connections = nil
}

func TestAWorkerConnectsAgainAndRepeatsWhatWasNotAcknowledged(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 1)
	relay := startRelay(t, cluster.Endpoints[0])
	cluster.put(t, stream, "key:a", "key:b")
	worker := cluster.worker(stream, "one")
	worker.Cluster = &thalweg.Cluster{Endpoints: []string{relay.Addr().String()}}
	worker.ManualAck = true
	var texts []string
	for record, err := range worker.Records(limited(t)) {
		if err != nil {
			t.Fatal(err)
		}
		if texts = append(texts, string(record.Data)); len(texts) == 2 {
			relay.cut()
		} else if len(texts) == 4 {
			break
		}
	}
	expect(t, texts, "a", "b", "a", "b")
}

func TestAProducerConnectsAgainAndWritesNothingTwice(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	stream := cluster.stream(t, 2)
	relay := startRelay(t, cluster.Endpoints[0])
	producer := closed(t, &thalweg.Producer{
		Stream: stream, Cluster: &thalweg.Cluster{Endpoints: []string{relay.Addr().String()}},
	})
	var expected []string
	for n := range 400 {
		expected = append(expected, strings.Repeat("x", n))
		producer.Send(limited(t), record("key", expected[n]))
		if n%100 == 50 {
			relay.cut()
		}
		time.Sleep(100 * time.Microsecond)
	}
	if err := producer.Close(); err != nil {
		t.Fatal(err)
	}
	expect(t, read(t, cluster.worker(stream, "one"), len(expected)), expected...)
}

func TestAWorkerWithoutAHandlerIsRefused(t *testing.T) {
	worker := thalweg.Worker{Stream: "orders", Group: "billing"}
	checkError(t, worker.Run(limited(t), nil), thalweg.ErrInvalidArgument, false, "`handle` is nil")
	checkError(t, worker.RunBatches(limited(t), nil), thalweg.ErrInvalidArgument, false, "`handle` is nil")
}

func TestWhatIsNoEndpointIsRefused(t *testing.T) {
	for _, given := range []string{"localhost", "http://host:1/path", "ftp://host:1", "host:0", "http://host:0", "a b:1", "::1", "host:x", ","} {
		_, err := thalweg.Groups{Cluster: &thalweg.Cluster{Endpoints: []string{given}}}.List(limited(t), "orders")
		checkError(t, err, thalweg.ErrInvalidArgument, false, "host:port")
	}
}

func TestAFileWithoutAnAccessKeyIsRefused(t *testing.T) {
	file := filepath.Join(t.TempDir(), "key")
	sealed := "aws_access_key_id = AK1\naws_secret_access_key = sealed:AbC=\n"
	for path, content := range map[string]string{file: "hello", file + "3": sealed} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for path, words := range map[string]string{
		file:       "key: the file contains no access key",
		file + "2": "cannot read the access key",
		file + "3": "thalweg admin access-key create",
	} {
		_, err := thalweg.Groups{Cluster: &thalweg.Cluster{CredentialsFile: path}}.List(limited(t), "orders")
		checkError(t, err, thalweg.ErrInvalidArgument, false, words)
	}
}
