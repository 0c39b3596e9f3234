package thalweg

import (
	"crypto/md5"
	"math/big"
	"slices"

	"thalweg/internal/thalwegv1"
)

// hashRange has the first and the last hash key as big-endian bytes.
type hashRange struct{ first, last string }

// stalls holds back the records of unavailable shards, so that the records of other shards can pass.
//
// Holds: held records are in their original order, and older than all waiting ones.
type stalls struct {
	ranges map[hashRange]bool
	held   []*Result
	// The size of the held records, and that of the stalled requests.
	heldBytes, requestBytes int
}

// hold keeps a record if its shard is unavailable.
func (s *stalls) hold(one *Result) bool {
	if len(s.ranges) == 0 {
		return false
	}
	key := hashKeyOf(one.record)
	for stalled := range s.ranges {
		if stalled.first <= key && key <= stalled.last {
			s.held = append(s.held, one)
			s.heldBytes += one.bytes
			return true
		}
	}
	return false
}

// update takes the ranges from the unanswered requests. If a range has ended, it releases all held records.
func (s *stalls) update(unanswered []*putRequest) []*Result {
	before := s.ranges
	s.ranges = map[hashRange]bool{}
	s.requestBytes = 0
	for _, request := range unanswered {
		if !request.isActive() {
			s.requestBytes += request.bytes
		}
		for _, one := range request.stalled {
			s.ranges[hashRange{string(one.GetFirst()), string(one.GetLast())}] = true
		}
	}
	for one := range before {
		if !s.ranges[one] {
			return s.release(len(s.held))
		}
	}
	return nil
}

// release removes the oldest held records.
func (s *stalls) release(count int) []*Result {
	released := slices.Clone(s.held[:count])
	clear(s.held[:count])
	s.held = s.held[count:]
	for _, one := range released {
		s.heldBytes -= one.bytes
	}
	return released
}

func hashKeyOf(record *thalwegv1.PutRecord) string {
	if explicit, ok := new(big.Int).SetString(record.GetExplicitHashKey(), 10); ok {
		return string(explicit.FillBytes(make([]byte, hashKeyBytes)))
	}
	sum := md5.Sum([]byte(record.GetPartitionKey()))
	return string(sum[:])
}

// isPending tells whether a partial response has left the result of a record open.
func isPending(response *thalwegv1.PutResponse, place int) bool {
	results := response.GetResults()
	return len(response.GetStalled()) > 0 && place < len(results) &&
		results[place].GetFailure() == nil && results[place].GetSequenceNumber() == ""
}

// stall reduces a request to the records that a partial response has left open. It returns the size of the others.
func (r *putRequest) stall(response *thalwegv1.PutResponse) (freed int) {
	r.stalled = response.GetStalled()
	return r.retain(func(place int) bool { return isPending(response, place) })
}
