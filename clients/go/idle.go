package thalweg

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// After this time without a shard, the log says what the worker waits for.
const idleNote = 3 * time.Second

// noteIdleness says once what the worker waits for, each time that it has been without a shard for a while. It ends with
// the call.
func (m *membership) noteIdleness(ctx context.Context, session *session) {
	step := time.NewTicker(idleNote / 3)
	defer step.Stop()
	for idle := 0; ; {
		select {
		case <-step.C:
		case <-ctx.Done():
			return
		}
		if !session.isIdle() {
			idle = 0
		} else if idle++; idle == 3 {
			m.explainIdleness(ctx, session)
		}
	}
}

func (m *membership) explainIdleness(ctx context.Context, session *session) {
	stream, group := m.join.GetStreamName(), m.join.GetGroup()
	// The access key of a worker need not allow it to describe the group.
	reasons := fmt.Sprintf("`thalweg group describe %s --stream %s` shows which workers own the shards", group, stream)
	if found, err := (Groups{Cluster: m.cluster}).Describe(ctx, stream, group); err == nil {
		reasons = reasonsOfIdleness(found)
	}
	if session.isIdle() {
		m.nodes.log.InfoContext(ctx, "thalweg: the worker is waiting for a shard", "stream", stream, "group", group,
			"member", m.join.GetMember(), "because", reasons)
	}
}

// reasonsOfIdleness says for each shard why a worker without shards does not have it.
func reasonsOfIdleness(group GroupDescription) string {
	connected := map[string]bool{}
	for _, member := range group.Members {
		if member.State == "working" {
			connected[member.Name] = true
		}
	}
	var reasons []string
	of := map[string][]string{}
	open := 0
	for _, shard := range group.Shards {
		if shard.State == "finished" {
			continue
		}
		open++
		reason := reasonOfIdleness(shard, connected[shard.Member])
		if of[reason] == nil {
			reasons = append(reasons, reason)
		}
		of[reason] = append(of[reason], fmt.Sprint(shard.Shard))
	}
	for i, reason := range reasons {
		reasons[i] = fmt.Sprintf("shard %s: %s", strings.Join(of[reason], ", "), reason)
	}
	if open < len(connected) {
		reasons = append(reasons, "there are more workers than shards")
	}
	return strings.Join(reasons, "; ")
}

func reasonOfIdleness(shard ShardProgress, isConnected bool) string {
	switch {
	case shard.State == "reading" && isConnected:
		return fmt.Sprintf("read by `%s`", shard.Member)
	case shard.State == "reading":
		return fmt.Sprintf("reserved for up to 10 s for `%s`, which has disconnected", shard.Member)
	case shard.State == "waits-for-parents":
		return "waiting until its parent shards have been processed"
	case shard.State == "unknown":
		return "its leader is not responding"
	default:
		return "unassigned, and about to be assigned to a worker"
	}
}
