package thalweg

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	pauseMin = 100 * time.Millisecond
	pauseMax = 5 * time.Second
	// The longest delay that a node can ask for.
	retryAfterMax = time.Minute
	// How long a node that does not know a stream, consumer group or access key is taken for outdated.
	missingGrace = time.Second
)

// attempts are those of one call, or of calls that follow each other: which node is next, when, and when it is no use.
type attempts struct {
	addresses []string
	number    int
	pause     time.Duration
	// The delay that the latest error has asked for.
	retryAfter time.Duration
	// When the present attempt began, or was last of use.
	began time.Time
	// When the first refusal arrived since an attempt last worked.
	refusedSince time.Time
	// The nodes whose latest attempts have failed because a certificate does not fit.
	misfits map[string]bool
	// Whether an attempt has worked. Certificates are renewed, so others may too.
	hasReached bool
}

// begin begins the next attempt, and returns the address of its node.
func (a *attempts) begin() string {
	a.began = time.Now()
	return a.addresses[a.number%len(a.addresses)]
}

// worked notes that the present attempt was of use before it ended.
func (a *attempts) worked() { a.pause, a.began, a.refusedSince = 0, time.Now(), time.Time{} }

// isFinal tells whether further attempts would fail for the same reason. It notes the delay that the error asks for.
func (a *attempts) isFinal(err *Error) bool {
	a.retryAfter = err.retryAfter
	if a.misfits == nil {
		a.misfits = map[string]bool{}
	}
	a.misfits[a.addresses[a.number%len(a.addresses)]] = err.isMisfit
	if !a.hasReached && !slices.ContainsFunc(a.addresses, func(address string) bool { return !a.misfits[address] }) {
		return true
	}
	if err.isTransient || err.isMisfit {
		return false
	}
	now := time.Now()
	if a.refusedSince.IsZero() {
		a.refusedSince = now
	}
	return !err.mayBeOutdated || now.Sub(a.refusedSince) >= missingGrace
}

// next goes to another node, after a pause that grows and is random, so that clients do not return together. The end of
// the context ends it.
func (a *attempts) next(ctx context.Context) {
	a.number++
	a.pause = min(max(2*a.pause, pauseMin), pauseMax)
	pause := max(a.pause/2+rand.N(a.pause/2), a.retryAfter)
	a.retryAfter = 0
	select {
	case <-time.After(pause):
	case <-ctx.Done():
	}
}

// levelOf is the level at which the log has a call that is made again. A refusal is either outdated, or returned soon.
func levelOf(err *Error) slog.Level {
	if err.isTransient && !err.isPlanned || err.isMisfit {
		return slog.LevelWarn
	}
	return slog.LevelDebug
}
