package thalweg

import (
	"reflect"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"thalweg/internal/thalwegv1"
)

// arrive passes a message of the node to a session, as a call does it.
func arrive(s *session, response *thalwegv1.WorkResponse) error {
	wire, _ := proto.Marshal(response)
	var message workMessage
	if err := message.unmarshal(wire); err != nil {
		return err
	}
	return s.receive(&message)
}

func FuzzAWorkMessageIsReadAsByProtobufAndKeepsNothingOfItsBuffer(f *testing.F) {
	single := &thalwegv1.Batch{Lease: 7, Records: []*thalwegv1.WorkRecord{{PartitionKey: "a", Data: []byte("apple")}}}
	for _, batch := range []*thalwegv1.Batch{single, unopened(batchOf(false, "apple"), batchOf(true, "beech"))} {
		batch.MillisBehindLatest = 9
		whole, _ := proto.Marshal(&thalwegv1.WorkResponse{What: &thalwegv1.WorkResponse_Batch{Batch: batch}})
		f.Add(slices.Concat(whole, whole))
		for at := range whole {
			changed := slices.Clone(whole)
			changed[at] ^= 0x09
			f.Add(changed)
			f.Add(whole[:at+1])
		}
	}
	f.Fuzz(func(t *testing.T, wire []byte) {
		var expected, others thalwegv1.WorkResponse
		var found workMessage
		buffer := slices.Clone(wire)
		expectedErr, err := proto.Unmarshal(wire, &expected), found.unmarshal(buffer)
		clear(buffer)
		if (err == nil) != (expectedErr == nil) {
			t.Fatalf("%v in place of %v", err, expectedErr)
		}
		rest, _ := cutField(wire, batchField)
		// No node sends a batch and another case in one message.
		if err != nil || proto.Unmarshal(rest, &others) != nil || others.GetWhat() != nil {
			return
		}
		records, damage := recordsIn(expected.GetBatch())
		isSame := slices.EqualFunc(records, found.records, func(a, b Record) bool { return reflect.DeepEqual(a, b) })
		if !isSame || (damage == nil) != (found.damage == nil) {
			t.Fatalf("%v (%v) in place of %v (%v)", found.records, found.damage, records, damage)
		}
		if lease := found.response.GetBatch().GetLease(); lease != expected.GetBatch().GetLease() {
			t.Fatalf("lease %d", lease)
		}
	})
}
