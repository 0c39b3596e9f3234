package thalweg

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"thalweg/internal/thalwegv1"
)

// The numbers of the fields that lead from a WorkResponse to the bytes of its record batches.
const (
	batchField, unopenedField, batchBytesField protowire.Number = 2, 4, 3
)

// workMessage is a message of a Work call with its records. Its batches are opened in the codec's buffer: Protobuf's
// library would copy them first, and the garbage collector would run more often.
type workMessage struct {
	response thalwegv1.WorkResponse
	records  []Record
	// Why a batch cannot be opened. There are no records then.
	damage error
}

// unmarshal keeps nothing of `wire`.
func (m *workMessage) unmarshal(wire []byte) error {
	rest, parts := cutField(wire, batchField)
	if err := proto.Unmarshal(rest, &m.response); err != nil || len(parts) == 0 {
		return err
	}
	batch := &thalwegv1.Batch{}
	for _, part := range parts {
		if err := mergeBatch(part, batch); err != nil {
			return err
		}
	}
	m.records, m.damage = recordsIn(batch)
	m.response.What = &thalwegv1.WorkResponse_Batch{Batch: &thalwegv1.Batch{Lease: batch.GetLease()}}
	return nil
}

// mergeBatch leaves the bytes of unopened batches in `wire`.
func mergeBatch(wire []byte, into *thalwegv1.Batch) error {
	rest, unopened := cutField(wire, unopenedField)
	for _, part := range unopened {
		one := &thalwegv1.UnopenedBatch{}
		head, bytes := cutField(part, batchBytesField)
		if err := proto.Unmarshal(head, one); err != nil {
			return err
		}
		if len(bytes) > 0 {
			one.Batch = bytes[len(bytes)-1]
		}
		into.Unopened = append(into.Unopened, one)
	}
	return proto.UnmarshalOptions{Merge: true}.Unmarshal(rest, into)
}

// cutField returns a message without a field, and the values of that field, which are not copied. What is malformed
// stays in the message.
func cutField(wire []byte, field protowire.Number) (rest []byte, values [][]byte) {
	kept := 0
	for at := 0; at < len(wire); {
		number, kind, length := protowire.ConsumeField(wire[at:])
		if length < 0 {
			break
		}
		if number == field && kind == protowire.BytesType {
			_, _, tagLength := protowire.ConsumeTag(wire[at:])
			value, _ := protowire.ConsumeBytes(wire[at+tagLength:])
			rest, values, kept = append(rest, wire[kept:at]...), append(values, value), at+length
		}
		at += length
	}
	if len(values) == 0 {
		return wire, nil
	}
	return append(rest, wire[kept:]...), values
}
