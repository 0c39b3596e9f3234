package thalweg

import "testing"

func TestASlowConnectionDoesNotUseUpTheGraceForOutdatedNodes(t *testing.T) {
	tries := attempts{addresses: []string{"outdated", "current"}}
	tries.begin()
	tries.began = tries.began.Add(-missingGrace)
	unknown := newError(ErrStreamNotFound, false, "stream `orders` does not exist")
	if tries.isFinal(unknown) {
		t.Fatal("the first refusal is final")
	}
	tries.refusedSince = tries.refusedSince.Add(-missingGrace)
	if !tries.isFinal(unknown) {
		t.Fatal("a refusal after the grace is not final")
	}
}
