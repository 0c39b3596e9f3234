package thalweg

import "slices"

// lanes order the records that wait for a handler. A lane has the records that are handled one after the other: those of
// a shard or, if keys are handled concurrently, those of a partition key. Lanes take turns.
type lanes struct {
	byKey bool
	known map[laneID]*lane
	// The ends of the list of lanes that may have waiting records, and none that a handler has.
	firstReady, lastReady *lane
}

// laneID is a shard, or a partition key in any shard: its records move to other shards when these split or merge.
type laneID struct {
	shard uint32
	key   string
}

type lane struct {
	id        laneID
	waiting   []*delivery
	isTaken   bool
	isReady   bool
	nextReady *lane
	// That of the records which a handler has.
	shard uint32
}

func (l *lanes) idOf(one *delivery) laneID {
	if l.byKey {
		return laneID{key: one.record.PartitionKey}
	}
	return laneID{shard: one.record.Shard}
}

// add takes records of one shard.
func (l *lanes) add(added []*delivery) {
	together := max(len(added), 1)
	if l.byKey {
		together = 1
	}
	for run := range slices.Chunk(added, together) {
		id := l.idOf(run[0])
		to := l.known[id]
		if to == nil {
			to = &lane{id: id}
			l.known[id] = to
		}
		to.waiting = append(to.waiting, run...)
		l.offer(to)
	}
}

// take removes the first records of the next lane that has any, and keeps the lane from being taken again until `free`.
func (l *lanes) take(most int) (*lane, []*delivery) {
	for l.firstReady != nil {
		next := l.firstReady
		l.firstReady, next.nextReady = next.nextReady, nil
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
		if l.firstReady == nil {
			l.firstReady = one
		} else {
			l.lastReady.nextReady = one
		}
		l.lastReady = one
	}
}

// drop removes records that wait; others are ignored.
func (l *lanes) drop(dropped []*delivery) {
	of := map[*lane]map[*delivery]bool{}
	for _, one := range dropped {
		if !one.isTaken {
			lane := l.known[l.idOf(one)]
			if of[lane] == nil {
				of[lane] = map[*delivery]bool{}
			}
			of[lane][one] = true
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
