package thalweg

import (
	"context"
	"unicode/utf8"
)

const (
	traceparentHeader = "traceparent"
	// W3C's present version has 55 bytes. Later ones may have more.
	traceparentBytesMax = 512
)

// Tracing carries the context of a trace from a producer to a handler, as W3C's `traceparent`. With its two functions, a
// program connects a library such as OpenTelemetry. A producer needs only Inject, and a worker only Extract.
type Tracing struct {
	// Inject returns the `traceparent` of the context of Send or Put, or "" if there is no trace.
	Inject func(ctx context.Context) string
	// Extract returns the context for the handler of a record that has a `traceparent`. It must derive from `ctx`.
	Extract func(ctx context.Context, traceparent string) context.Context
}

// traceparentOf drops what a request cannot carry, because tracing must not make a record fail.
func (t *Tracing) traceparentOf(ctx context.Context) string {
	if t == nil || t.Inject == nil {
		return ""
	}
	if found := t.Inject(ctx); len(found) <= traceparentBytesMax && utf8.ValidString(found) {
		return found
	}
	return ""
}

// continued returns the context for the handler of a record.
func (t *Tracing) continued(ctx context.Context, record *Record) context.Context {
	if t == nil || t.Extract == nil {
		return ctx
	}
	if traceparent := record.Header(traceparentHeader); len(traceparent) > 0 {
		return t.Extract(ctx, string(traceparent))
	}
	return ctx
}
