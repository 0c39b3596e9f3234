package thalweg

import (
	"context"
	"slices"
	"testing"
	"time"

	"thalweg/internal/thalwegv1"
)

func TestAHeartbeatIsAnsweredOnce(t *testing.T) {
	session := newInbox(false).begin()
	if err := session.receive(&workMessage{response: thalwegv1.WorkResponse{What: &thalwegv1.WorkResponse_Heartbeat{}}}); err != nil {
		t.Fatal(err)
	}
	first, _ := session.take()
	second, _ := session.take()
	if len(session.due) != 1 || len(first) != 1 || first[0].GetHeartbeat() == nil || len(second) != 0 {
		t.Fatal(first, second)
	}
}

func TestTheBatchWaitIsNotReportedWhileTheProgramIsStuck(t *testing.T) {
	inbox := newInbox(false)
	inbox.batchRecords, inbox.batchWait = 2, time.Hour
	expectLater := func(wait time.Duration) {
		t.Helper()
		soon, later := inbox.reportedWait(time.Now().Add(busyMax/2)), inbox.reportedWait(time.Now().Add(2*busyMax))
		if soon != time.Hour || later != wait {
			t.Fatal(soon, later)
		}
	}
	inbox.events = events{handlers: map[uint32]int{}, listener: func(context.Context, ShardEvent) error {
		expectLater(0)
		return nil
	}}
	session := inbox.begin()
	leased := &thalwegv1.WorkResponse_Leased{Leased: &thalwegv1.Leased{Lease: 7}}
	if err := session.receive(&workMessage{response: thalwegv1.WorkResponse{What: leased}}); err != nil {
		t.Fatal(err)
	}
	inbox.receive(session.leases[7], make([]Record, 2))
	expectLater(time.Hour)

	lane, _, err := inbox.take(context.Background(), 2, nil)
	if err != nil {
		t.Fatal(err)
	}
	expectLater(0)
	// The program may acknowledge the batch later.
	inbox.free(lane)
	expectLater(time.Hour)
}

func TestAHeartbeatReportsTheBatchWaitAndThePausedLeases(t *testing.T) {
	inbox := newInbox(false)
	inbox.batchWait = 1500 * time.Microsecond
	session := inbox.begin()
	receive := func(message *workMessage) {
		if err := session.receive(message); err != nil {
			t.Fatal(err)
		}
	}
	for _, leased := range []*thalwegv1.Leased{{Lease: 7, Shard: 1}, {Lease: 8, Shard: 2, Ancestors: []uint32{0}}} {
		receive(&workMessage{response: thalwegv1.WorkResponse{What: &thalwegv1.WorkResponse_Leased{Leased: leased}}})
	}
	expectPaused := func(leases ...uint64) {
		t.Helper()
		receive(&workMessage{response: thalwegv1.WorkResponse{What: &thalwegv1.WorkResponse_Heartbeat{}}})
		messages, _ := session.take()
		heartbeat := messages[0].GetHeartbeat()
		slices.Sort(heartbeat.GetPausedLeases())
		if heartbeat.GetBatchWaitMs() != 2 || !slices.Equal(heartbeat.GetPausedLeases(), leases) {
			t.Fatal(heartbeat)
		}
	}

	expectPaused()
	inbox.control.Pause(0)
	expectPaused(8)
	inbox.control.Pause()
	expectPaused(7, 8)
}
