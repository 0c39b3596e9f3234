package thalweg

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/metadata"

	"thalweg/internal/thalwegv1"
)

const (
	// How long the cluster may take to save the last acknowledgements when the worker leaves.
	leaveTimeout = 10 * time.Second
	// While records wait for a handler, acknowledgements are collected for this long. A message costs more than a record.
	ackInterval = 2 * time.Millisecond
)

// membership keeps a worker a member of its consumer group, by one Work call after the other.
type membership struct {
	cluster        *Cluster
	nodes          *nodes
	route          route
	join           *thalwegv1.Join
	connectTimeout time.Duration
	inbox          *inbox
	// Done when the worker leaves.
	leaving  context.Context
	leaveNow context.CancelFunc
	// Closed after the last call.
	left chan struct{}
	// Ends the present call at once.
	cancel context.CancelFunc
	// That of the present call.
	connection atomic.Pointer[connection]
}

// start joins the group.
func (m *membership) start(ctx context.Context) {
	m.left = make(chan struct{})
	ctx, m.cancel = context.WithCancel(ctx)
	m.leaving, m.leaveNow = context.WithCancel(ctx)
	go func() {
		defer close(m.left)
		if err := m.makeCalls(ctx); err != nil {
			m.inbox.refuse(err)
		}
	}()
}

// leave leaves the group, and waits until the cluster has saved the acknowledgements.
func (m *membership) leave() {
	m.leaveNow()
	if present := m.connection.Load(); present == nil || !present.isReached.Load() {
		m.cancel()
	}
	select {
	case <-m.left:
	case <-time.After(leaveTimeout):
	}
	m.cancel()
	<-m.left
}

// makeCalls makes one call after the other, until the worker leaves or the cluster refuses it for good.
func (m *membership) makeCalls(ctx context.Context) *Error {
	began := time.Now()
	hasReached := false
	connecting, cancel := context.WithTimeout(m.leaving, m.connectTimeout)
	defer cancel()
	attempts := attempts{addresses: m.nodes.addresses}
	for {
		wasAccepted, err := m.makeCall(ctx, attempts.begin())
		if m.leaving.Err() != nil {
			return nil
		}
		m.route.isAnswered = wasAccepted
		if err = m.route.failure(err); err == nil {
			continue
		}
		m.inbox.control.failed(err)
		hasReached = hasReached || wasAccepted
		attempts.hasReached = hasReached
		if wasAccepted && time.Since(attempts.began) >= pauseMax {
			// The call has worked. If it was refused, then only later.
			attempts.worked()
		}
		if attempts.isFinal(err) {
			return err
		}
		if err.isTransient && !hasReached && time.Since(began) >= m.connectTimeout {
			return m.nodes.unavailable(err, time.Since(began), false, nil)
		}
		m.nodes.log.Log(ctx, levelOf(err), "thalweg: the worker is reconnecting", "stream", m.join.GetStreamName(),
			"group", m.join.GetGroup(), "cause", err.Message)
		if hasReached {
			attempts.next(m.leaving)
		} else {
			attempts.next(connecting)
		}
	}
}

// makeCall works until the call ends. It returns whether the node had accepted the call, and why it has ended.
func (m *membership) makeCall(ctx context.Context, address string) (wasAccepted bool, err *Error) {
	conn, err := m.route.connect(m.nodes, address)
	if err != nil {
		return false, err
	}
	defer func() { conn.leave(m.leaving, err) }()
	m.connection.Store(conn)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	call, failed := thalwegv1.NewGroupServiceClient(conn).Work(ctx)
	if failed != nil {
		return false, conn.failure(failed, nil)
	}
	session := m.inbox.begin()
	defer session.close()
	go m.send(call, session)

	// A node that accepts the call names it at once. Records may come much later.
	header, _ := call.Header()
	go m.noteIdleness(ctx, session)
	monitor := &m.inbox.control.Monitor
	defer monitor.disconnected()
	for {
		var message workMessage
		if failed := call.RecvMsg(&message); failed != nil {
			return len(header.Get("x-request-id")) > 0, conn.failure(failed, orMetadata(header, call.Trailer()))
		}
		monitor.answered(conn, len(message.records))
		if damage := session.receive(&message); damage != nil {
			return true, newError(ErrUnavailable, false, "the node at "+address+" sent a corrupt batch: "+damage.Error())
		}
		if heartbeat := message.response.GetHeartbeat(); heartbeat != nil {
			conn.watch.expectsHeartbeats.Store(true)
			monitor.heartbeat(heartbeat, m.nodes.log, "worker", m.join.GetStreamName())
		}
	}
}

// send sends what is due, until the call ends or the worker has left.
func (m *membership) send(call thalwegv1.GroupService_WorkClient, session *session) {
	if call.Send(&thalwegv1.WorkRequest{What: &thalwegv1.WorkRequest_Join{Join: m.join}}) != nil {
		return
	}
	leaving := m.leaving.Done()
	for {
		select {
		case <-leaving:
			leaving = nil
			session.leave()
		case <-session.due:
		case <-call.Context().Done():
			return
		}
		messages, isLast := session.take()
		for _, message := range messages {
			if call.Send(message) != nil {
				// Recv returns the reason.
				return
			}
		}
		if isLast {
			_ = call.CloseSend()
			return
		}
		if session.hasBacklog() {
			select {
			case <-time.After(ackInterval):
			case <-session.urgent:
			}
		}
	}
}

func orMetadata(first, second metadata.MD) metadata.MD {
	if len(first) > 0 {
		return first
	}
	return second
}
