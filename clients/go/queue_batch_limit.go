package thalweg

import (
	"sync"
	"time"
)

const (
	// A handler often finishes a batch that has timed out, so each timeout causes duplicates. Halving would need more.
	shrinkDivisor = 4
	// A call is quick if it takes at most a third of the time limit, so that twice as many records still leave a margin.
	quickDivisor = 3
	// A limit that has not changed for this long grows after a slow call too. Some handlers are slow with any batch.
	retestAfter = time.Hour
)

// batchLimit is the number of records per batch: it shrinks after a timeout, and stays small until calls are quick again.
type batchLimit struct {
	mu sync.Mutex
	// 0 before the first timeout.
	records   int
	changedAt time.Time
}

// of returns how many records a handler gets that wants so many.
func (l *batchLimit) of(wanted int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.records == 0 {
		return wanted
	}
	return min(wanted, l.records)
}

func (l *batchLimit) timedOut(count int, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if smaller := max(1, count/shrinkDivisor); count > 1 && (l.records == 0 || smaller < l.records) {
		l.records = smaller
		l.changedAt = now
	}
}

func (l *batchLimit) succeeded(count int, took, timeLimit time.Duration, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	mayGrow := timeLimit == 0 || took <= timeLimit/quickDivisor || now.Sub(l.changedAt) >= retestAfter
	if larger := 2 * min(count, l.records); mayGrow && larger > l.records {
		l.records = larger
		l.changedAt = now
	}
}
