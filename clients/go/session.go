package thalweg

import (
	"math"
	"time"

	"thalweg/internal/thalwegv1"
)

// An eighth of the default room. A fast program would otherwise use up the room while acknowledgements are collected.
const urgentAckBytes = 1 << 20

// session is the state of one Work call: the leases of the worker, and the messages that are due to the node. The lock
// of its inbox guards it.
type session struct {
	inbox  *inbox
	leases map[uint64]*lease
	// The leases with an acknowledgement that is not sent yet, and the data that these cover.
	acked      []*lease
	ackedBytes int
	releases   []uint64
	isLeaving  bool
	// A heartbeat is only sent as an answer, because an older node refuses it.
	isHeartbeatDue bool
	// Has a value when there are messages to send.
	due chan struct{}
	// Has a value when they free so much room that they should not wait for further ones.
	urgent chan struct{}
}

// place names a record in its shard.
type place struct {
	sequenceNumber    string
	subSequenceNumber uint32
}

// lease is one shard in the hands of this worker.
type lease struct {
	inbox   *inbox
	session *session
	id      uint64
	shard   uint32
	token   uint64
	// The shard, and then its ancestors.
	lineage []uint32
	// In the order of the shard, from the oldest record that is not acknowledged.
	unacked []*delivery
	// The newest record that is acknowledged, and whether the node has yet to hear of it.
	acked      place
	isAckDue   bool
	isRevoked  bool
	isReleased bool
	hasEnded   bool
	// The records after `unacked`, which wait for a fuller batch until `dueAt`, or for the end of a pause.
	held  []*delivery
	dueAt time.Time
	timer *time.Timer
	// If each key has its own batches, the sizes of those that are filling.
	keyCounts map[string]int
	// The program has had the first event, and the last one has yet to be queued.
	isAnnounced, isOpen bool
	// The program gets all records up to the end of the shard.
	isComplete bool
}

func (l *lease) isReceiving() bool { return l != nil && !l.isRevoked && !l.inbox.isStopping }

func (l *lease) stopWaiting() {
	l.dueAt = time.Time{}
	if l.timer != nil {
		l.timer.Stop()
	}
}

func newSession(of *inbox) *session {
	return &session{inbox: of, leases: map[uint64]*lease{}, due: make(chan struct{}, 1), urgent: make(chan struct{}, 1)}
}

// receive notes a message of the node. Later versions may send further ones. It fails for a damaged record batch.
func (s *session) receive(message *workMessage) error {
	if message.damage != nil {
		return message.damage
	}
	s.inbox.mu.Lock()
	defer s.inbox.mu.Unlock()
	switch what := message.response.GetWhat().(type) {
	case *thalwegv1.WorkResponse_Leased:
		made := what.Leased
		s.leases[made.GetLease()] = &lease{
			inbox: s.inbox, session: s, id: made.GetLease(), shard: made.GetShard(), token: made.GetToken(),
			lineage: append([]uint32{made.GetShard()}, made.GetAncestors()...),
		}
		if !s.inbox.isStopping {
			s.inbox.events.open(s.leases[made.GetLease()])
		}
	case *thalwegv1.WorkResponse_Batch:
		if to := s.leases[what.Batch.GetLease()]; to.isReceiving() {
			s.inbox.receive(to, message.records)
		}
	case *thalwegv1.WorkResponse_Flush:
		if of := s.leases[what.Flush.GetLease()]; of.isReceiving() {
			of.stopWaiting()
			s.inbox.offer(of)
			if what.Flush.GetIsShardEnd() {
				of.isComplete = true
				s.inbox.events.close(of)
			}
		}
	case *thalwegv1.WorkResponse_Revoking:
		if revoked := s.leases[what.Revoking.GetLease()]; revoked != nil {
			if revoked.isReceiving() {
				s.inbox.handOver(revoked)
			}
			revoked.isRevoked = true
			revoked.releaseIfHandled()
			s.wake()
		}
	case *thalwegv1.WorkResponse_Heartbeat:
		s.isHeartbeatDue = true
		s.wake()
	case *thalwegv1.WorkResponse_Lost:
		s.end(what.Lost.GetLease(), false)
	case *thalwegv1.WorkResponse_Finished:
		s.end(what.Finished.GetLease(), true)
	}
	if len(s.inbox.events.pending) > 0 || s.inbox.isStopping {
		s.inbox.changed.Broadcast()
	}
	return nil
}

