package thalweg_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"thalweg"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestAQueueAndItsDeadLettersAreAdministered(t *testing.T) {
	t.Parallel()
	cluster, ctx := open(t), limited(t)
	name := cluster.stream(t, 1)
	cluster.put(t, name, "k:a", "k:b")
	queues := thalweg.Queues{Cluster: &cluster.Cluster, Timeout: patience}
	made, err := queues.Create(ctx, name, name, thalweg.QueueSettings{Delay: time.Millisecond, TimeLimit: time.Minute})
	if err != nil || made.Delay != time.Millisecond || made.TimeLimit != time.Minute {
		t.Fatal(made, err)
	}
	for record, err := range (thalweg.Worker{Stream: name, Group: name, Queue: true, Cluster: queues.Cluster}).Records(ctx) {
		succeed(t, err)
		succeed(t, record.Reject(thalweg.GiveUp(errors.New("no address"))))
		if strings.HasSuffix(string(record.Data), "b") {
			break
		}
	}
	letters, err := queues.DeadLetters(ctx, name)
	if len(letters) != 2 || letters[0].Reason != "no address" {
		t.Fatal(letters, err)
	}
	awaitVisible := func(visible uint64) {
		eventually(t, func() bool {
			queue, err := queues.Describe(ctx, name)
			return err == nil && queue.Visible == visible && queue.DeadLetters == 0
		})
	}
	succeed(t, queues.RestoreDeadLetter(ctx, name, letters[0].SequenceNumber))
	succeed(t, queues.DropDeadLetter(ctx, name, letters[1].SequenceNumber))
	awaitVisible(1)
	succeed(t, queues.Purge(ctx, name))
	awaitVisible(0)
	succeed(t, queues.Delete(ctx, name))
	if _, err := queues.Describe(ctx, name); !errors.Is(err, thalweg.ErrQueueNotFound) {
		t.Fatal(err)
	}
}

func TestATriggerIsAdministered(t *testing.T) {
	t.Parallel()
	cluster, ctx := open(t), limited(t)
	name := cluster.stream(t, 1)
	cluster.put(t, name, "k:a")
	triggers := thalweg.Triggers{Cluster: &cluster.Cluster, Timeout: patience}
	_, err := triggers.Create(ctx, name, name, thalweg.TriggerSettings{
		URL: "http://" + unusedAddress(t), Secret: "whsec_" + strings.Repeat("A", 32), Paused: true,
		Headers: map[string]string{"X-Key": "k"}, BatchBytes: 2048,
	})
	succeed(t, err)
	awaitBehind := func(records uint64) {
		eventually(t, func() bool {
			trigger, err := triggers.Describe(ctx, name)
			return err == nil && trigger.Shards[0].RecordsBehind == records
		})
	}
	awaitBehind(1)
	succeed(t, triggers.Purge(ctx, name))
	awaitBehind(0)
	succeed(t, triggers.Delete(ctx, name))
	if _, err := triggers.Describe(ctx, name); !errors.Is(err, thalweg.ErrTriggerNotFound) {
		t.Fatal(err)
	}
}

func TestASettingThatAnOlderNodeIgnoresIsAnError(t *testing.T) {
	worker, ctx, _ := (&fakeQueue{}).worker(t)
	_, err := thalweg.Queues{Cluster: worker.Cluster}.Create(ctx, "orders", "mail", thalweg.QueueSettings{Delay: time.Second})
	if err == nil || !strings.Contains(err.Error(), "without `Delay`") {
		t.Fatal(err)
	}
}
