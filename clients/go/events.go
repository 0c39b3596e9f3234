package thalweg

import (
	"context"
	"slices"
)

// events orders the shard events of a worker. The lock of the inbox guards it.
//
// Holds: each lease has ShardAssigned before its first record, and one other event after its last record.
type events struct {
	// Without a listener, there are no events.
	listener func(context.Context, ShardEvent) error
	// A lease for each event that the program has not finished, in order.
	pending   []*lease
	notifying *lease
	// The number of handlers that have records of each shard.
	handlers map[uint32]int
}

func (e *events) open(of *lease) {
	of.isAnnounced, of.isOpen = e.listener == nil, e.listener != nil
	if of.isOpen {
		e.pending = append(e.pending, of)
	}
}

// close queues the last event of a lease, once.
func (e *events) close(of *lease) {
	if !of.isAnnounced && of.hasEnded && of != e.notifying {
		e.pending = slices.DeleteFunc(e.pending, func(other *lease) bool { return other == of })
	} else if of.isOpen {
		e.pending = append(e.pending, of)
	}
	of.isOpen = false
}

func (e *events) countHandlers(shard uint32, more int) {
	if e.listener != nil {
		if e.handlers[shard] += more; e.handlers[shard] == 0 {
			delete(e.handlers, shard)
		}
	}
}

// begin returns the lease whose event is due, if there is one. `end` has to follow.
func (e *events) begin() *lease {
	if len(e.pending) == 0 || e.notifying != nil {
		return nil
	}
	blocked := map[uint32]bool{}
	for _, of := range e.pending {
		if !blocked[of.shard] && e.handlers[of.shard] == 0 && !(of.isAnnounced && of.hasUntaken()) {
			e.notifying = of
			return of
		}
		blocked[of.shard] = true
	}
	return nil
}

func (e *events) end() {
	at := slices.Index(e.pending, e.notifying)
	e.pending = slices.Delete(e.pending, at, at+1)
	e.notifying.isAnnounced = true
	e.notifying = nil
}

func (l *lease) hasUntaken() bool {
	for _, one := range slices.Backward(l.unacked) {
		if !one.isTaken {
			return true
		}
	}
	return len(l.held) > 0
}

func (l *lease) event() ShardEvent {
	event := ShardEvent{Kind: ShardRevoked, Shard: l.shard, Token: l.token}
	switch {
	case !l.isAnnounced:
		event.Kind = ShardAssigned
	case l.isComplete:
		event.Kind = ShardEnded
	case l.hasEnded && !l.isReleased:
		event.Kind = ShardLost
	}
	return event
}