// hasBacklog tells whether records wait for a handler.
func (s *session) hasBacklog() bool {
	s.inbox.mu.Lock()
	defer s.inbox.mu.Unlock()
	return s.inbox.lanes.hasWaiting()
}

// isIdle tells whether the worker has no shard, and still wants one.
func (s *session) isIdle() bool {
	s.inbox.mu.Lock()
	defer s.inbox.mu.Unlock()
	return len(s.leases) == 0 && !s.inbox.isStopping && !s.inbox.hasFailed
}

// noteAck notes that a record and all earlier ones of its lease are handled.
func (s *session) noteAck(done *delivery) {
	of, record := done.lease, done.record
	if !of.isAckDue {
		s.acked = append(s.acked, of)
	}
	of.acked, of.isAckDue = place{record.SequenceNumber, record.SubSequenceNumber}, true
	s.ackedBytes += int(done.bytes)
	if s.ackedBytes >= urgentAckBytes {
		notify(s.urgent)
	}
}

// take returns the messages that are due, and whether they are the last ones.
func (s *session) take() (messages []*thalwegv1.WorkRequest, isLast bool) {
	s.inbox.mu.Lock()
	defer s.inbox.mu.Unlock()
	for _, of := range s.acked {
		if of.hasEnded {
			continue
		}
		ack := &thalwegv1.Ack{Lease: of.id, UpTo: of.acked.sequenceNumber, SubSequenceNumber: of.acked.subSequenceNumber}
		of.isAckDue = false
		messages = append(messages, &thalwegv1.WorkRequest{What: &thalwegv1.WorkRequest_Ack{Ack: ack}})
	}
	for _, id := range s.releases {
		release := &thalwegv1.Release{Lease: id}
		messages = append(messages, &thalwegv1.WorkRequest{What: &thalwegv1.WorkRequest_Release{Release: release}})
	}
	if s.isHeartbeatDue {
		s.isHeartbeatDue = false
		heartbeat := &thalwegv1.WorkRequest_Heartbeat{Heartbeat: s.heartbeat()}
		messages = append(messages, &thalwegv1.WorkRequest{What: heartbeat})
	}
	s.acked, s.ackedBytes, s.releases = nil, 0, nil
	select {
	case <-s.urgent:
	default:
	}
	return messages, s.isLeaving
}

// heartbeat reports the waits that the program has chosen, so that the group does not count as late because of them.
func (s *session) heartbeat() *thalwegv1.Heartbeat {
	waitMs := math.Ceil(float64(s.inbox.reportedWait(time.Now())) / float64(time.Millisecond))
	heartbeat := &thalwegv1.Heartbeat{BatchWaitMs: uint64(waitMs)}
	for id, of := range s.leases {
		if s.inbox.control.isPaused(of.lineage) {
			heartbeat.PausedLeases = append(heartbeat.PausedLeases, id)
		}
	}
	return heartbeat
}

// leave lets the call end when all messages are sent.
func (s *session) leave() {
	s.inbox.mu.Lock()
	defer s.inbox.mu.Unlock()
	s.isLeaving = true
	s.wake()
}

// close notes that the call has ended. The next one delivers its records again.
func (s *session) close() {
	s.inbox.mu.Lock()
	defer s.inbox.mu.Unlock()
	for id := range s.leases {
		s.end(id, false)
	}
	// Handlers may wait for records that no longer come.
	s.inbox.changed.Broadcast()
}

func (s *session) end(id uint64, isComplete bool) {
	if ended := s.leases[id]; ended != nil {
		ended.hasEnded = true
		s.inbox.lanes.drop(ended.unacked)
		ended.unacked, ended.held = nil, nil
		ended.isComplete = isComplete
		ended.stopWaiting()
		s.inbox.events.close(ended)
		delete(s.leases, id)
	}
}

// wake lets the sender look for messages.
func (s *session) wake() { notify(s.due) }

func notify(waiting chan<- struct{}) {
	select {
	case waiting <- struct{}{}:
	default:
	}
}

// releaseIfHandled gives a revoked shard back as soon as no handler has a record of it.
func (l *lease) releaseIfHandled() {
	if l.isRevoked && len(l.unacked) == 0 {
		l.isReleased = true
		l.session.releases = append(l.session.releases, l.id)
	}
}
