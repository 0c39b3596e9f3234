package thalweg

import (
	"context"
	"net"
	"sync/atomic"
	"time"
)

const (
	// A node that should be sending is left after this time without a byte.
	silenceMax = 3 * time.Second
	// Silence is counted in ticks, so that a pause of this process is not held against the node.
	silenceTick = 200 * time.Millisecond
	// Any answer shows that the node is alive. gRPC does not allow pings this often.
	probeMethod = "/grpc.health.v1.Health/Check"
	probeAfter  = time.Second
)

// silenceWatch closes a connection whose node has lost power or is frozen. It watches bytes, because a message can take
// long on a slow network.
type silenceWatch struct {
	// The node sends heartbeats and the program reads them, or a call without heartbeats waits for its answer.
	expectsHeartbeats, probes atomic.Bool
	hasReceived, isSilent     atomic.Bool
	// Of the sockets that gRPC has opened, the one on which a node answers.
	socket atomic.Pointer[watchedSocket]
}

type watchedSocket struct {
	net.Conn
	address string
	watch   *silenceWatch
}

func (s *watchedSocket) Read(into []byte) (int, error) {
	count, err := s.Conn.Read(into)
	if count > 0 {
		s.watch.socket.Store(s)
		s.watch.hasReceived.Store(true)
	}
	return count, err
}

func (w *silenceWatch) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return &watchedSocket{conn, address, w}, nil
}

// peer returns the numeric address of the node; empty if none has answered.
func (w *silenceWatch) peer() string {
	if socket := w.socket.Load(); socket != nil {
		return socket.address
	}
	return ""
}

func (w *silenceWatch) run(ctx context.Context, probe func()) {
	ticks := time.NewTicker(silenceTick)
	defer ticks.Stop()
	for silence := time.Duration(0); silence < silenceMax; {
		select {
		case <-ticks.C:
		case <-ctx.Done():
			return
		}
		if w.hasReceived.Swap(false) || w.peer() == "" || !w.expectsHeartbeats.Load() && !w.probes.Load() {
			silence = 0
		}
		if silence += silenceTick; silence == probeAfter && w.probes.Load() {
			go probe()
		}
	}
	w.isSilent.Store(true)
	_ = w.socket.Load().Close()
}
