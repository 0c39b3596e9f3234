package thalweg

import (
	"math"
	"runtime/debug"
	"testing"
)

// timedBallast returns a ballast in a program with these settings, and the calls that wait for the end of an interval.
func timedBallast(t *testing.T, percent int, limit int64) (*ballast, chan func()) {
	percent, limit = debug.SetGCPercent(percent), debug.SetMemoryLimit(limit)
	t.Cleanup(func() {
		debug.SetGCPercent(percent)
		debug.SetMemoryLimit(limit)
	})
	timers := make(chan func(), 10)
	return &ballast{later: func(call func()) { timers <- call }}, timers
}

func TestTheBallastIsHeldOnlyWhileMuchArrives(t *testing.T) {
	ballast, timers := timedBallast(t, 100, math.MaxInt64)
	for nth, bytes := range []int{busyBytes / 2, busyBytes / 2, busyBytes, 3 * busyBytes, 2, busyBytes, 0} {
		ballast.noteMessage(bytes / 2)
		ballast.noteMessage(bytes / 2)
		if len(timers) != 1 {
			t.Fatalf("interval %d has %d timers", nth, len(timers))
		}
		(<-timers)()
		if isHeld := ballast.block != nil; isHeld != (bytes >= busyBytes) {
			t.Fatalf("after interval %d with %d bytes, %d are held", nth, bytes, len(ballast.block))
		}
	}
	if len(timers) > 0 {
		t.Fatal("an idle program has a timer")
	}
}

func TestAProgramThatTunesTheCollectorGetsNoBallast(t *testing.T) {
	for percent, limit := range map[int]int64{50: math.MaxInt64, -1: math.MaxInt64, 100: 1 << 30} {
		ballast, _ := timedBallast(t, percent, limit)
		if ballast.noteMessage(busyBytes); ballast.block != nil {
			t.Errorf("it is held with GOGC=%d and GOMEMLIMIT=%d", percent, limit)
		}
	}
}
