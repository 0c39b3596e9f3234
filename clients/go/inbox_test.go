package thalweg

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"thalweg/internal/thalwegv1"
)

// deliver delivers records whose partition keys are the first letters of the texts.
func deliver(s *session, lease uint64, texts ...string) {
	var records []*thalwegv1.WorkRecord
	for _, text := range texts {
		records = append(records, &thalwegv1.WorkRecord{SequenceNumber: text, PartitionKey: text[:1]})
	}
	batch := &thalwegv1.Batch{Lease: lease, Records: records}
	arrive(s, &thalwegv1.WorkResponse{What: &thalwegv1.WorkResponse_Batch{Batch: batch}})
}

func grant(s *session, lease uint64, shard uint32) {
	leased := &thalwegv1.Leased{Lease: lease, Shard: shard}
	arrive(s, &thalwegv1.WorkResponse{What: &thalwegv1.WorkResponse_Leased{Leased: leased}})
}

func revoke(s *session, lease uint64) {
	revoking := &thalwegv1.Revoking{Lease: lease}
	arrive(s, &thalwegv1.WorkResponse{What: &thalwegv1.WorkResponse_Revoking{Revoking: revoking}})
}

// taken is a record in a handler.
type taken struct {
	*Record
	lane *lane
}

// takeOne returns the next record, if there is one.
func takeOne(in *inbox) (taken, bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	lane, records := in.takeNow(1, nil)
	if lane == nil {
		return taken{}, false
	}
	return taken{records[0], lane}, true
}

func takeAll(in *inbox) (found []taken) {
	for one, ok := takeOne(in); ok; one, ok = takeOne(in) {
		found = append(found, one)
	}
	return found
}

func (t taken) finish(in *inbox) {
	t.Ack()
	in.free(t.lane)
}

// sent returns the messages that are due.
func sent(s *session) string {
	messages, _ := s.take()
	var texts []string
	for _, message := range messages {
		if ack := message.GetAck(); ack != nil {
			texts = append(texts, fmt.Sprintf("ack %d %s", ack.GetLease(), ack.GetUpTo()))
		} else {
			texts = append(texts, fmt.Sprintf("release %d", message.GetRelease().GetLease()))
		}
	}
	return strings.Join(texts, ", ")
}

func expectText(t *testing.T, got, expected string) {
	t.Helper()
	if got != expected {
		t.Fatalf("%q: expected %q", got, expected)
	}
}

func texts(of []taken) string {
	var found []string
	for _, one := range of {
		found = append(found, one.SequenceNumber)
	}
	return strings.Join(found, " ")
}

func TestARevokedShardIsReleasedWhenItsHandlersHaveFinished(t *testing.T) {
	in := newInbox(false)
	s := in.begin()
	grant(s, 1, 0)
	deliver(s, 1, "a1", "a2")
	first := takeAll(in)
	expectText(t, texts(first), "a1")
	revoke(s, 1)
	expectText(t, sent(s), "")
	first[0].finish(in)
	expectText(t, sent(s), "ack 1 a1, release 1")
	expectText(t, texts(takeAll(in)), "")
}

func TestARecordThatWasPackedWithOthersIsAcknowledgedByItsPlace(t *testing.T) {
	in := newInbox(false)
	s := in.begin()
	grant(s, 1, 0)
	first, second := uint32(0), uint32(2)
	batch := &thalwegv1.Batch{Lease: 1, Records: []*thalwegv1.WorkRecord{
		{SequenceNumber: "7", SubSequenceNumber: &first}, {SequenceNumber: "7", SubSequenceNumber: &second},
	}}
	arrive(s, &thalwegv1.WorkResponse{What: &thalwegv1.WorkResponse_Batch{Batch: batch}})
	for range batch.GetRecords() {
		one, _ := takeOne(in)
		one.finish(in)
	}
	messages, _ := s.take()
	ack := messages[0].GetAck()
	if len(messages) != 1 || ack.GetUpTo() != "7" || ack.GetSubSequenceNumber() != 2 {
		t.Fatal(messages)
	}
}

func TestEachRecordTellsHowFarItIsBehindAndOnlyTheNewestIsNot(t *testing.T) {
	in := newInbox(false)
	s := in.begin()
	grant(s, 1, 0)
	for _, behind := range []uint64{500, 0} {
		batch := &thalwegv1.Batch{Lease: 1, MillisBehindLatest: behind}
		for _, arrived := range []uint64{10, 40, 40, 40} {
			batch.Records = append(batch.Records, &thalwegv1.WorkRecord{ArrivedMs: arrived})
		}
		arrive(s, &thalwegv1.WorkResponse{What: &thalwegv1.WorkResponse_Batch{Batch: batch}})
	}
	_, records, _ := in.take(context.Background(), 8, nil)
	var got []int64
	for _, one := range records {
		got = append(got, one.BehindLatest.Milliseconds())
	}
	if expected := []int64{530, 501, 501, 500, 30, 1, 1, 0}; !slices.Equal(got, expected) {
		t.Fatal(got)
	}
}

