package thalweg

import (
	"context"
	"errors"
	"math/big"
	"sync"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc/metadata"

	"thalweg/internal/thalwegv1"
)

const (
	defaultRecordTimeout    = 30 * time.Second
	recordTimeoutMax        = 24 * time.Hour
	defaultMaxBufferedBytes = 32 << 20
	keyCharactersMax        = 256
	recordBytesMax          = 10 << 20
)

// Producer writes records to one stream. It is safe for use by several goroutines, and connects with the first record.
// Its fields must not be changed after that.
//
// Call Close before the program ends. Otherwise the records without an outcome may be lost.
//
// No record is written twice, and those of one partition key are written in the order of Send. If a connection breaks,
// the producer goes on at another node.
type Producer struct {
	Stream string

	// Cluster is by default the one that the environment names.
	Cluster *Cluster
	// Timeout is when a record has failed that is not written. Default: 30 s; at most a day. Once a record was sent, it
	// has at most ten minutes, because the cluster detects duplicates only for that long.
	Timeout time.Duration
	// MaxBufferedBytes bounds the records without an outcome. If there are more, Send waits. It waits earlier if the
	// network cannot deliver that much in time. Default: 32 MiB.
	MaxBufferedBytes int
	// Tracing gives each record of Send and Put the trace of its context. Default: none.
	Tracing *Tracing

	opening sync.Once
	outbox  *outbox
	nodes   *nodes
	// Done when no calls are needed any more.
	ctx    context.Context
	cancel context.CancelFunc
	ended  sync.WaitGroup
}

// Put writes a record, and waits until that is done.
func (p *Producer) Put(ctx context.Context, record *Record) (Position, error) {
	return p.Send(ctx, record).Get(ctx)
}

// Send takes a record, and returns at once while there is room in the buffer. Otherwise it waits, at most until the
// context is done; the record is written all the same. Its data must not be changed before the result is there.
//
// A record that was read keeps its headers and producer time. It also keeps a Kafka null or binary key unless the program
// has changed PartitionKey, and remains a tombstone unless the program has set Data.
//
// A program that does not ask for results learns of a failure from Flush or Close. With the context of a worker's
// handler, such a failure is also that of the handler.
func (p *Producer) Send(ctx context.Context, record *Record) *Result {
	message, err := messageOf(record)
	if err == nil && ctx.Err() != nil {
		err = contextEnded(ctx, false)
	}
	if err == nil {
		message.Traceparent = p.Tracing.traceparentOf(ctx)
	}
	made, room := p.opened().add(message, err, false)
	noteForwarded(ctx, made)
	if room != nil {
		select {
		case <-room:
		case <-made.done:
		case <-ctx.Done():
		}
	}
	return made
}

// TrySend is Send for programs that cannot wait: if the buffer is full, the result is ErrThrottled.
func (p *Producer) TrySend(record *Record) *Result {
	message, err := messageOf(record)
	made, _ := p.opened().add(message, err, true)
	return made
}

// Flush waits until all records that were sent before have their outcome. It returns the first error of a record for
// whose result the program has not asked.
//
// Concurrent calls all report a failure, and later calls do not. Goroutines that share a producer and flush
// independently therefore each need a Scope.
func (p *Producer) Flush(ctx context.Context) error {
	covered := p.opened().beginFlush()
	if err := p.outbox.await(ctx, covered); err != nil {
		return err
	}
	return p.outbox.endFlush(covered)
}

// Close refuses further records, and then does the same as Flush. It ends at the latest when the time of all records is
// over.
func (p *Producer) Close() error { return p.Shutdown(context.Background()) }

// Stats returns the current state, for health checks and metrics.
func (p *Producer) Stats() Stats { return p.opened().stats() }

// Shutdown is Close with a deadline: when the context is done, the records without an outcome fail.
func (p *Producer) Shutdown(ctx context.Context) error {
	p.opened().close()
	err := p.Flush(ctx)
	if ctx.Err() != nil {
		cause := contextEnded(ctx, false)
		cause.Message = "the producer was shut down before the record was confirmed" + p.outbox.monitor.cause()
		p.outbox.abandon(cause)
	}
	if p.cancel != nil {
		p.cancel()
	}
	p.ended.Wait()
	return err
}

// opened returns the outbox. The first call starts what empties it.
func (p *Producer) opened() *outbox {
	p.opening.Do(func() {
		timeout, bytesMax := p.Timeout, p.MaxBufferedBytes
		if timeout == 0 {
			timeout = defaultRecordTimeout
		}
		if bytesMax == 0 {
			bytesMax = defaultMaxBufferedBytes
		}
		p.outbox = newOutbox(p.Stream, timeout, bytesMax)
		found, err := p.Cluster.open()
		switch {
		case errors.As(err, &p.outbox.refusal):
		case p.Stream == "":
			p.outbox.refusal = invalid("the producer has no `Stream`")
		case timeout < time.Millisecond || timeout > recordTimeoutMax:
			p.outbox.refusal = invalid("`Timeout` is %s: expected 1 ms to %s", timeout, recordTimeoutMax)
		case bytesMax < 0:
			p.outbox.refusal = invalid("`MaxBufferedBytes` must not be negative")
		default:
			p.nodes = found
			p.ctx, p.cancel = context.WithCancel(context.Background())
			p.ended.Add(2)
			go p.makeCalls()
			go p.watchDeadlines()
		}
	})
	return p.outbox
}

