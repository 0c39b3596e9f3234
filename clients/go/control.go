package thalweg

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
)

// ShardChange is the kind of a ShardEvent.
type ShardChange string

// ShardAssigned precedes the first record of a shard, and one of the others follows its last record.
const (
	ShardAssigned ShardChange = "assigned"
	// ShardRevoked means that the shard is moving, or that the worker is stopping. Acknowledgements still count.
	ShardRevoked ShardChange = "revoked"
	// ShardEnded means that the shard was split or merged. Its children wait for its acknowledgements.
	ShardEnded ShardChange = "ended"
	// ShardLost means that the worker no longer has the shard. Acknowledgements have no effect.
	ShardLost ShardChange = "lost"
)

// ShardEvent is a change of a worker's shards.
type ShardEvent struct {
	Kind  ShardChange
	Shard uint32
	// Token is that of the shard's records.
	Token uint64
}

// Control lets other goroutines watch and pause one worker. The zero value is ready for use.
type Control struct {
	Monitor
	// OnShard is called like a handler, but one event at a time, and never while a handler has a record of that shard. A
	// program that collects records has to acknowledge them when their shard is revoked or has ended.
	OnShard func(context.Context, ShardEvent) error

	pausing      sync.Mutex
	areAllPaused bool
	// The shards that were paused or resumed by their numbers.
	paused map[uint32]bool
	// Applies a change to the worker; nil unless one is running.
	apply func()
}

// Pause hands out no further records of these shards; without any, of all. The worker keeps its shards. The worker of a
// queue can only be paused as a whole.
func (c *Control) Pause(shards ...uint32) { c.setPaused(shards, true) }

// Resume undoes Pause for these shards; without any, for all.
func (c *Control) Resume(shards ...uint32) { c.setPaused(shards, false) }

func (c *Control) setPaused(shards []uint32, isPaused bool) {
	c.pausing.Lock()
	if len(shards) == 0 {
		c.areAllPaused, c.paused = isPaused, nil
	} else if c.paused == nil {
		c.paused = map[uint32]bool{}
	}
	for _, shard := range shards {
		c.paused[shard] = isPaused
	}
	apply := c.apply
	c.pausing.Unlock()
	if apply != nil {
		apply()
	}
}

// isPaused returns the setting of a shard, or else that of its nearest ancestor.
func (c *Control) isPaused(lineage []uint32) bool {
	c.pausing.Lock()
	defer c.pausing.Unlock()
	if len(c.paused) == 0 {
		return c.areAllPaused
	}
	for _, shard := range lineage {
		if isPaused, ok := c.paused[shard]; ok {
			return isPaused
		}
	}
	return c.areAllPaused
}

func (c *Control) isAllPaused() bool {
	c.pausing.Lock()
	defer c.pausing.Unlock()
	return c.areAllPaused
}

func (c *Control) attach(apply func()) error {
	c.pausing.Lock()
	defer c.pausing.Unlock()
	if c.apply != nil {
		return invalid("`Control` belongs to another running worker: give each worker its own")
	}
	c.apply = apply
	c.update(func(*Stats) { c.fatal = "" })
	return nil
}

// died notes why the worker stops although it was not asked to. The first cause stays until the next worker starts.
func (c *Control) died(cause error) {
	if c != nil {
		// Unlike a call of Error, this survives a nil pointer.
		problem := fmt.Sprint("the worker has stopped: ", cause)
		c.update(func(*Stats) { c.fatal = cmp.Or(c.fatal, problem) })
	}
}

// An iterator does not learn whether `break` or an error has ended the loop.
var errLoopLeft = errors.New("the program has left its loop")

// watchLoop returns a yield function that notes why the loop ends, unless its context is done.
func (c *Control) watchLoop(ctx context.Context, yield func(*Record, error) bool) func(*Record, error) bool {
	return func(record *Record, err error) (continues bool) {
		if err != nil {
			c.died(err)
		}
		defer func() {
			if !continues && ctx.Err() == nil {
				c.died(errLoopLeft)
			}
		}()
		return yield(record, err)
	}
}

func (c *Control) detach() {
	c.disconnected()
	c.update(func(stats *Stats) { stats.BufferedBytes, stats.Lag = 0, 0 })
	c.pausing.Lock()
	defer c.pausing.Unlock()
	c.apply = nil
}
