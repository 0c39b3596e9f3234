package thalweg

import (
	"cmp"
	"context"
	"iter"
	"time"

	"thalweg/internal/thalwegv1"
)

// The most records that Last may ask for.
const lastMax = 100_000

// Reader reads a stream without a consumer group: nothing is acknowledged, and the cluster keeps no position.
//
// With the stream only, it reads all records that the stream has now, from the oldest on:
//
//	for record, err := range (thalweg.Reader{Stream: "orders"}).Records(ctx) {
//
// Records of one partition key come in the order in which they were written. If a connection breaks, the reader goes on
// at another node, and no record is missing or comes twice. A slow loop slows the cluster down: at most some MiB are read
// ahead.
type Reader struct {
	Stream string

	// Cluster is by default the one that the environment names.
	Cluster *Cluster
	// Start leaves out the records that arrived before this time. Default: it begins with the oldest record or, if Follow
	// is set, with the new ones.
	Start time.Time
	// End leaves out the records that arrived at this time or later. It may not be in the future. Default: the reader ends
	// after the newest record of now.
	End time.Time
	// Last begins with this number of the newest records, in place of Start: at most 100,000.
	Last int
	// Follow goes on with new records until the context is done.
	Follow bool
	// WholeRecords returns records in which the Kinesis Producer Library has packed others as they are in the stream.
	// Otherwise the packed ones come.
	WholeRecords bool
	// Timeout is when the reader gives up if no node answers, counted from the last answer. A reader that follows and has
	// begun connects again for as long as it takes, and logs a warning each time. Default: 10 s.
	Timeout time.Duration
	// Monitor collects the reader's statistics. Default: none.
	Monitor *Monitor
}

// Records returns the records in a loop. An error is the last element. Leaving the loop ends the call to the cluster.
//
// If the context is done before all records were read, the last element is an error that matches that of the context.
// With Follow, the loop just ends.
func (r Reader) Records(ctx context.Context) iter.Seq2[*Record, error] { return r.records(ctx, nil) }

// RecordsOfShard is Records for one shard. With Follow, it also ends after the last record of a shard that was split or
// merged.
func (r Reader) RecordsOfShard(ctx context.Context, shard uint32) iter.Seq2[*Record, error] {
	return r.records(ctx, &shard)
}

func (r Reader) records(ctx context.Context, shard *uint32) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		request, err := r.request()
		if err != nil {
			yield(nil, err)
			return
		}
		found, err := r.Cluster.open()
		if err != nil {
			yield(nil, err)
			return
		}
		request.Shard = shard
		if err := newReading(found, request, r.Timeout, cmp.Or(r.Monitor, &Monitor{})).run(ctx, yield); err != nil {
			yield(nil, err)
		}
	}
}

// request checks the settings, and returns the first request.
func (r Reader) request() (*thalwegv1.FollowRequest, error) {
	switch {
	case r.Stream == "":
		return nil, invalid("the reader has no `Stream`")
	case r.Last < 0 || r.Last > lastMax:
		return nil, invalid("`Last` is %d, but must be 1 to %d: use `Start` for more records", r.Last, lastMax)
	case r.Last > 0 && !r.Start.IsZero():
		return nil, invalid("`Last` and `Start` both set the start position: use only one of them")
	case r.Follow && !r.End.IsZero():
		return nil, invalid("`Follow` reads indefinitely and cannot be combined with `End`: use only one of them")
	case !r.End.IsZero() && r.End.Before(r.Start):
		return nil, invalid("`End` (%s) is before `Start` (%s): swap them", r.End.Format(time.RFC3339Nano),
			r.Start.Format(time.RFC3339Nano))
	case r.Timeout < 0:
		return nil, invalid("`Timeout` must not be negative")
	}
	made := &thalwegv1.FollowRequest{StreamName: r.Stream, Last: uint32(r.Last), WholeRecords: r.WholeRecords}
	switch {
	// A node of an earlier version does not know Last, and must not send everything.
	case r.Last > 0, r.Follow && r.Start.IsZero():
		made.Start = Latest.message()
	default:
		made.Start = At(r.Start).message()
		made.ExactStart = r.Start.After(time.Now())
	}
	switch {
	case r.Follow:
	case r.End.IsZero():
		made.End = &thalwegv1.FollowEnd{At: &thalwegv1.FollowEnd_Now{Now: true}}
	default:
		made.End = &thalwegv1.FollowEnd{At: &thalwegv1.FollowEnd_AtTimestampMs{AtTimestampMs: millisOf(r.End)}}
	}
	return made, nil
}