// makeCalls makes one call after the other, as long as there are records.
func (p *Producer) makeCalls() {
	defer p.ended.Done()
	attempts := attempts{addresses: p.nodes.addresses}
	route := route{sendsRecords: true}
	for {
		for !p.outbox.hasWork() {
			select {
			case <-p.outbox.due:
			case <-p.ctx.Done():
				return
			}
		}
		call, err := p.makeCall(&route, attempts.begin())
		if p.ctx.Err() != nil {
			return
		}
		if err = route.failure(err); err == nil {
			continue
		}
		if call.hasWorked {
			attempts.hasReached = true
			attempts.worked()
		}
		isFinal := attempts.isFinal(err)
		p.outbox.end(call, err, isFinal)
		if isFinal {
			attempts.worked()
		} else if p.outbox.hasWork() {
			p.nodes.log.Log(p.ctx, levelOf(err), "thalweg: the producer is reconnecting", "stream", p.Stream, "cause", err.Message)
		}
		attempts.next(p.ctx)
	}
}

// makeCall writes until the call ends. It returns why it has ended.
func (p *Producer) makeCall(route *route, address string) (_ *putCall, err *Error) {
	ctx, cancel := context.WithCancelCause(p.ctx)
	defer cancel(nil)
	state := p.outbox.begin(func(err *Error) { cancel(err) })
	conn, err := route.connect(p.nodes, address)
	if err != nil {
		return state, err
	}
	defer func() {
		// Otherwise gRPC waits for seconds to send its goodbye behind the records that the node does not read.
		if socket := conn.watch.socket.Load(); socket != nil {
			_ = socket.Close()
		}
		conn.leave(p.ctx, err)
		p.outbox.monitor.disconnected()
	}()
	call, failed := thalwegv1.NewPlainRecordServiceClient(conn).PutStream(
		metadata.AppendToOutgoingContext(ctx, "thalweg-partial-responses", "1"))
	if failed != nil {
		return state, conn.failure(failed, nil)
	}
	var sender sync.WaitGroup
	sender.Add(1)
	go func() {
		defer sender.Done()
		p.send(call, state)
	}()
	defer sender.Wait()
	defer cancel(nil)
	var header metadata.MD
	for {
		response, failed := call.Recv()
		if header == nil {
			// The first response, or the end of the call, has come after it.
			header, _ = call.Header()
		}
		if failed != nil {
			if given := (*Error)(nil); errors.As(context.Cause(ctx), &given) {
				return state, given
			}
			return state, conn.failure(failed, orMetadata(header, call.Trailer()))
		}
		route.isAnswered = true
		p.outbox.monitor.answered(conn, 0)
		if heartbeat := response.GetHeartbeat(); heartbeat != nil {
			conn.watch.expectsHeartbeats.Store(true)
			p.outbox.monitor.heartbeat(heartbeat, p.nodes.log, "producer", p.Stream)
		} else if err := p.outbox.receive(state, response, requestIDIn(header)); err != nil {
			return state, err
		}
	}
}

// send sends what is due, until the call ends.
func (p *Producer) send(call thalwegv1.PlainRecordService_PutStreamClient, state *putCall) {
	for {
		for message := p.outbox.next(state); message != nil; message = p.outbox.next(state) {
			if call.Send(message) != nil {
				// Recv returns the reason.
				return
			}
		}
		select {
		case <-p.outbox.due:
		case <-call.Context().Done():
			return
		}
	}
}

// watchDeadlines fails the records whose time is over.
func (p *Producer) watchDeadlines() {
	defer p.ended.Done()
	for {
		select {
		case <-time.After(p.outbox.expire(time.Now())):
		case <-p.ctx.Done():
			return
		}
	}
}

// messageOf checks what no stream takes.
func messageOf(record *Record) (*thalwegv1.PutRecord, *Error) {
	made := &thalwegv1.PutRecord{PartitionKey: record.PartitionKey, Data: record.Data, ExplicitHashKey: record.ExplicitHashKey}
	if !utf8.ValidString(record.PartitionKey) {
		return nil, invalid("the partition key %q is not valid UTF-8: encode it, for example as hexadecimal", record.PartitionKey)
	}
	if count := utf8.RuneCountInString(record.PartitionKey); count < 1 || count > keyCharactersMax {
		return nil, invalid("the partition key has %d characters, but must have 1 to %d", count, keyCharactersMax)
	}
	if err := record.attributes.putInto(made); err != nil {
		return nil, err
	}
	if size := len(record.PartitionKey) + len(record.Data) + attributeBytes(made); size > recordBytesMax {
		return nil, invalid("record size %d exceeds the maximum of %d bytes: split the record, or store the data elsewhere and "+
			"send a reference", size, recordBytesMax)
	}
	if record.ExplicitHashKey != "" {
		number, ok := new(big.Int).SetString(record.ExplicitHashKey, 10)
		if !ok || number.Sign() < 0 || number.BitLen() > 128 {
			return nil, invalid("%q is not a valid hash key: expected an integer from 0 to 2^128 - 1", record.ExplicitHashKey)
		}
		made.ExplicitHashKey = number.String()
	}
	return made, nil
}
