package main

import (
	"context"
	"encoding/json"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

type fields map[string]any

var printing sync.Mutex

func event(name string, more fields) {
	printing.Lock()
	defer printing.Unlock()
	more["name"] = name
	more["timestamp"] = time.Now().UnixMilli()
	if err := json.NewEncoder(os.Stdout).Encode(more); err != nil {
		panic(err)
	}
}

func rebalanced(name string) func(context.Context, *kgo.Client, map[string][]int32) {
	return func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
		places := []fields{}
		for _, partitions := range topics {
			for _, partition := range partitions {
				places = append(places, fields{"partition": partition})
			}
		}
		event(name, fields{"partitions": places})
	}
}

// member reads with the consumer protocol until it is terminated, and prints the events of Kafka's VerifiableConsumer.
func member(options []kgo.Opt, topic, group string) error {
	client, err := kgo.NewClient(append(options,
		kgo.ConsumeTopics(topic),
		kgo.ConsumerGroup(group),
		kgo.ServerSideBalancer(),
		kgo.BlockRebalanceOnPoll(),
		kgo.DisableAutoCommit(),
		kgo.OnPartitionsAssigned(rebalanced("partitions_assigned")),
		kgo.OnPartitionsRevoked(rebalanced("partitions_revoked")),
		kgo.OnPartitionsLost(rebalanced("partitions_revoked")),
	)...)
	if err != nil {
		return err
	}
	defer client.CloseAllowingRebalance()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	for ctx.Err() == nil {
		for _, record := range client.PollFetches(ctx).Records() {
			event("record_data", fields{"partition": record.Partition, "offset": record.Offset, "value": string(record.Value)})
		}
		if err := client.CommitUncommittedOffsets(ctx); err != nil {
			event("commit_failed", fields{"error": err.Error()})
		}
		client.AllowRebalance()
	}
	return nil
}
