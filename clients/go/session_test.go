package thalweg

import (
	"testing"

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
