// A load for the Kinesis API through the AWS SDK for Go: load AUTHORITY_FILE ACCESS_KEY_ID SECRET
//
// It reads the commands that README.md lists, one per line, and answers each with a line of JSON.
//
// Holds: it uses only the endpoints and the access key that it is given. A wrong response fails the command.
package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
)

const (
	fillCallers = 8
	cutRecords  = 500
)

var (
	ctx     = context.Background()
	buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}
)

// pace says how a step is repeated. It ends after so many steps, or else after so many seconds, or else at `stop`.
type pace struct {
	steps, seconds, callers int
	// Steps per second, or 0 for as many as possible. A burst of steps is due at the same time.
	rate, burst int
}

type report struct {
	Steps   int     `json:"steps"`
	Records int     `json:"records"`
	Seconds float64 `json:"seconds"`
	// Steps that have written or read at most cutRecords.
	Small     int       `json:"small"`
	LatencyMs []float64 `json:"latency_ms,omitempty"`
	Error     string    `json:"error,omitempty"`
}

// A step returns the number of records that it has written or read.
type step func(nth int) (int, error)

type load struct {
	options    kinesis.Options
	nodes      []*kinesis.Client
	streams    map[string][]shard
	stopped    atomic.Bool
	background chan report
}

func main() {
	pem, err := os.ReadFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	authority := x509.NewCertPool()
	authority.AppendCertsFromPEM(pem)
	l := load{streams: map[string][]shard{}, background: make(chan report)}
	l.options = kinesis.Options{
		Region: "us-east-1",
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: os.Args[2], SecretAccessKey: os.Args[3]}, nil
		}),
		HTTPClient: awshttp.NewBuildableClient().WithTransportOptions(func(transport *http.Transport) {
			transport.Proxy = nil
			transport.TLSClientConfig.RootCAs = authority
		}),
		// A retry would hide a failure, and its backoff would relieve the nodes.
		RetryMaxAttempts: 1,
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if err := json.NewEncoder(os.Stdout).Encode(l.run(strings.Fields(lines.Text()))); err != nil {
			log.Fatal(err)
		}
	}
}

func (l *load) run(words []string) report {
	switch words[0] {
	case "connect":
		l.nodes = nil
		for address := range strings.SplitSeq(words[1], ",") {
			l.options.BaseEndpoint = new("https://" + address)
			l.nodes = append(l.nodes, kinesis.New(l.options))
		}
		return report{}
	case "start":
		go func() { l.background <- l.run(words[1:]) }()
		return report{}
	case "stop":
		l.stopped.Store(true)
		defer l.stopped.Store(false)
		return <-l.background
	}
	settings := map[string]int{}
	for _, word := range words[2:] {
		name, value, _ := strings.Cut(word, "=")
		settings[name], _ = strconv.Atoi(value)
	}
	return l.runOnStream(words[0], words[1], settings)
}

func (l *load) runOnStream(command, stream string, settings map[string]int) report {
	shards := l.streams[stream]
	paced := pace{0, settings["seconds"], settings["callers"], settings["rate"], max(settings["burst"], 1)}
	var each step
	switch command {
	case "fill":
		shards = newShards(settings["shards"])
		l.streams[stream] = shards
		paced = pace{steps: len(shards), callers: fillCallers}
		each = func(nth int) (int, error) {
			return l.fill(stream, &shards[nth], settings["records"], settings["batch"])
		}
	case "put":
		each = func(int) (int, error) { return l.putRandom(stream, shards, settings["batch"]) }
	case "read":
		each = func(nth int) (int, error) { return l.readAll(&shards[nth%len(shards)]) }
	case "skim":
		each = func(nth int) (int, error) { return l.skimAll(&shards[nth%len(shards)]) }
	case "page":
		each = func(nth int) (int, error) { return l.firstPage(&shards[nth%len(shards)], settings["limit"]) }
	case "limits":
		each = func(int) (int, error) {
			_, err := l.node().DescribeLimits(ctx, &kinesis.DescribeLimitsInput{})
			return 0, err
		}
	default:
		return report{Error: "unknown command " + command}
	}
	return l.repeat(paced, each)
}

// node chooses at random, like a load balancer. Taking turns could follow the placement of the leaders.
func (l *load) node() *kinesis.Client {
	return l.nodes[rand.IntN(len(l.nodes))]
}

func (l *load) repeat(p pace, each step) (total report) {
	var next atomic.Int64
	var failed atomic.Bool
	var mutex sync.Mutex
	var callers sync.WaitGroup
	var millis []float64
	start := time.Now()
	for range p.callers {
		callers.Go(func() {
			for !failed.Load() && !l.stopped.Load() {
				nth := int(next.Add(1) - 1)
				due := time.Since(start)
				if p.rate > 0 {
					due = time.Duration(nth-nth%p.burst) * time.Second / time.Duration(p.rate)
				}
				if (p.steps > 0 && nth >= p.steps) || (p.seconds > 0 && due.Seconds() >= float64(p.seconds)) {
					return
				}
				time.Sleep(due - time.Since(start))
				began := time.Now()
				records, err := each(nth)
				elapsed := time.Since(began)
				mutex.Lock()
				millis = append(millis, elapsed.Seconds()*1e3)
				total.Records += records
				if records <= cutRecords {
					total.Small++
				}
				if err != nil && !failed.Swap(true) {
					total.Error = err.Error()
				}
				mutex.Unlock()
			}
		})
	}
	callers.Wait()
	total.Seconds = time.Since(start).Seconds()
	if total.Steps = len(millis); total.Steps > 0 {
		slices.Sort(millis)
		total.LatencyMs = []float64{millis[total.Steps/2], millis[total.Steps*99/100]}
	}
	return total
}

