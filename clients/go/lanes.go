package thalweg

import "slices"

// lanes order the records that wait for a handler. A lane has the records that are handled one after the other: those of
// a shard or, if keys are handled concurrently, those of a partition key. Lanes take turns.
type lanes struct {
	byKey bool
	known map[laneID]*lane
	// Lanes that may have waiting records, and none that a handler has.
	ready []*lane
	// The lane of the last record that was added. Most records follow one of the same lane.
	latest *lane
}

// laneID is a shard, or a partition key in any shard: its records move to other shards when these split or merge.
type laneID struct {
	shard uint32
	key   string
}

type lane struct {
	id      laneID
	waiting []*delivery
	isTaken bool
	isReady bool
}

func (l *lanes) add(one *delivery) {
	id := laneID{shard: one.record.Shard}
	if l.byKey {
		id = laneID{key: one.record.PartitionKey}
	}
	to := l.latest
	// A lane without waiting records may be forgotten.
	if to == nil || to.id != id || len(to.waiting) == 0 {
		to = l.known[id]
	}
	if to == nil {
		to = &lane{id: id}
		l.known[id] = to
	}
	one.lane, l.latest = to, to
	to.waiting = append(to.waiting, one)
	l.offer(to)
}

// take removes the first records of the next lane that has any, and keeps the lane from being taken again until `free`.
func (l *lanes) take(most int) (*lane, []*delivery) {
	for len(l.ready) > 0 {
		next := l.ready[0]
		l.ready = l.ready[1:]
		next.isReady = false
		if len(next.waiting) == 0 {
			delete(l.known, next.id)
			continue
		}
		taken := next.waiting[:min(most, len(next.waiting))]
		next.waiting = next.waiting[len(taken):]
		next.isTaken = true
		return next, taken
	}
	return nil, nil
}

func (l *lanes) free(one *lane) {
	one.isTaken = false
	l.offer(one)
}

// offer makes a lane ready, or forgets it if it is empty.
func (l *lanes) offer(one *lane) {
	switch {
	case one.isTaken || one.isReady:
	case len(one.waiting) == 0:
		delete(l.known, one.id)
	default:
		one.isReady = true
		l.ready = append(l.ready, one)
	}
}

// drop removes records that wait; others are ignored.
func (l *lanes) drop(dropped []*delivery) {
	of := map[*lane]map[*delivery]bool{}
	for _, one := range dropped {
		if !one.isTaken {
			if of[one.lane] == nil {
				of[one.lane] = map[*delivery]bool{}
			}
			of[one.lane][one] = true
		}
	}
	for lane, gone := range of {
		lane.waiting = slices.DeleteFunc(lane.waiting, func(one *delivery) bool { return gone[one] })
	}
}

func (l *lanes) hasWaiting() bool {
	for _, one := range l.known {
		if len(one.waiting) > 0 {
			return true
		}
	}
	return false
}