func TestWithConcurrentKeysARevokedShardLeavesNoGap(t *testing.T) {
	in := newInbox(true)
	s := in.begin()
	grant(s, 1, 0)
	deliver(s, 1, "a1", "a2", "b1", "b2")
	both := takeAll(in)
	expectText(t, texts(both), "a1 b1")
	both[1].Ack()
	revoke(s, 1)
	// Otherwise b1 would be delivered again: a2 comes before it.
	both[0].finish(in)
	expectText(t, sent(s), "ack 1 a1")
	second := takeAll(in)
	expectText(t, texts(second), "a2")
	second[0].finish(in)
	expectText(t, sent(s), "ack 1 b1, release 1")
	in.free(both[1].lane)
	expectText(t, texts(takeAll(in)), "")
}

func TestAHandlerThatOutlivesItsCallKeepsTheNextRecordWaiting(t *testing.T) {
	in := newInbox(false)
	s := in.begin()
	grant(s, 1, 0)
	deliver(s, 1, "a1", "a2")
	old := takeAll(in)
	s.close()
	s = in.begin()
	grant(s, 1, 0)
	deliver(s, 1, "a1", "a2")
	expectText(t, texts(takeAll(in)), "")
	old[0].finish(in)
	// The acknowledgement belonged to the lease that has ended.
	expectText(t, sent(s), "")
	expectText(t, texts(takeAll(in)), "a1")
}

func TestWhateverHappensKeysStayInOrderAndOnlyHandledRecordsAreAcknowledged(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		in := newInbox(seed%2 == 0)
		s := in.begin()
		var busy []taken
		handled := map[string]bool{}
		// The node: what it has written, acknowledged and delivered with the present lease.
		var written []string
		done, delivered, lease := 0, 0, uint64(1)
		grant(s, lease, 0)
		for step := 0; done < 60; step++ {
			switch action := random.IntN(10); {
			case action < 3 && len(written) < 60:
				written = append(written, fmt.Sprintf("%c%03d", 'a'+random.IntN(3), len(written)))
			case action < 5 && delivered < len(written):
				count := 1 + random.IntN(len(written)-delivered)
				deliver(s, lease, written[delivered:delivered+count]...)
				delivered += count
			case action == 5 && random.IntN(4) == 0:
				s.close()
				s = in.begin()
				delivered = done
				lease++
				grant(s, lease, 0)
			case action < 8:
				if one, ok := takeOne(in); ok {
					for _, other := range busy {
						if other.PartitionKey == one.PartitionKey || !in.lanes.byKey {
							t.Fatal(seed, one, "is handled beside", other)
						}
					}
					for _, earlier := range written[:slices.Index(written, one.SequenceNumber)] {
						if earlier[:1] == one.PartitionKey && !handled[earlier] {
							t.Fatal(seed, one, "is handled before", earlier)
						}
					}
					busy = append(busy, one)
				}
			case len(busy) > 0:
				at := random.IntN(len(busy))
				handled[busy[at].SequenceNumber] = true
				busy[at].finish(in)
				busy = slices.Delete(busy, at, at+1)
			}
			messages, _ := s.take()
			for _, message := range messages {
				upTo := slices.Index(written, message.GetAck().GetUpTo())
				for _, one := range written[done : upTo+1] {
					if !handled[one] {
						t.Fatal(seed, one, "is acknowledged and was not handled")
					}
				}
				done = upTo + 1
			}
			if step > 100_000 {
				t.Fatal(seed, "it stands still with", done, "records done")
			}
		}
	}
}

func TestARunEndsWhenItsContextDoes(t *testing.T) {
	in := newInbox(false)
	ctx, stop := context.WithCancel(context.Background())
	context.AfterFunc(ctx, in.stop)
	stop()
	if lane, _, err := in.take(ctx, 1, nil); lane != nil || err != nil {
		t.Fatal(lane, err)
	}
}

func TestAcknowledgementsAreUrgentWhenTheyFreeMuchRoom(t *testing.T) {
	in := newInbox(false)
	s := in.begin()
	grant(s, 1, 0)
	batch := &thalwegv1.Batch{Lease: 1}
	for _, text := range []string{"a1", "a2", "a3"} {
		batch.Records = append(batch.Records, &thalwegv1.WorkRecord{SequenceNumber: text, Data: make([]byte, urgentAckBytes/2)})
	}
	arrive(s, &thalwegv1.WorkResponse{What: &thalwegv1.WorkResponse_Batch{Batch: batch}})
	handleOne := func(isUrgent bool) {
		t.Helper()
		one, _ := takeOne(in)
		one.Data = nil
		one.finish(in)
		if (len(s.urgent) > 0) != isUrgent {
			t.Fatalf("after %s: expected urgent to be %v", one.SequenceNumber, isUrgent)
		}
	}
	handleOne(false)
	handleOne(true)
	expectText(t, sent(s), "ack 1 a2")
	handleOne(false)
	expectText(t, sent(s), "ack 1 a3")
}

func TestAnAcknowledgementIsNotSentAfterItsLeaseIsLost(t *testing.T) {
	in := newInbox(false)
	s := in.begin()
	grant(s, 1, 0)
	deliver(s, 1, "a1")
	takeAll(in)[0].finish(in)
	arrive(s, &thalwegv1.WorkResponse{What: &thalwegv1.WorkResponse_Lost{Lost: &thalwegv1.Lost{Lease: 1}}})
	expectText(t, sent(s), "")
}
