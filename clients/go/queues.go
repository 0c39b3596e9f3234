package thalweg

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"thalweg/internal/thalwegv1"
)

const peekedMax = 100

// QueueSettings are those of a new queue.
type QueueSettings struct {
	Start Start
	// Visibility is the time after which the records of a worker that has died come again. Default: 30 s.
	Visibility time.Duration
	// MaxReceives is the number of receives after which a record becomes a dead letter; with -1, none does. Default: 6.
	MaxReceives int
	// Delay is the time from the arrival of a record until a worker may get it.
	Delay time.Duration
	// TimeLimit is the time after which workers fail a job. Default: no limit.
	TimeLimit time.Duration
}

// Queue is a queue, with the settings that QueueSettings describes.
type Queue struct {
	Name, Stream                 string
	Visibility, Delay, TimeLimit time.Duration
	MaxReceives                  int
	Paused                       bool
	Created                      time.Time
}

// QueueDescription is a queue, and how many of its records are in each state.
type QueueDescription struct {
	Queue
	// Visible records are those that a worker could get now. If HasMoreVisible is set, not all were counted.
	Visible        uint64
	HasMoreVisible bool
	// InFlight are those that are being handled, or wait for a retry.
	InFlight             uint64
	Delayed, DeadLetters uint64
	// UnknownShards have not answered, and are missing in the counts.
	UnknownShards []uint32
}

// DeadLetter is a record that a queue has given up.
type DeadLetter struct {
	SequenceNumber string
	Arrived        time.Time
	ReceiveCount   int
	Reason         string
}

// Queues creates, describes, purges and deletes queues.
type Queues struct {
	// Cluster is by default the one that the environment names.
	Cluster *Cluster
	// Timeout limits each call, with its attempts at several nodes. Default: 10 s.
	Timeout time.Duration
}

// Create creates a queue. If it exists with the same settings, nothing changes.
func (q Queues) Create(ctx context.Context, stream, queue string, settings QueueSettings) (Queue, error) {
	var given optionals
	request := &thalwegv1.CreateQueueRequest{
		Queue: queue, StreamName: stream, Start: settings.Start.message(),
		Settings: &thalwegv1.QueueSettings{
			VisibilityMs: given.millis("Visibility", settings.Visibility),
			MaxReceives:  given.countOrNone("MaxReceives", settings.MaxReceives),
		},
		Timing: &thalwegv1.QueueTiming{
			DelayMs:     given.millis("Delay", settings.Delay),
			TimeLimitMs: given.millis("TimeLimit", settings.TimeLimit),
		},
	}
	if given.err != nil {
		return Queue{}, given.err
	}
	response := &thalwegv1.CreateQueueResponse{}
	err := q.Cluster.call(ctx, q.Timeout, thalwegv1.QueueService_CreateQueue_FullMethodName, request, response)
	made := queueOf(response.GetQueue())
	switch {
	case err != nil:
	case settings.Delay != 0 && made.Delay == 0:
		err = ignoredSetting("queue", queue, "Delay")
	case settings.TimeLimit != 0 && made.TimeLimit == 0:
		err = ignoredSetting("queue", queue, "TimeLimit")
	}
	return made, err
}

// Describe returns the settings of a queue, and counts its records.
func (q Queues) Describe(ctx context.Context, queue string) (QueueDescription, error) {
	response := &thalwegv1.DescribeQueueResponse{}
	err := q.Cluster.call(ctx, q.Timeout, thalwegv1.QueueService_DescribeQueue_FullMethodName,
		&thalwegv1.DescribeQueueRequest{Queue: queue}, response)
	counts := response.GetCounts()
	return QueueDescription{
		Queue:          queueOf(response.GetQueue()),
		Visible:        counts.GetVisible(),
		HasMoreVisible: counts.GetHasMoreVisible(),
		InFlight:       counts.GetInFlight(),
		Delayed:        counts.GetDelayed(),
		DeadLetters:    counts.GetVisibleDeadLetters() + counts.GetInFlightDeadLetters(),
		UnknownShards:  response.GetUnknownShards(),
	}, err
}

