package thalweg

import (
	"cmp"
	"log/slog"
	"sync"
	"time"

	"thalweg/internal/thalwegv1"
)

// For this long, a problem explains timeouts. It outlasts the move to another node, which has to notice it again.
const explainsFor = 15 * time.Second

// A new call needs seconds to notice a problem again, so the last one is shown for this long, or until records move.
const carriesFor = 10 * time.Second

// Stats is a snapshot of a producer, worker or reader, for health checks and metrics.
type Stats struct {
	// Node is the address of the node in use; empty while there is no connection.
	Node string
	// Problem is why records are waiting, such as a lost connection, a quota or a shard without a quorum, or the error
	// that has stopped a worker. It is empty if all is well.
	Problem string
	// Retries counts the attempts to call a node that have failed.
	Retries int64
	// Records counts the records that were written or received, and Failures those whose write or handler has failed.
	Records, Failures int64
	// BufferedBytes is the size of the records that are waiting for an outcome or an acknowledgement.
	BufferedBytes int64
	// Lag is the age of a group worker's oldest unacknowledged record, or how far a reader is behind the newest one.
	Lag time.Duration
}

// Monitor collects the statistics of one reader or worker. The zero value is ready for use.
type Monitor struct {
	mu    sync.Mutex
	stats Stats
	// Why the worker has stopped although it was not asked to.
	fatal string
	// The problem in the last heartbeat of this call, and the last problem of any call.
	reported, lastReported string
	lastReportedAt         time.Time
	// The count of records when the last call ended, and until when its problem is shown.
	carriedRecords int64
	carriedUntil   time.Time
}

// Stats returns the current state. Any goroutine may call it.
func (m *Monitor) Stats() Stats {
	m.mu.Lock()
	defer m.mu.Unlock()
	stats := m.stats
	stats.Problem = cmp.Or(m.fatal, stats.Problem, m.reported)
	if stats.Node != "" && stats.Records == m.carriedRecords && time.Now().Before(m.carriedUntil) {
		stats.Problem = cmp.Or(stats.Problem, m.lastReported)
	}
	return stats
}

func (m *Monitor) update(change func(*Stats)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(&m.stats)
}

// answered notes a response with so many records.
func (m *Monitor) answered(conn *connection, records int) {
	m.update(func(stats *Stats) {
		stats.Node, stats.Problem = conn.watch.peer(), ""
		stats.Records += int64(records)
	})
}

func (m *Monitor) disconnected() {
	m.update(func(stats *Stats) {
		if m.reported != "" {
			m.carriedRecords, m.carriedUntil = stats.Records, time.Now().Add(carriesFor)
		}
		stats.Node, m.reported = "", ""
	})
}

// failed notes why a call has ended.
func (m *Monitor) failed(err *Error) {
	if err.isPlanned {
		return
	}
	m.update(func(stats *Stats) {
		stats.Node, stats.Problem = "", err.Message
		stats.Retries++
	})
}

func (m *Monitor) handlerFailed(records int) {
	m.update(func(stats *Stats) { stats.Failures += int64(records) })
}

// heartbeat notes what the node reports.
func (m *Monitor) heartbeat(heartbeat *thalwegv1.Heartbeat, log *slog.Logger, subject, stream string) {
	m.update(func(stats *Stats) {
		stats.Lag = durationOf(heartbeat.GetLagMs())
		stats.BufferedBytes = int64(heartbeat.GetUnackedBytes())
	})
	m.report(heartbeat.GetProblem(), log, subject, stream)
}

// report notes the node's problem, and logs each change.
func (m *Monitor) report(problem string, log *slog.Logger, subject, stream string) {
	var before string
	m.update(func(*Stats) {
		before, m.reported = m.reported, problem
		if problem != "" {
			m.lastReported, m.lastReportedAt = problem, time.Now()
		}
	})
	switch problem {
	case before:
	case "":
		log.Info("thalweg: the "+subject+" is no longer waiting", "stream", stream)
	default:
		log.Warn("thalweg: the "+subject+" is waiting", "stream", stream, "cause", problem)
	}
}

// cause returns what to append to the message of a flush or shutdown whose context is done.
func (m *Monitor) cause() string {
	m.mu.Lock()
	failure := m.stats.Problem
	m.mu.Unlock()
	if failure == "" {
		return m.explanation()
	}
	return ": " + failure + m.explanation()
}

// explanation returns what to append to the message of a timeout.
func (m *Monitor) explanation() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.lastReportedAt) >= explainsFor {
		return ""
	}
	return "; the node reported: " + m.lastReported
}
