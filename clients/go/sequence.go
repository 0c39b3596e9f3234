package thalweg

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"strings"
)

const (
	sequenceDigits = 56
	// Multiplied by a byte, it has this byte eight times.
	eachByte = 0x0101010101010101
)

// decimal is a sequence number with one digit a byte, highest first. Adding two of them takes a fraction of the time in
// which math/big prints a sum.
type decimal [sequenceDigits / 8]uint64

// 2^80: from one record of a batch to the next.
var sequenceStep = decimalOf("00000000000000000000000000000001208925819614629174706176")

// number sets the sequence numbers of the records of a batch.
func number(records []Record, first string) error {
	if len(first) != sequenceDigits || strings.Trim(first, "0123456789") != "" {
		return fmt.Errorf("%q is not a valid sequence number", first)
	}
	var all strings.Builder
	all.Grow(len(records) * sequenceDigits)
	next := decimalOf(first)
	for i := range records {
		var text [sequenceDigits]byte
		for at, word := range next {
			binary.BigEndian.PutUint64(text[8*at:], word+'0'*eachByte)
		}
		all.Write(text[:])
		records[i].SequenceNumber = all.String()[i*sequenceDigits:]
		next.add(&sequenceStep)
	}
	return nil
}

func decimalOf(digits string) (made decimal) {
	for at := range made {
		made[at] = binary.BigEndian.Uint64([]byte(digits[8*at:8*at+8])) - '0'*eachByte
	}
	return made
}

func (d *decimal) add(other *decimal) {
	// With this much more, a byte carries from 10 on. A byte that has not carried still has it, and so its highest bit.
	const excess = 256 - 10
	var sum, carry uint64
	for at := len(d) - 1; at >= 0; at-- {
		sum, carry = bits.Add64(d[at]+excess*eachByte, other[at], carry)
		d[at] = sum - (sum>>7&eachByte)*excess
	}
}