// Purge lets a queue forget all its records and dead letters. The stream keeps them, and workers go on.
func (q Queues) Purge(ctx context.Context, queue string) error {
	return q.Cluster.call(ctx, q.Timeout, thalwegv1.QueueService_SeekQueue_FullMethodName,
		&thalwegv1.SeekQueueRequest{Queue: queue, Start: Latest.message()}, &thalwegv1.SeekQueueResponse{})
}

// Delete deletes a queue. A worker that starts later creates it anew, and runs all jobs again: see Purge.
func (q Queues) Delete(ctx context.Context, queue string) error {
	err := q.Cluster.call(ctx, q.Timeout, thalwegv1.QueueService_DeleteQueue_FullMethodName,
		&thalwegv1.DeleteQueueRequest{Queue: queue}, &thalwegv1.DeleteQueueResponse{})
	if wasAppliedBefore(err, ErrQueueNotFound) {
		return nil
	}
	return err
}

// DeadLetters returns up to 100 dead letters, and changes nothing.
func (q Queues) DeadLetters(ctx context.Context, queue string) ([]DeadLetter, error) {
	response := &thalwegv1.PeekDeadLettersResponse{}
	err := q.Cluster.call(ctx, q.Timeout, thalwegv1.QueueService_PeekDeadLetters_FullMethodName,
		&thalwegv1.PeekDeadLettersRequest{Queue: queue, Limit: peekedMax}, response)
	var letters []DeadLetter
	for _, one := range response.GetLetters() {
		letters = append(letters, DeadLetter{
			SequenceNumber: one.GetSequenceNumber(), Arrived: timeOf(one.GetArrivedMs()),
			ReceiveCount: int(one.GetReceiveCount()), Reason: one.GetReason(),
		})
	}
	return letters, err
}

// RestoreDeadLetter makes a dead letter a job again, as if it had never been received.
func (q Queues) RestoreDeadLetter(ctx context.Context, queue, sequenceNumber string) error {
	request := &thalwegv1.RestoreRequest{Queue: queue, Receipts: []string{sequenceNumber}}
	return q.change(ctx, queue, thalwegv1.QueueService_Restore_FullMethodName, request)
}

// DropDeadLetter removes a dead letter from its queue.
func (q Queues) DropDeadLetter(ctx context.Context, queue, sequenceNumber string) error {
	request := &thalwegv1.AckRequest{Queue: queue, Receipts: []string{sequenceNumber}, DeadLetters: true}
	return q.change(ctx, queue, thalwegv1.QueueService_Ack_FullMethodName, request)
}

func (q Queues) change(ctx context.Context, queue, method string, request receiptsRequest) error {
	response := &thalwegv1.ReceiptsResponse{}
	if err := q.Cluster.call(ctx, q.Timeout, method, request, response); err != nil || len(response.GetFailed()) == 0 {
		return err
	}
	failed := response.GetFailed()[0]
	message := fmt.Sprintf("dead letter %s of queue `%s`: %s", request.GetReceipts()[0], queue, failed.GetMessage())
	if failed.GetFailure() == outcomeUnknown {
		return newError(ErrOutcomeUnknown, true, message)
	}
	return invalid("%s; check that `DeadLetters` lists it, and that all nodes are upgraded", message)
}

func queueOf(queue *thalwegv1.Queue) Queue {
	return Queue{
		Name:        queue.GetName(),
		Stream:      queue.GetStreamName(),
		Visibility:  durationOf(queue.GetSettings().GetVisibilityMs()),
		Delay:       durationOf(queue.GetTiming().GetDelayMs()),
		TimeLimit:   durationOf(queue.GetTiming().GetTimeLimitMs()),
		MaxReceives: cmp.Or(int(queue.GetSettings().GetMaxReceives()), -1),
		Paused:      queue.GetPaused(),
		Created:     timeOf(queue.GetCreatedMs()),
	}
}
