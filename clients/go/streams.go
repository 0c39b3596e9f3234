package thalweg

import (
	"context"
	"errors"
	"math"
	"time"

	"thalweg/internal/thalwegv1"
)

// How far the clock of this machine may be from those of the nodes.
const clockDifferenceMax = time.Minute

// Stream is a stream and its settings.
type Stream struct {
	Name string
	// Status is `creating`, `active`, `updating`, `deleting` or `unknown`. All but `deleting` take records.
	Status string
	// Shards is the number of open shards.
	Shards int
	// Retention is how long a record stays readable.
	Retention time.Duration
	// Replication is the number of replicas of each shard.
	Replication int
	// RecordBytesMax is the largest size of a record with its partition key.
	RecordBytesMax int
	Created        time.Time
}

// StreamSettings are those of a new stream. Fields that are not set have the default of the cluster.
type StreamSettings struct {
	// Shards is the number of shards. Default: 1.
	Shards int
	// Retention is how long a record stays readable, in whole hours: a day to 365 days. Default: a day.
	Retention time.Duration
	// Replication is the number of replicas of each shard. Default: 3. With fewer nodes, the others
	// follow when there are more.
	Replication int
	// RecordBytesMax is the largest size of a record with its partition key: at most 10 MiB. Default: 1 MiB.
	RecordBytesMax int
}

// Streams creates, describes, changes and deletes streams.
type Streams struct {
	// Cluster is by default the one that the environment names.
	Cluster *Cluster
	// Timeout limits each call, with its attempts at several nodes. Default: 10 s.
	Timeout time.Duration
}

// Create creates a stream. If one of this name exists, it returns ErrAlreadyExists.
func (s Streams) Create(ctx context.Context, name string, settings StreamSettings) (Stream, error) {
	hours := settings.Retention / time.Hour
	if settings.Retention%time.Hour != 0 {
		return Stream{}, invalid("`Retention` is %s: expected whole hours", settings.Retention)
	}
	request := &thalwegv1.CreateStreamRequest{Name: name}
	for _, field := range []struct {
		name  string
		given int
		to    *uint32
	}{
		{"Shards", settings.Shards, &request.ShardCount},
		{"Retention", int(hours), &request.RetentionHours},
		{"Replication", settings.Replication, &request.Replication},
		{"RecordBytesMax", settings.RecordBytesMax, &request.RecordBytesMax},
	} {
		if field.given < 0 || int64(field.given) > math.MaxUint32 {
			return Stream{}, invalid("`%s` is out of range", field.name)
		}
		*field.to = uint32(field.given)
	}
	began := time.Now()
	response := &thalwegv1.CreateStreamResponse{}
	err := s.Cluster.call(ctx, s.Timeout, thalwegv1.StreamService_CreateStream_FullMethodName, request, response)
	if wasAppliedBefore(err, ErrAlreadyExists) {
		existing, failed := s.Describe(ctx, name)
		if cause := (*Error)(nil); errors.As(failed, &cause) {
			return Stream{}, cause.asPerhapsApplied()
		}
		if failed != nil || existing.Created.After(began.Add(-clockDifferenceMax)) {
			return existing, failed
		}
		// The stream is older than this call.
		var exists *Error
		errors.As(err, &exists)
		exists.PerhapsApplied = false
	}
	return streamOf(response.GetStream()), err
}

// Describe returns a stream.
func (s Streams) Describe(ctx context.Context, name string) (Stream, error) {
	response := &thalwegv1.DescribeStreamResponse{}
	err := s.Cluster.call(ctx, s.Timeout, thalwegv1.StreamService_DescribeStream_FullMethodName,
		&thalwegv1.DescribeStreamRequest{Name: name}, response)
	return streamOf(response.GetStream()), err
}

// List returns all streams, ordered by name.
func (s Streams) List(ctx context.Context) ([]Stream, error) {
	var streams []Stream
	request := &thalwegv1.ListStreamsRequest{PageSize: 1000}
	for {
		response := &thalwegv1.ListStreamsResponse{}
		err := s.Cluster.call(ctx, s.Timeout, thalwegv1.StreamService_ListStreams_FullMethodName, request, response)
		if err != nil {
			return nil, err
		}
		for _, stream := range response.GetStreams() {
			streams = append(streams, streamOf(stream))
		}
		if request.PageToken = response.GetNextPageToken(); request.GetPageToken() == "" {
			return streams, nil
		}
	}
}

// SetShards splits and merges shards until the stream has this number of them. Writers and workers go on meanwhile. It
// returns when this has begun; Describe tells how far it is.
func (s Streams) SetShards(ctx context.Context, name string, shards int) error {
	if shards < 1 || int64(shards) > math.MaxUint32 {
		return invalid("the number of shards is %d: expected at least 1", shards)
	}
	return s.Cluster.call(ctx, s.Timeout, thalwegv1.StreamService_UpdateShardCount_FullMethodName,
		&thalwegv1.UpdateShardCountRequest{Name: name, TargetShardCount: uint32(shards)},
		&thalwegv1.UpdateShardCountResponse{})
}

// Delete deletes a stream with its records and consumer groups.
func (s Streams) Delete(ctx context.Context, name string) error {
	err := s.Cluster.call(ctx, s.Timeout, thalwegv1.StreamService_DeleteStream_FullMethodName,
		&thalwegv1.DeleteStreamRequest{Name: name}, &thalwegv1.DeleteStreamResponse{})
	if wasAppliedBefore(err, ErrStreamNotFound) {
		return nil
	}
	return err
}

var streamStatuses = map[thalwegv1.StreamStatus]string{
	thalwegv1.StreamStatus_STREAM_STATUS_CREATING: "creating",
	thalwegv1.StreamStatus_STREAM_STATUS_ACTIVE:   "active",
	thalwegv1.StreamStatus_STREAM_STATUS_UPDATING: "updating",
	thalwegv1.StreamStatus_STREAM_STATUS_DELETING: "deleting",
}

func streamOf(stream *thalwegv1.StreamSummary) Stream {
	return Stream{
		Name:           stream.GetName(),
		Status:         orUnknown(streamStatuses[stream.GetStatus()]),
		Shards:         int(stream.GetOpenShardCount()),
		Retention:      time.Duration(stream.GetRetentionHours()) * time.Hour,
		Replication:    int(stream.GetReplication()),
		RecordBytesMax: int(stream.GetRecordBytesMax()),
		Created:        timeOf(stream.GetCreatedMs()),
	}
}
