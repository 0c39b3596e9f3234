package thalweg

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"
)

// line makes the calls of one goroutine on one connection, and goes to the next node after a failure.
type line struct {
	nodes      *nodes
	attempts   attempts
	connection *connection
}

// call makes one attempt.
func (l *line) call(ctx context.Context, timeout time.Duration, method string, request, response proto.Message) *Error {
	address := l.attempts.begin()
	if l.connection == nil || l.connection.address != address {
		l.close()
		var err *Error
		if l.connection, err = l.nodes.connect(address); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	l.connection.watch.probes.Store(true)
	defer l.connection.watch.probes.Store(false)
	if err := l.connection.invoke(ctx, method, request, response); err != nil {
		l.close()
		return err
	}
	l.attempts.hasReached = true
	return nil
}

func (l *line) close() {
	if l.connection != nil {
		_ = l.connection.Close()
		l.connection = nil
	}
}
