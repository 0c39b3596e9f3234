package thalweg

import (
	"fmt"
	"time"

	"thalweg/internal/thalwegv1"
)

// Record is a record of a stream. To write one, set PartitionKey and Data. SetHeaders and SetProducerTime add more.
type Record struct {
	// PartitionKey determines the shard. Records of one key stay in the order in which they were written.
	PartitionKey string
	// Data of a record that a worker delivers may share up to 1 MiB of memory with other records. A program that keeps few
	// of many records should keep a copy.
	Data []byte
	// ExplicitHashKey determines the shard in place of the partition key: a number below 2^128, in decimal. Usually empty.
	ExplicitHashKey string

	// A worker and a reader set the fields below.

	// SequenceNumber is the position in the shard.
	SequenceNumber string
	Shard          uint32
	// SubSequenceNumber tells records apart that the Kinesis Producer Library has packed into one: they have the same
	// SequenceNumber. Others have 0.
	SubSequenceNumber uint32
	// Arrived is when the cluster received the record.
	Arrived time.Time
	// BehindLatest is how much newer the newest record of the shard was when this one came. It is 0 if this one was the
	// newest, and for records of a queue.
	BehindLatest time.Duration
	// Token never falls for a partition key. A store that refuses lower tokens than it has seen is safe from a worker that
	// has lost its shard without noticing. Records of a reader or a queue have none.
	Token uint64
	// ReceiveCount tells how often a queue has handed the record out: 1 the first time. Other records have 0.
	ReceiveCount int

	attributes *attributes
	delivery   *delivery
	queued     *queued
}

// Ack notes that the record is handled, so that it is not delivered again. It may be called from any goroutine, in any
// order, and more than once. The position of the consumer group moves past a record when all earlier ones of its shard
// are acknowledged too. Records that no worker has delivered are ignored.
func (r *Record) Ack() {
	if r.delivery != nil {
		r.delivery.lease.inbox.acknowledge(r.delivery)
	}
	if r.queued != nil {
		r.queued.work.finish(r.queued, rejection{})
	}
}

// String names the record, and the size of its data.
func (r *Record) String() string {
	return fmt.Sprintf("record %s of shard %d, key %q, %d bytes", r.SequenceNumber, r.Shard, r.PartitionKey, len(r.Data))
}

// recordsOf returns the records of one message. `millisBehindLatest` is that of the last one.
func recordsOf(messages []*thalwegv1.WorkRecord, shard uint32, millisBehindLatest uint64) []Record {
	records := make([]Record, len(messages))
	for i, one := range messages {
		records[i] = Record{
			PartitionKey:      one.GetPartitionKey(),
			Data:              one.GetData(),
			ExplicitHashKey:   one.GetExplicitHashKey(),
			Shard:             shard,
			SequenceNumber:    one.GetSequenceNumber(),
			SubSequenceNumber: one.GetSubSequenceNumber(),
			Arrived:           timeOf(one.GetArrivedMs()),
			attributes:        attributesOf(one),
		}
	}
	setBehindLatest(records, millisBehindLatest)
	return records
}

// setBehindLatest is for the records of one message. `millis` is how far the last one is behind.
func setBehindLatest(records []Record, millis uint64) {
	last := len(records) - 1
	var behind time.Duration
	for i := range records {
		switch {
		case i == last:
			behind = durationOf(millis)
		case i == 0 || !records[i].Arrived.Equal(records[i-1].Arrived):
			// It is behind at least the last one.
			behind = durationOf(millis) + max(time.Millisecond, records[last].Arrived.Sub(records[i].Arrived))
		}
		records[i].BehindLatest = behind
	}
}
