package thalweg

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/big"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"

	"thalweg/internal/thalwegv1"
)

// The format of a record batch, as proto/thalweg/v1/record.proto describes it.
const (
	plainMagic, compressedMagic = "TWB1", "TWB2"
	batchHeaderBytes            = 64
	recordHeaderBytes           = 7
	flagExplicitHashKey         = 1
	hashKeyBytes                = 16
	// With so many bytes to spare, the decompressor takes its fastest way.
	decompressorSlack = 16
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	// Shared by all workers. It starts no goroutine.
	decompressor = sync.OnceValues(func() (*zstd.Decoder, error) {
		return zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderLowmem(false))
	})
)

// recordsIn returns the records of a message, in whichever form it has them. Their shard is not set.
func recordsIn(message *thalwegv1.Batch) ([]Record, error) {
	if len(message.GetUnopened()) == 0 {
		return recordsOf(message.GetRecords(), 0, message.GetMillisBehindLatest()), nil
	}
	count := 0
	for _, one := range message.GetUnopened() {
		if err := checkBatch(one.GetBatch()); err != nil {
			return nil, err
		}
		count += recordCountOf(one.GetBatch())
	}
	records := make([]Record, count)
	rest := records
	for _, one := range message.GetUnopened() {
		own := recordCountOf(one.GetBatch())
		if err := openBatch(one, rest[:own]); err != nil {
			return nil, err
		}
		rest = rest[own:]
	}
	setBehindLatest(records, message.GetMillisBehindLatest())
	return records, nil
}

func checkBatch(batch []byte) error {
	switch {
	case len(batch) < batchHeaderBytes || string(batch[:4]) != plainMagic && string(batch[:4]) != compressedMagic:
		return errors.New("it has no header")
	case binary.LittleEndian.Uint32(batch[4:]) != crc32.Checksum(batch[8:], castagnoli):
		return errors.New("its checksum is wrong")
	}
	bytes, count := recordBytesOf(batch), recordCountOf(batch)
	if bytes < 0 || bytes > messageBytesMax || count < 1 || count > bytes/recordHeaderBytes {
		return fmt.Errorf("%d records cannot fit in %d bytes", count, bytes)
	}
	return nil
}

func recordCountOf(batch []byte) int { return int(binary.LittleEndian.Uint32(batch[12:])) }

// recordBytesOf returns the length of the records without compression.
func recordBytesOf(batch []byte) int {
	if string(batch[:4]) == compressedMagic {
		return int(binary.LittleEndian.Uint32(batch[48:]))
	}
	return len(batch) - batchHeaderBytes
}

// openBatch reads the records of a batch that was checked. Their data shares one block of memory.
func openBatch(message *thalwegv1.UnopenedBatch, into []Record) error {
	rest, err := decompressed(message.GetBatch())
	if err != nil {
		return err
	}
	arrived := timeOf(message.GetArrivedMs())
	for i := range into {
		if rest, err = readRecord(rest, &into[i]); err != nil {
			return err
		}
		into[i].Arrived = arrived
	}
	if len(rest) > 0 {
		return errors.New("it has extra bytes after its last record")
	}
	return number(into, message.GetFirstSequenceNumber())
}

// decompressed returns the records in memory of their own.
func decompressed(batch []byte) ([]byte, error) {
	if string(batch[:4]) == plainMagic {
		return slices.Clone(batch[batchHeaderBytes:]), nil
	}
	decoder, err := decompressor()
	if err != nil {
		return nil, err
	}
	return decoder.DecodeAll(batch[batchHeaderBytes:], make([]byte, 0, recordBytesOf(batch)+decompressorSlack))
}

var errRecordTooLong = errors.New("a record extends past the end of the batch")

// readRecord returns what follows the record.
func readRecord(from []byte, into *Record) ([]byte, error) {
	if len(from) < recordHeaderBytes {
		return nil, errRecordTooLong
	}
	keyEnd := recordHeaderBytes + int(binary.LittleEndian.Uint16(from[4:]))
	dataStart := keyEnd
	if from[6]&flagExplicitHashKey != 0 {
		dataStart += hashKeyBytes
	}
	end := dataStart + int(binary.LittleEndian.Uint32(from))
	if end < dataStart || end > len(from) {
		return nil, errRecordTooLong
	}
	// Without further capacity, so that a program that appends to the data does not overwrite the next record.
	into.PartitionKey, into.Data = string(from[recordHeaderBytes:keyEnd]), from[dataStart:end:end]
	if dataStart > keyEnd {
		bigEndian := slices.Clone(from[keyEnd:dataStart])
		slices.Reverse(bigEndian)
		into.ExplicitHashKey = new(big.Int).SetBytes(bigEndian).String()
	}
	return from[end:], nil
}
