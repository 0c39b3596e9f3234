// The records of a stream. Each follows from its shard and its number, so a reader can check every byte.

package main

import (
	"bytes"
	"crypto/md5"
	"encoding/binary"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
)

const (
	recordBytes = 200
	// A record begins with its number.
	numberBytes = 8
	poolBytes   = 8 << 20
	keyCount    = 1 << 16
)

// Half of the data is random, as in the other loads: it alternates with constant bytes in runs of 32.
var pool = func() []byte {
	data := bytes.Repeat([]byte{'.'}, poolBytes+recordBytes)
	for i := range data {
		if i/32%2 == 0 {
			data[i] = byte(rand.Int())
		}
	}
	return data
}()

type shard struct {
	index int
	id    string
	// Partition keys that hash to this shard.
	keys []string
	// The number of records that `fill` has written.
	records  int
	iterator atomic.Pointer[string]
}

// newShards returns the shards of a new stream, whose hash key ranges are equal.
func newShards(count int) []shard {
	shards := make([]shard, count)
	for i := range shards {
		shards[i].index = i
		shards[i].id = fmt.Sprintf("shardId-%012d", i)
	}
	for i := range uint64(keyCount) {
		key := fmt.Sprintf("%016x", i*0x9e3779b97f4a7c15)
		hash := md5.Sum([]byte(key))
		index, _ := bits.Mul64(binary.BigEndian.Uint64(hash[:]), uint64(count))
		shards[index].keys = append(shards[index].keys, key)
	}
	return shards
}

// record returns the key and the data of a record. The data reuses the memory of buffer.
func (s *shard) record(number int, buffer []byte) (*string, []byte) {
	offset := (number*7919 + s.index*104729) % poolBytes
	data := binary.BigEndian.AppendUint64(buffer[:0], uint64(number))
	return &s.keys[number%len(s.keys)], append(data, pool[offset:offset+recordBytes-numberBytes]...)
}

// checkCount fails if a page goes beyond the end of the shard, or is empty before the end.
func (s *shard) checkCount(count, first int) error {
	if first+count > s.records || (count == 0 && first < s.records) {
		return fmt.Errorf("%s has %d records, but returned %d after the first %d", s.id, s.records, count, first)
	}
	return nil
}

// check fails unless the page continues the shard at record number first.
func (s *shard) check(page []types.Record, first int) error {
	buffer := make([]byte, recordBytes)
	for i, found := range page {
		if key, data := s.record(first+i, buffer); *found.PartitionKey != *key || !bytes.Equal(found.Data, data) {
			return fmt.Errorf("record %d of %s differs from the one that was written", first+i, s.id)
		}
		// The sequence numbers of a shard have the same length.
		if i > 0 && *found.SequenceNumber <= *page[i-1].SequenceNumber {
			return fmt.Errorf("the sequence number of record %d of %s does not increase", first+i, s.id)
		}
	}
	return s.checkCount(len(page), first)
}
