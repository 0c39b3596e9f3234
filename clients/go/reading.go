package thalweg

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"thalweg/internal/thalwegv1"
)

// reading reads a stream by one Follow call after the other.
//
// Holds: a call continues exactly after the last response of the earlier ones. Without Follow, the reading ends at the
// latest when no node has answered for the timeout.
type reading struct {
	nodes    *nodes
	route    route
	attempts attempts
	monitor  *Monitor
	timeout  time.Duration
	// The next request.
	request *thalwegv1.FollowRequest
	// How far each shard is read.
	positions map[uint32]*thalwegv1.FollowPosition
	// Since when an answer is due that goes on. The time in which the program handles records does not count.
	waitingSince time.Time
}

func newReading(of *nodes, request *thalwegv1.FollowRequest, timeout time.Duration, monitor *Monitor) *reading {
	return &reading{
		nodes: of, attempts: attempts{addresses: of.addresses}, timeout: cmp.Or(timeout, defaultCallTimeout), request: request,
		positions: map[uint32]*thalwegv1.FollowPosition{}, monitor: monitor,
	}
}

func (r *reading) follows() bool { return r.request.GetEnd() == nil }

// hasBegun tells whether the records to read are determined.
func (r *reading) hasBegun() bool { return r.request.GetStreamId() != 0 }

// isLimited tells whether the reading ends if no node answers.
func (r *reading) isLimited() bool { return !r.follows() || !r.hasBegun() }

// run returns nil when all records are read, and when the program has ended the loop.
func (r *reading) run(ctx context.Context, yield func(*Record, error) bool) error {
	r.waitingSince = time.Now()
	var cause *Error
	for {
		began := time.Now()
		hasAdvanced, err := r.makeCall(ctx, r.attempts.begin(), yield)
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			if r.follows() {
				return nil
			}
			return contextEnded(ctx, false)
		}
		if err = r.route.failure(err); err == nil {
			continue
		}
		if hasAdvanced || r.hasBegun() && time.Since(began) >= pauseMax {
			r.attempts.worked()
			cause = nil
		}
		r.attempts.hasReached = r.hasBegun()
		err.Message += r.monitor.explanation()
		r.monitor.failed(err)
		// Reading changes nothing.
		err.PerhapsApplied = false
		if r.attempts.isFinal(err) {
			return err
		}
		cause = clearest(cause, err)
		r.nodes.log.Log(ctx, levelOf(err), "thalweg: the reader is reconnecting", "stream", r.request.GetStreamName(),
			"cause", err.Message)
		r.pause(ctx)
		if waited := time.Since(r.waitingSince); r.isLimited() && waited >= r.timeout && ctx.Err() == nil {
			return r.nodes.unavailable(cause, waited, false, nil)
		}
	}
}

// pause goes to the next node.
func (r *reading) pause(ctx context.Context) {
	if r.isLimited() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, r.waitingSince.Add(r.timeout))
		defer cancel()
	}
	r.attempts.next(ctx)
}

// makeCall reads until the call ends. It returns whether the call has brought the reading forward, and why it has ended:
// nil if all records are read, or the program has ended the loop.
func (r *reading) makeCall(
	ctx context.Context, address string, yield func(*Record, error) bool,
) (hasAdvanced bool, err *Error) {
	conn, err := r.route.connect(r.nodes, address)
	if err != nil {
		return false, err
	}
	defer func() { conn.leave(ctx, err) }()
	defer r.monitor.disconnected()
	// Ends before `ctx` if the node is silent. Records that have come are handed out all the same.
	calling, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(time.Until(r.waitingSince.Add(r.timeout)), func() {
		cancel(newError(ErrTimeout, false, "the node at "+address+" did not answer in time"))
	})
	defer silence.Stop()
	if r.follows() {
		// Records may come much later, and a busy node needs time to begin. The connection itself notices a node that hangs.
		silence.Stop()
	}
	r.request.Positions = slices.Collect(maps.Values(r.positions))
	call, failed := thalwegv1.NewPlainRecordServiceClient(conn).Follow(calling, r.request)
	if failed != nil {
		return false, r.failure(calling, conn, failed, nil)
	}
	hasHeartbeats := false
	for isFirst := true; ; isFirst = false {
		// While the program handles records, flow control may hold the heartbeats back.
		conn.watch.expectsHeartbeats.Store(hasHeartbeats)
		response, failed := call.Recv()
		conn.watch.expectsHeartbeats.Store(false)
		if failed != nil {
			header, _ := call.Header()
			return hasAdvanced, r.failure(calling, conn, failed, orMetadata(header, call.Trailer()))
		}
		r.route.isAnswered = true
		r.monitor.answered(conn, len(response.GetRecords()))
		if heartbeat := response.GetHeartbeat(); heartbeat != nil {
			hasHeartbeats = true
			r.monitor.heartbeat(heartbeat, r.nodes.log, "reader", r.request.GetStreamName())
		}
		if isFirst {
			if err := r.begin(address, response); err != nil {
				return false, err
			}
		}
		if r.advance(response) {
			hasAdvanced = true
			silence.Stop()
			if !hand(ctx, response, yield) {
				return true, nil
			}
			if ctx.Err() != nil {
				return true, contextEnded(ctx, false)
			}
			r.waitingSince = time.Now()
			if !r.follows() {
				silence.Reset(r.patience())
			}
		}
	}
}

// patience is how long the node may be silent before its next response.
func (r *reading) patience() time.Duration {
	if len(r.nodes.addresses) > 1 {
		// A node that hangs leaves time for the next one.
		return r.timeout / 2
	}
	return r.timeout
}

// begin notes what the first response of a call has determined.
func (r *reading) begin(address string, response *thalwegv1.FollowResponse) *Error {
	if end := r.request.GetEnd(); end != nil && len(end.GetPositions()) == 0 {
		end.Positions = response.GetEnds()
	}
	if !r.follows() && len(response.GetEnds()) == 0 {
		made := newError(ErrInvalidArgument, false, fmt.Sprintf("the node at %s runs a version that does not support reading up "+
			"to an end position: upgrade the nodes of the cluster", address))
		// While a cluster is being upgraded, another node may know it.
		made.mayBeOutdated = true
		return made
	}
	r.request.StreamId = response.GetStreamId()
	return nil
}

// advance notes how far a response goes. It returns whether that is further than before.
func (r *reading) advance(response *thalwegv1.FollowResponse) bool {
	hasAdvanced := len(response.GetRecords()) > 0
	for _, one := range response.GetPositions() {
		hasAdvanced = hasAdvanced || !proto.Equal(r.positions[one.GetShard()], one)
		r.positions[one.GetShard()] = one
	}
	return hasAdvanced
}

// hand gives the records of a response to the program, until the context is done. It returns whether the loop goes on.
func hand(ctx context.Context, response *thalwegv1.FollowResponse, yield func(*Record, error) bool) bool {
	if len(response.GetRecords()) == 0 {
		return true
	}
	records := recordsOf(response.GetRecords(), response.GetPositions()[0].GetShard(), response.GetMillisBehindLatest())
	for i := range records {
		if ctx.Err() != nil {
			return true
		}
		if !yield(&records[i], nil) {
			return false
		}
	}
	return true
}

// failure returns why a call has ended; nil if all records are read.
func (r *reading) failure(calling context.Context, conn *connection, failed error, header metadata.MD) *Error {
	if errors.Is(failed, io.EOF) && r.hasBegun() && (!r.follows() || r.request.Shard != nil) {
		return nil
	}
	if silent := (*Error)(nil); errors.As(context.Cause(calling), &silent) {
		return silent
	}
	return conn.failure(failed, header)
}
