package thalweg

import (
	"slices"
	"time"

	"thalweg/internal/thalwegv1"
)

// Most records of a Receive, and most receipts of other calls.
const callRecordsMax = 500

// A batch fails because of any of its records, so a record goes to the handler by itself after this many deliveries. One
// failure is usual when a service restarts. The cluster itself sends the last attempt singly.
const batchedReceivesMax = 2

// rejection tells why records are not done, and what follows. The zero value means that they are done.
type rejection struct {
	isRejected, giveUp, unhandled, hasDelay bool
	reason                                  string
	delay                                   time.Duration
}

var (
	unhandled = rejection{isRejected: true, unhandled: true}
	abandoned = rejection{isRejected: true, hasDelay: true, reason: "the worker stopped before the record was acknowledged"}
)

// receipt is one delivery of a record, or of the records that are packed in it.
type receipt struct {
	text  string
	bytes int
	// Records without an outcome.
	open                                 int
	rejection                            rejection
	isBegun, isExtendable, isInExtension bool
	// When a handler last got one of its records.
	takenAt time.Time
}

// queued ties a record to its receipt.
type queued struct {
	work    *queueWork
	receipt *receipt
	isDone  bool
}

// held has the records of a queue from their receive until the cluster knows their outcome. The caller holds the lock of
// the worker.
//
//	arrive ─► waiting ─take─► in a handler ─finish─► settling ─takeSettling─► in a call ─forget
//
// Holds: a receipt is acknowledged only when all of its records are handled. It is extended until its outcome is sent,
// and never at the same time as it is rejected: the later call would decide when the record comes again.
// A record that has to run alone is handed out when no other receipt is left, and there is no room until it is forgotten.
type held struct {
	bytes, bytesMax int
	receipts        map[*receipt]bool
	waiting         []*Record
	settling        []*receipt
	alone           *receipt
}

// room returns how many records to receive if idle handlers want so many.
func (h *held) room(wanted int) int {
	if h.alone != nil || len(h.waiting) > 0 || h.bytes >= h.bytesMax || len(h.settling) >= callRecordsMax {
		return 0
	}
	return min(wanted, callRecordsMax)
}

func (h *held) arrive(received *thalwegv1.ReceivedRecord, work *queueWork) {
	records := recordsOf(received.GetRecords(), received.GetShard(), 0)
	made := &receipt{text: received.GetReceipt(), open: len(records), isExtendable: true}
	for i := range records {
		record := &records[i]
		record.BehindLatest, record.ReceiveCount = 0, int(received.GetReceiveCount())
		record.queued = &queued{work: work, receipt: made}
		made.bytes += len(record.Data) + len(record.PartitionKey) + record.attributes.memory()
		h.waiting = append(h.waiting, record)
	}
	h.receipts[made] = true
	if received.GetAlone() {
		h.alone = made
	}
	h.bytes += made.bytes
	if made.open == 0 {
		h.settling = append(h.settling, made)
	}
}

// canTake tells whether a handler may begin with a record.
func (h *held) canTake() bool {
	return len(h.waiting) > 0 && (h.alone == nil || len(h.receipts) == 1)
}

// take returns the next records for a handler.
func (h *held) take(most int, now time.Time) []*Record {
	count := min(most, len(h.waiting))
	isSingle := func(record *Record) bool { return record.ReceiveCount > batchedReceivesMax }
	if single := slices.IndexFunc(h.waiting[:count], isSingle); single >= 0 {
		count = max(single, 1)
	}
	records := slices.Clone(h.waiting[:count])
	h.waiting = slices.Delete(h.waiting, 0, count)
	for _, record := range records {
		record.queued.receipt.isBegun = true
		record.queued.receipt.takenAt = now
	}
	return records
}

// finish notes the outcome of a record, unless it has one.
func (h *held) finish(record *queued, outcome rejection) {
	of := record.receipt
	if record.isDone || of.open == 0 {
		return
	}
	record.isDone = true
	// Of packed records, one that is to come again outweighs one that is given up.
	if outcome.isRejected && (!of.rejection.isRejected || of.rejection.giveUp) {
		of.rejection = outcome
	}
	if of.open--; of.open == 0 {
		h.settling = append(h.settling, of)
	}
}

// giveBackWaiting rejects the receipts of which no handler has got a record.
func (h *held) giveBackWaiting() {
	h.waiting = slices.DeleteFunc(h.waiting, func(record *Record) bool {
		if record.queued.receipt.isBegun {
			return false
		}
		h.finish(record.queued, unhandled)
		return true
	})
}

// giveBackAll rejects all receipts without an outcome. It returns how many of them were begun.
func (h *held) giveBackAll(now time.Time) int {
	h.giveBackWaiting()
	h.waiting = nil
	return h.rejectTakenUntil(now, abandoned)
}

// rejectTakenUntil rejects the receipts without an outcome that were begun until then. It returns their number.
func (h *held) rejectTakenUntil(until time.Time, outcome rejection) (count int) {
	for one := range h.receipts {
		if one.open == 0 || !one.isBegun || one.takenAt.After(until) {
			continue
		}
		if !one.rejection.isRejected {
			one.rejection = outcome
		}
		one.open = 0
		h.settling = append(h.settling, one)
		count++
	}
	return count
}

// takeSettling returns receipts with the same outcome, for one call. Each is forgotten or settles again afterwards.
func (h *held) takeSettling() (taken []*receipt) {
	h.settling = slices.DeleteFunc(h.settling, func(one *receipt) bool {
		fits := len(taken) == 0 || one.rejection == taken[0].rejection && len(taken) < callRecordsMax
		if !fits || one.rejection.isRejected && one.isInExtension {
			return false
		}
		one.isExtendable = false
		taken = append(taken, one)
		return true
	})
	return taken
}

// forget notes that no further call is of use.
func (h *held) forget(one *receipt) {
	delete(h.receipts, one)
	if one == h.alone {
		h.alone = nil
	}
	h.bytes -= one.bytes
}

// beginExtension returns the receipts that have to stay hidden.
func (h *held) beginExtension() (taken []*receipt) {
	for one := range h.receipts {
		if one.isExtendable {
			one.isInExtension = true
			taken = append(taken, one)
		}
	}
	return taken
}
