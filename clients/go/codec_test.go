package thalweg

import (
	"bytes"
	"testing"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"thalweg/internal/thalwegv1"
)

func TestARecordKeepsItsDataWhenTheNextMessageUsesTheBuffer(t *testing.T) {
	records := make([]thalwegv1.WorkRecord, 3)
	dataOf := func(nth int) []byte { return bytes.Repeat([]byte{byte(nth)}, 100_000-nth) }
	for nth := range records {
		wire, err := proto.Marshal(&thalwegv1.WorkRecord{PartitionKey: "key", Data: dataOf(nth)})
		if err != nil {
			t.Fatal(err)
		}
		parts := mem.BufferSlice{mem.SliceBuffer(wire[:7]), mem.SliceBuffer(wire[7:])}
		if err := newCodec().Unmarshal(parts, &records[nth]); err != nil {
			t.Fatal(err)
		}
	}
	for nth := range records {
		if records[nth].GetPartitionKey() != "key" || !bytes.Equal(records[nth].GetData(), dataOf(nth)) {
			t.Errorf("record %d has changed", nth)
		}
	}
}
