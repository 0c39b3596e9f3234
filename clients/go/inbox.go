package thalweg

import (
	"context"
	"slices"
	"sync"
	"time"
)

// busyMax is how long a handler or the listener may take before the worker stops reporting its batch wait.
const busyMax = 10 * time.Second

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
	control *Control
	events  events
	// A batch waits this long for so many records.
	batchWait    time.Duration
	batchRecords int
	// When each running call of the program began: a handler's by its *lane, and the listener's by its *lease.
	busySince map[any]time.Time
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
	made := &inbox{lanes: lanes{byKey: byKey, known: map[laneID]*lane{}}, control: &Control{}}
	made.busySince = map[any]time.Time{}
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
		if of := in.events.begin(); of != nil {
			if err := in.notify(ctx, of); err != nil {
				in.hasFailed = true
				return nil, nil, err
			}
			continue
		}
		if lane, records := in.takeNow(most, into); lane != nil {
			return lane, records, nil
		}
		if in.isStopping && !in.lanes.hasWaiting() && len(in.events.pending) == 0 {
			return nil, nil, nil
		}
		in.changed.Wait()
	}
}

// notify calls the listener without the lock.
func (in *inbox) notify(ctx context.Context, of *lease) error {
	event := of.event()
	in.beginCall(of)
	in.mu.Unlock()
	defer func() {
		in.mu.Lock()
		delete(in.busySince, of)
		in.events.end()
		in.offer(of)
		in.changed.Broadcast()
	}()
	return in.events.listener(context.WithoutCancel(ctx), event)
}

// beginCall notes that a handler or the listener is about to be called.
func (in *inbox) beginCall(key any) {
	if in.batchWait > 0 {
		in.busySince[key] = time.Now()
	}
}

// reportedWait is the batch wait for a heartbeat. It is 0 while the program is stuck, because the wait would hide that.
func (in *inbox) reportedWait(now time.Time) time.Duration {
	for _, since := range in.busySince {
		if now.Sub(since) > busyMax {
			return 0
		}
	}
	return in.batchWait
}

// takeNow returns no lane if no record may be handled now.
func (in *inbox) takeNow(most int, into []*Record) (*lane, []*Record) {
	lane, taken := in.lanes.take(most)
	if lane != nil {
		lane.shard = taken[0].lease.shard
		in.events.countHandlers(lane.shard, 1)
		in.beginCall(lane)
	}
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
	in.events.countHandlers(lane.shard, -1)
	delete(in.busySince, lane)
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
	in.eachReceiving(in.handOver)
	in.isStopping = true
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

// eachReceiving visits the leases that still accept records.
func (in *inbox) eachReceiving(visit func(*lease)) {
	if in.session != nil {
		for _, one := range in.session.leases {
			if one.isReceiving() {
				visit(one)
			}
		}
	}
}

func (in *inbox) applyPauses() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.eachReceiving(func(of *lease) {
		if !in.mayRun(of) {
			in.withhold(of)
		}
		in.offer(of)
	})
}

func (in *inbox) mayRun(of *lease) bool { return of.isAnnounced && !in.control.isPaused(of.lineage) }

func (in *inbox) isFillingByKey(of *lease) bool { return in.lanes.byKey && time.Now().Before(of.dueAt) }

// offer lets handlers take the held records that are due: full batches, and after the waiting time the rest.
func (in *inbox) offer(of *lease) {
	switch {
	case !in.mayRun(of), in.isFillingByKey(of):
	case time.Now().Before(of.dueAt):
		in.offerFirst(of, len(of.held)-len(of.held)%in.batchRecords)
	default:
		in.offerFirst(of, len(of.held))
	}
}

func (in *inbox) offerFirst(of *lease, count int) {
	if count > 0 {
		of.unacked = append(of.unacked, of.held[:count]...)
		in.lanes.add(of.held[:count])
		of.held = slices.Delete(of.held, 0, count)
		in.changed.Broadcast()
	}
}

// handOver leaves the waiting records to the next member, except for a batch that was filling.
func (in *inbox) handOver(of *lease) {
	in.withhold(of)
	if in.isFillingByKey(of) && in.mayRun(of) {
		in.offerFirst(of, len(of.held))
	} else if in.batchWait > 0 && in.mayRun(of) {
		in.offerFirst(of, min(len(of.held), in.batchRecords))
	}
	of.isComplete = of.isComplete && len(of.held) == 0
	of.held = nil
	in.events.close(of)
}

// withhold takes back the records behind the last one that a handler has seen.
func (in *inbox) withhold(of *lease) {
	count := len(of.unacked)
	for count > 0 && !of.unacked[count-1].isTaken {
		count--
	}
	in.lanes.drop(of.unacked[count:])
	of.held = slices.Concat(of.unacked[count:], of.held)
	of.unacked = of.unacked[:count]
}

func (in *inbox) receive(to *lease, records []Record) {
	deliveries := make([]delivery, len(records))
	// A new batch begins with this message, unless it only adds to one that is filling.
	if in.batchWait > 0 && (len(to.held) == 0 || !in.lanes.byKey && len(to.held)+len(records) >= in.batchRecords) {
		in.beginBatch(to)
	}
	for i := range records {
		records[i].Shard, records[i].Token, records[i].delivery = to.shard, to.token, &deliveries[i]
		bytes := len(records[i].Data) + records[i].attributes.memory()
		deliveries[i] = delivery{lease: to, record: &records[i], bytes: int32(bytes)}
		to.held = append(to.held, &deliveries[i])
		if in.batchWait > 0 && in.lanes.byKey {
			key := records[i].PartitionKey
			if to.keyCounts[key]++; to.keyCounts[key] >= in.batchRecords {
				to.stopWaiting()
			}
		}
	}
	in.offer(to)
}

func (in *inbox) beginBatch(of *lease) {
	of.stopWaiting()
	of.keyCounts = map[string]int{}
	of.dueAt = time.Now().Add(in.batchWait)
	of.timer = time.AfterFunc(in.batchWait, func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.offer(of)
	})
}
