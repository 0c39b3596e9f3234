package thalweg

import (
	"context"
	"slices"
	"sync"
)

// inbox has the records that the cluster has delivered to a worker, until they are acknowledged. It knows no network:
// a membership passes messages in and out.
//
// Holds: an acknowledgement is sent only when all earlier records of its lease are handled. Records of a lease that has
// ended are not handed out. Records of one lane are handed out one after the other, also when another call delivers them
// again while a handler still has one of them.
type inbox struct {
	mu sync.Mutex
	// Notified when there may be a record to take, and when the work ends.
	changed *sync.Cond
	lanes   lanes
	session *session
	// No records come any more. Those are left which must be handled before later ones can be acknowledged.
	isStopping bool
	// No records are handed out any more.
	hasFailed bool
	// Why the cluster has ended the work.
	refusal *Error
}

// delivery is a record on its way through the inbox.
type delivery struct {
	lease  *lease
	record *Record
	// The length of the data and the headers, which the program may replace.
	bytes int32
	// A handler has it, or has had it.
	isTaken bool
	isDone  bool
}

func newInbox(byKey bool) *inbox {
	made := &inbox{lanes: lanes{byKey: byKey, known: map[laneID]*lane{}}}
	made.changed = sync.NewCond(&made.mu)
	return made
}

// take waits for records that may be handled, all of one lane. The caller returns the lane with `free`. Without a lane,
// the work has ended. No record is taken after the end of the context; `stop` ends the wait then. The records
// are appended to `into`.
func (in *inbox) take(ctx context.Context, most int, into []*Record) (*lane, []*Record, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for {
		if ctx.Err() != nil {
			in.stopLocked()
		}
		if in.hasFailed {
			return nil, nil, nil
		}
		if in.refusal != nil {
			return nil, nil, in.refusal
		}
		if lane, records := in.takeNow(most, into); lane != nil {
			return lane, records, nil
		}
		if in.isStopping && !in.lanes.hasWaiting() {
			return nil, nil, nil
		}
		in.changed.Wait()
	}
}

// takeNow returns no lane if no record may be handled now.
func (in *inbox) takeNow(most int, into []*Record) (*lane, []*Record) {
	lane, taken := in.lanes.take(most)
	records := slices.Grow(into, len(taken))
	for _, one := range taken {
		one.isTaken = true
		records = append(records, one.record)
	}
	// Otherwise the lane's array would keep the records, and the garbage collector would visit them.
	clear(taken)
	return lane, records
}

// free lets the next records of the lane be taken.
func (in *inbox) free(lane *lane) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.lanes.free(lane)
	if in.isStopping {
		in.changed.Broadcast()
	} else {
		in.changed.Signal()
	}
}

// stop lets the handlers finish what they have, and what they must handle before it can be acknowledged.
func (in *inbox) stop() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.stopLocked()
}

func (in *inbox) stopLocked() {
	if in.isStopping {
		return
	}
	in.isStopping = true
	if in.session != nil {
		for _, one := range in.session.leases {
			in.dropUntaken(one)
		}
	}
	in.changed.Broadcast()
}

// fail ends the work at once, after an error of a handler: no record behind the one that has failed is handed out.
func (in *inbox) fail() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.hasFailed = true
	in.changed.Broadcast()
}

// refuse ends the work with an error of the cluster.
func (in *inbox) refuse(err *Error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.refusal = err
	in.changed.Broadcast()
}

// acknowledge notes that a record is handled.
func (in *inbox) acknowledge(done *delivery) {
	in.mu.Lock()
	defer in.mu.Unlock()
	done.isDone = true
	of := done.lease
	// The records of a lease that has ended are delivered again, with another lease.
	if of.hasEnded {
		return
	}
	count := 0
	for count < len(of.unacked) && of.unacked[count].isDone {
		of.session.noteAck(of.unacked[count])
		count++
	}
	if count > 0 {
		clear(of.unacked[:count])
		of.unacked = of.unacked[count:]
		of.releaseIfHandled()
		of.session.wake()
	}
}

// begin makes a new call's session the present one.
func (in *inbox) begin() *session {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.session = newSession(in)
	return in.session
}

// dropUntaken forgets the records behind the last one that a handler has seen. The next member gets them.
func (in *inbox) dropUntaken(of *lease) {
	count := len(of.unacked)
	for count > 0 && !of.unacked[count-1].isTaken {
		count--
	}
	in.lanes.drop(of.unacked[count:])
	of.unacked = of.unacked[:count]
}

func (in *inbox) receive(to *lease, records []Record) {
	deliveries := make([]delivery, len(records))
	to.unacked = slices.Grow(to.unacked, len(records))
	for i := range records {
		records[i].Shard, records[i].Token, records[i].delivery = to.shard, to.token, &deliveries[i]
		bytes := len(records[i].Data) + records[i].attributes.memory()
		deliveries[i] = delivery{lease: to, record: &records[i], bytes: int32(bytes)}
		to.unacked = append(to.unacked, &deliveries[i])
	}
	in.lanes.add(to.unacked[len(to.unacked)-len(records):])
	in.changed.Broadcast()
}
