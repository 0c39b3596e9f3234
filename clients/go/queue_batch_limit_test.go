package thalweg

import (
	"testing"
	"time"
)

func TestASlowHandlerIsTriedWithALargerBatchOncePerHour(t *testing.T) {
	var limit batchLimit
	began := time.Now()
	limit.timedOut(8, began)
	for _, step := range []struct{ minute, records int }{{59, 2}, {60, 4}, {119, 4}, {120, 8}} {
		limit.succeeded(limit.of(100), 2*time.Second, 3*time.Second, began.Add(time.Duration(step.minute)*time.Minute))
		if limit.of(100) != step.records {
			t.Fatal(step, limit.of(100))
		}
	}
}
