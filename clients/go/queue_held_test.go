package thalweg

import (
	"slices"
	"testing"
	"time"

	"thalweg/internal/thalwegv1"
)

func TestRecordsThatNoHandlerHasGotAreGivenBackAsUnhandledAndNoneWhileItIsExtended(t *testing.T) {
	h := held{bytesMax: 100, receipts: map[*receipt]bool{}}
	for _, text := range []string{"a", "b"} {
		h.arrive(&thalwegv1.ReceivedRecord{Receipt: text, Records: []*thalwegv1.WorkRecord{{}}}, nil)
	}
	if h.room(5) != 0 {
		t.Error("it has room while records wait")
	}
	begun := h.take(1, time.Time{})[0]
	h.giveBackWaiting()
	if taken := h.takeSettling(); !slices.Equal(textsOf(taken), []string{"b"}) || taken[0].rejection != unhandled {
		t.Error(taken)
	}
	h.beginExtension()
	h.finish(begun.queued, rejectionOf(nil))
	if taken := h.takeSettling(); taken != nil {
		t.Error(taken)
	}
}
