package thalweg

import (
	"math"
	"runtime/metrics"
	"sync"
	"time"
)

const (
	ballastBytes = 16 << 20
	// The ballast is held while messages of so many bytes arrive in each interval.
	busyBytes       = 8 << 20
	ballastInterval = time.Second
)

// ballast makes the garbage collector run less often while a program reads fast.
//
// The collector runs whenever the heap has doubled. A worker keeps only a few megabytes, so in a small program that
// would be a hundred times a second, and take a third of the processor time. The memory of records cannot be used again,
// because a program may keep them. So the library holds a block that it never uses, and changes no setting of the program.
type ballast struct {
	// Calls a function after ballastInterval.
	later func(func())

	mu sync.Mutex
	// Whether an interval runs.
	isCounting   bool
	arrivedBytes int
	block        []byte
}

// One for all workers and readers, because they share the heap.
var heapBallast = ballast{later: func(call func()) { time.AfterFunc(ballastInterval, call) }}

// noteMessage counts a message with records that has arrived.
func (b *ballast) noteMessage(bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.isCounting {
		b.isCounting = true
		b.later(b.endInterval)
	}
	if b.arrivedBytes >= busyBytes {
		return
	}
	b.arrivedBytes += bytes
	if b.arrivedBytes >= busyBytes && b.block == nil && !isCollectorTuned() {
		b.block = make([]byte, ballastBytes)
	}
}

func (b *ballast) endInterval() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.arrivedBytes >= busyBytes {
		b.later(b.endInterval)
	} else {
		b.block, b.isCounting = nil, false
	}
	b.arrivedBytes = 0
}

// isCollectorTuned tells whether the program has chosen between memory and processor time, with GOGC or GOMEMLIMIT.
func isCollectorTuned() bool {
	settings := []metrics.Sample{{Name: "/gc/gogc:percent"}, {Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(settings)
	return settings[0].Value.Uint64() != 100 || settings[1].Value.Uint64() != math.MaxInt64
}
