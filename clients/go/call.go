package thalweg

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"thalweg/internal/thalwegv1"
)

const defaultCallTimeout = 10 * time.Second

// Each seek begins a new generation of the group. A second one to Latest would pass over the records since the first.
// A second call for a dead letter would not find it.
var notIdempotent = map[string]bool{
	thalwegv1.GroupService_SeekGroup_FullMethodName:     true,
	thalwegv1.QueueService_SeekQueue_FullMethodName:     true,
	thalwegv1.TriggerService_SeekTrigger_FullMethodName: true,
	thalwegv1.QueueService_Restore_FullMethodName:       true,
	thalwegv1.QueueService_Ack_FullMethodName:           true,
}

// call makes a call at one node after the other, until one answers or the time is over. If an earlier attempt may have
// been applied, the error says so, whatever the last node has answered. A call that is not idempotent ends there.
func (c *Cluster) call(ctx context.Context, timeout time.Duration, method string, request, response proto.Message) error {
	found, err := c.open()
	if err != nil {
		return err
	}
	if timeout == 0 {
		timeout = defaultCallTimeout
	}
	began := time.Now()
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	var cause *Error
	perhapsApplied := false
	attempts := attempts{addresses: found.addresses}
	for {
		failed := found.callNode(limited, attempts.begin(), method, request, response)
		if failed == nil {
			return nil
		}
		perhapsApplied = perhapsApplied || failed.PerhapsApplied
		if attempts.isFinal(failed) || perhapsApplied && notIdempotent[method] && limited.Err() == nil {
			failed.PerhapsApplied = perhapsApplied
			return failed
		}
		cause = clearest(cause, failed)
		attempts.next(limited)
		if errors.Is(ctx.Err(), context.Canceled) {
			return contextEnded(ctx, perhapsApplied)
		}
		if limited.Err() != nil {
			return found.unavailable(cause, time.Since(began), perhapsApplied, limited.Err())
		}
	}
}

func (n *nodes) callNode(ctx context.Context, address, method string, request, response proto.Message) *Error {
	conn, err := n.connect(address)
	if err != nil {
		return err
	}
	defer conn.Close()
	if deadline, ok := ctx.Deadline(); ok && len(n.addresses) > 1 && !notIdempotent[method] {
		// A node that hangs leaves time for the next one.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	return conn.invoke(ctx, method, request, response)
}

func (c *connection) invoke(ctx context.Context, method string, request, response proto.Message) *Error {
	var header, trailer metadata.MD
	if failed := c.Invoke(ctx, method, request, response, grpc.Header(&header), grpc.Trailer(&trailer)); failed != nil {
		err := c.failure(failed, orMetadata(header, trailer))
		c.avoidAfter(ctx, err)
		return err
	}
	return nil
}

// unavailable returns the error after all attempts: it names the nodes, the last cause, and what to check.
func (n *nodes) unavailable(last *Error, waited time.Duration, perhapsApplied bool, cause error) *Error {
	made := newError(last.Reason, perhapsApplied, fmt.Sprintf(
		"no node could serve the request within %.1f s (%s): %s; check that the cluster is running, and verify the addresses in "+
			"`Endpoints` or THALWEG_ENDPOINT", waited.Seconds(), strings.Join(n.addresses, ", "), last.Message))
	made.RequestID, made.cause = last.RequestID, cause
	return made
}
