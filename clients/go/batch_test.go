package thalweg

import (
	"encoding/binary"
	"hash/crc32"
	"math/big"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"thalweg/internal/thalwegv1"
)

const firstNumber = "49590338271490256608559692538361571095921575989136588898"

// batchOf packs records whose keys are the first letters of the texts. The key `h` has the explicit hash key 258.
func batchOf(compress bool, texts ...string) []byte {
	var records []byte
	for _, text := range texts {
		records = binary.LittleEndian.AppendUint32(records, uint32(len(text)))
		if text[0] == 'h' {
			records = slices.Concat(records, []byte{1, 0, 1, 'h', 2, 1}, make([]byte, 14))
		} else {
			records = append(records, 1, 0, 0, text[0])
		}
		records = append(records, text...)
	}
	batch := append([]byte("TWB1"), make([]byte, 60)...)
	binary.LittleEndian.PutUint32(batch[12:], uint32(len(texts)))
	if compress {
		copy(batch, "TWB2")
		binary.LittleEndian.PutUint32(batch[48:], uint32(len(records)))
		encoder, _ := zstd.NewWriter(nil)
		records = encoder.EncodeAll(records, nil)
	}
	return withChecksum(append(batch, records...))
}

func withChecksum(batch []byte) []byte {
	binary.LittleEndian.PutUint32(batch[8:], uint32(len(batch)))
	binary.LittleEndian.PutUint32(batch[4:], crc32.Checksum(batch[8:], castagnoli))
	return batch
}

// unopened returns a message with these batches, which have arrived a second apart.
func unopened(batches ...[]byte) *thalwegv1.Batch {
	message := &thalwegv1.Batch{Lease: 1}
	for i, batch := range batches {
		one := &thalwegv1.UnopenedBatch{FirstSequenceNumber: firstNumber, ArrivedMs: uint64(1000 * (i + 1)), Batch: batch}
		message.Unopened = append(message.Unopened, one)
	}
	return message
}

func TestPlainAndCompressedBatchesAreOpened(t *testing.T) {
	records, err := recordsIn(unopened(batchOf(false, "apple", "hazel"), batchOf(true, "beech", "cedar")))
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for _, one := range records {
		found = append(found, one.PartitionKey+one.ExplicitHashKey+" "+string(one.Data)+" "+one.BehindLatest.String())
	}
	if !slices.Equal(found, []string{"a apple 1s", "h258 hazel 1s", "b beech 1ms", "c cedar 0s"}) {
		t.Fatal(found)
	}
	if !records[3].Arrived.Equal(time.UnixMilli(2000)) {
		t.Fatal(records[3].Arrived)
	}
}

func TestAppendingToTheDataOfARecordLeavesTheNextOneAsItIs(t *testing.T) {
	records, _ := recordsIn(unopened(batchOf(true, "apple", "beech")))
	_ = append(records[0].Data, "0123456789012"...)
	if string(records[1].Data) != "beech" {
		t.Fatalf("%q", records[1].Data)
	}
}

func TestSequenceNumbersRiseByTheStepOfABatch(t *testing.T) {
	random, step := rand.New(rand.NewPCG(1, 2)), new(big.Int).Lsh(big.NewInt(1), 80)
	for nines := range 54 {
		first := []byte("40" + strings.Repeat("9", nines))
		for len(first) < len(firstNumber) {
			first = append(first, byte('0'+random.IntN(10)))
		}
		records := make([]Record, 200)
		if err := number(records, string(first)); err != nil {
			t.Fatal(err)
		}
		expected, _ := new(big.Int).SetString(string(first), 10)
		for _, one := range records {
			if one.SequenceNumber != expected.String() {
				t.Fatalf("%s in place of %s", one.SequenceNumber, expected)
			}
			expected.Add(expected, step)
		}
	}
}

func TestNoRecordOfAMessageWithADamagedBatchIsHandedOut(t *testing.T) {
	for at := range batchOf(true, "beech") {
		damaged := batchOf(true, "beech")
		damaged[at] ^= 4
		in := newInbox(false)
		session := in.begin()
		grant(session, 1, 0)
		what := &thalwegv1.WorkResponse_Batch{Batch: unopened(batchOf(false, "apple"), damaged)}
		if arrive(session, &thalwegv1.WorkResponse{What: what}) == nil || len(takeAll(in)) > 0 {
			t.Fatalf("a changed byte at %d is not noticed", at)
		}
	}
}

// The checksum is computed anew, so that the parser reads the changed bytes.
func FuzzABatchIsOpenedOrRefused(f *testing.F) {
	for _, compress := range []bool{false, true} {
		whole := batchOf(compress, "apple", "hazel")
		for at := 12; at < len(whole); at++ {
			changed := slices.Clone(whole)
			changed[at] ^= 0x81
			f.Add(changed)
			f.Add(slices.Clone(whole[:at]))
		}
	}
	f.Fuzz(func(t *testing.T, batch []byte) {
		if len(batch) >= 12 {
			batch = withChecksum(slices.Clone(batch))
		}
		if records, err := recordsIn(unopened(batch)); err == nil && len(records) != recordCountOf(batch) {
			t.Fatalf("%d records", len(records))
		}
	})
}