// fill writes the first records of a shard in order, and gets the iterator of its beginning.
func (l *load) fill(stream string, s *shard, records, batch int) (int, error) {
	for s.records < records {
		count := min(batch, records-s.records)
		if err := l.put(stream, count, func(i int) (*shard, int) { return s, s.records + i }); err != nil {
			return 0, err
		}
		s.records += count
	}
	oldest, err := l.node().GetShardIterator(ctx, &kinesis.GetShardIteratorInput{
		StreamName: &stream, ShardId: &s.id, ShardIteratorType: types.ShardIteratorTypeTrimHorizon,
	})
	if err == nil {
		s.iterator.Store(oldest.ShardIterator)
	}
	return records, err
}

func (l *load) putRandom(stream string, shards []shard, count int) (int, error) {
	return count, l.put(stream, count, func(int) (*shard, int) { return &shards[rand.IntN(len(shards))], rand.IntN(poolBytes) })
}

// put makes one call, and fails unless the shard of each record acknowledges it.
func (l *load) put(stream string, count int, choose func(i int) (*shard, int)) error {
	entries := make([]types.PutRecordsRequestEntry, count)
	wanted := make([]string, count)
	for i := range entries {
		s, number := choose(i)
		entries[i].PartitionKey, entries[i].Data = s.record(number, make([]byte, recordBytes))
		wanted[i] = s.id
	}
	var results []types.PutRecordsResultEntry
	if count == 1 {
		input := kinesis.PutRecordInput{StreamName: &stream, PartitionKey: entries[0].PartitionKey, Data: entries[0].Data}
		output, err := l.node().PutRecord(ctx, &input)
		if err != nil {
			return err
		}
		results = append(results, types.PutRecordsResultEntry{ShardId: output.ShardId})
	} else {
		output, err := l.node().PutRecords(ctx, &kinesis.PutRecordsInput{StreamName: &stream, Records: entries})
		if err != nil {
			return err
		}
		results = output.Records
	}
	if len(results) != count {
		return fmt.Errorf("%d results for %d records", len(results), count)
	}
	for i, result := range results {
		if aws.ToString(result.ShardId) != wanted[i] {
			return fmt.Errorf("%s did not acknowledge its record: %s", wanted[i], aws.ToString(result.ErrorMessage))
		}
	}
	return nil
}

// get returns the checked page at an iterator, which points to record number first.
func (l *load) get(s *shard, iterator *string, first int, limit *int32) (*kinesis.GetRecordsOutput, error) {
	page, err := l.node().GetRecords(ctx, &kinesis.GetRecordsInput{ShardIterator: iterator, Limit: limit})
	if err != nil {
		return nil, err
	}
	if page.NextShardIterator == nil {
		return nil, errors.New("a page of an open shard has no iterator")
	}
	return page, s.check(page.Records, first)
}

// firstPage reads one page from the beginning of a shard. With a limit, the page must be full.
func (l *load) firstPage(s *shard, limit int) (int, error) {
	var sentLimit *int32
	if limit > 0 {
		sentLimit = new(int32(limit))
	}
	page, err := l.get(s, s.iterator.Load(), 0, sentLimit)
	if err != nil {
		return 0, err
	}
	if limit > 0 && len(page.Records) != limit {
		return 0, fmt.Errorf("%s returned %d records for a limit of %d", s.id, len(page.Records), limit)
	}
	// A poller of an idle shard continues with the iterator of its last page.
	if s.records == 0 {
		s.iterator.Store(page.NextShardIterator)
	}
	return len(page.Records), nil
}

func (l *load) readAll(s *shard) (read int, err error) {
	for iterator := s.iterator.Load(); read < s.records; {
		page, err := l.get(s, iterator, read, nil)
		if err != nil {
			return 0, err
		}
		read += len(page.Records)
		iterator = page.NextShardIterator
	}
	return read, nil
}

func (l *load) skimAll(s *shard) (int, error) {
	reader := skimmer{shard: s, body: buffers.Get().(*bytes.Buffer)}
	defer buffers.Put(reader.body)
	skim := func(options *kinesis.Options) { reader.client, options.HTTPClient = options.HTTPClient, &reader }
	for iterator := s.iterator.Load(); reader.read < s.records; {
		page, err := l.node().GetRecords(ctx, &kinesis.GetRecordsInput{ShardIterator: iterator}, skim)
		if err != nil {
			return 0, err
		}
		iterator = page.NextShardIterator
	}
	return reader.read, nil
}
