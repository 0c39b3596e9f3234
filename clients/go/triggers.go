package thalweg

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"thalweg/internal/thalwegv1"
)

// TriggerSettings are those of `thalweg trigger create`. A zero is the default.
type TriggerSettings struct {
	// A trigger calls either a webhook or a function.
	URL, Function string
	// Secret signs the calls of a webhook, which needs one: `whsec_` and 24 to 64 random bytes in Base64.
	Secret string
	// Headers are sent with each call of a webhook, and kept as secrets.
	Headers map[string]string
	Start   Start
	Paused  bool
	// Most records and bytes of a call.
	BatchSize, BatchBytes int
	// Window is how long a record waits for a full batch.
	Window time.Duration
	// A record must match one of Lambda's patterns in Filters, and the condition in SQLFilter.
	Filters   []string
	SQLFilter string
	// Most calls at a time for a shard, and from a node.
	Lanes, Concurrency int
	CallTimeout        time.Duration
	// DeadLetters is the stream for records that are given up: after Retries (-1 for none), or at MaxAge.
	DeadLetters string
	Retries     int
	MaxAge      time.Duration
	// Halve matters only for nodes before version 0.2.0. Later ones always halve a failing batch.
	Halve bool
}

// Trigger is a trigger: the nodes call a webhook or a function with the records of a stream.
type Trigger struct {
	Name, Stream               string
	URL, Function, DeadLetters string
	HeaderNames                []string
	Paused                     bool
	Created                    time.Time
}

// TriggerDescription is a trigger with its positions.
type TriggerDescription struct {
	Trigger
	// Problems keep nodes from calling.
	Problems []string
	Shards   []ShardProgress
}

// Triggers creates, describes, purges and deletes triggers.
type Triggers struct {
	// Cluster is by default the one that the environment names.
	Cluster *Cluster
	// Timeout limits each call, with its attempts at several nodes. Default: 10 s.
	Timeout time.Duration
}

// Create creates a trigger. Repeating the call changes nothing.
func (t Triggers) Create(ctx context.Context, stream, trigger string, settings TriggerSettings) (Trigger, error) {
	message, err := settings.message()
	if err != nil {
		return Trigger{}, err
	}
	request := &thalwegv1.CreateTriggerRequest{
		Name: trigger, StreamName: stream, Settings: message, Start: settings.Start.message(),
		Secret: settings.Secret, Paused: settings.Paused, Headers: settings.Headers,
	}
	response := &thalwegv1.CreateTriggerResponse{}
	err = t.Cluster.call(ctx, t.Timeout, thalwegv1.TriggerService_CreateTrigger_FullMethodName, request, response)
	made := response.GetTrigger()
	switch {
	case err != nil:
	case len(settings.Headers) > 0 && len(made.GetHeaderNames()) == 0:
		err = ignoredSetting("trigger", trigger, "Headers")
	case settings.BatchBytes != 0 && made.GetSettings().GetBatchBytes() == 0:
		err = ignoredSetting("trigger", trigger, "BatchBytes")
	case settings.SQLFilter != "" && made.GetSettings().GetSqlFilter() == "":
		err = ignoredSetting("trigger", trigger, "SQLFilter")
	}
	return triggerOf(made), err
}

// Describe returns what a trigger waits for, and how far it is behind in each shard.
func (t Triggers) Describe(ctx context.Context, trigger string) (TriggerDescription, error) {
	response := &thalwegv1.DescribeTriggerResponse{}
	err := t.Cluster.call(ctx, t.Timeout, thalwegv1.TriggerService_DescribeTrigger_FullMethodName,
		&thalwegv1.DescribeTriggerRequest{Name: trigger}, response)
	description := TriggerDescription{Trigger: triggerOf(response.GetTrigger())}
	for _, node := range response.GetNodes() {
		if node.GetProblem() != "" {
			description.Problems = append(description.Problems, node.GetProblem())
		}
	}
	for _, shard := range response.GetShards() {
		description.Shards = append(description.Shards, progressOf(shard))
	}
	return description, err
}

// Purge lets a trigger pass over all records that have arrived. The stream keeps them.
func (t Triggers) Purge(ctx context.Context, trigger string) error {
	return t.Cluster.call(ctx, t.Timeout, thalwegv1.TriggerService_SeekTrigger_FullMethodName,
		&thalwegv1.SeekTriggerRequest{Name: trigger, Start: Latest.message()}, &thalwegv1.SeekTriggerResponse{})
}

// Delete deletes a trigger, its positions and its secrets. Its dead letters stay.
func (t Triggers) Delete(ctx context.Context, trigger string) error {
	err := t.Cluster.call(ctx, t.Timeout, thalwegv1.TriggerService_DeleteTrigger_FullMethodName,
		&thalwegv1.DeleteTriggerRequest{Name: trigger}, &thalwegv1.DeleteTriggerResponse{})
	if wasAppliedBefore(err, ErrTriggerNotFound) {
		return nil
	}
	return err
}

func (s TriggerSettings) message() (*thalwegv1.TriggerSettings, error) {
	var given optionals
	made := &thalwegv1.TriggerSettings{
		Url:         s.URL,
		Function:    s.Function,
		BatchSize:   given.count("BatchSize", s.BatchSize),
		Filters:     s.Filters,
		SqlFilter:   s.SQLFilter,
		Lanes:       given.count("Lanes", s.Lanes),
		Concurrency: given.count("Concurrency", s.Concurrency),
		TimeoutMs:   given.millis("CallTimeout", s.CallTimeout),
		DeadLetters: s.DeadLetters,
		Retries:     given.countOrNone("Retries", s.Retries),
		MaxAgeMs:    given.millis("MaxAge", s.MaxAge),
		Halve:       s.Halve,
	}
	if bytes := given.count("BatchBytes", s.BatchBytes); bytes != nil {
		made.BatchBytes = proto.Uint64(uint64(*bytes))
	}
	if window := given.millis("Window", s.Window); window != nil {
		made.WindowMs = *window
	}
	return made, given.err
}

func triggerOf(trigger *thalwegv1.Trigger) Trigger {
	return Trigger{
		Name:        trigger.GetName(),
		Stream:      trigger.GetStreamName(),
		URL:         trigger.GetSettings().GetUrl(),
		Function:    trigger.GetSettings().GetFunction(),
		DeadLetters: trigger.GetSettings().GetDeadLetters(),
		HeaderNames: trigger.GetHeaderNames(),
		Paused:      trigger.GetPaused(),
		Created:     timeOf(trigger.GetCreatedMs()),
	}
}
