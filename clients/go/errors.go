package thalweg

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Reason tells programs why something has failed. Errors match it: errors.Is(err, thalweg.ErrStreamNotFound).
type Reason string

// Error returns the name of the reason, as the cluster writes it.
func (r Reason) Error() string { return string(r) }

const (
	// Something is wrong in the call itself. The message says what, and what would be right.
	ErrInvalidArgument Reason = "INVALID_ARGUMENT"
	ErrStreamNotFound  Reason = "STREAM_NOT_FOUND"
	ErrGroupNotFound   Reason = "GROUP_NOT_FOUND"
	// The cluster has no queue of this name.
	ErrQueueNotFound Reason = "JOB_NOT_FOUND"
	// The cluster has no trigger of this name. It has one reason for that and for a missing queue.
	ErrTriggerNotFound = ErrQueueNotFound
	// The stream exists, or the consumer group exists with another start.
	ErrAlreadyExists Reason = "ALREADY_EXISTS"
	// The stream is in a state that does not allow the call at present.
	ErrInUse         Reason = "IN_USE"
	ErrLimitExceeded Reason = "LIMIT_EXCEEDED"
	// The cluster requires an access key, and the call has none that is valid; or it refuses the token.
	ErrUnauthenticated Reason = "UNAUTHENTICATED"
	// The access key does not allow the call.
	ErrPermissionDenied Reason = "PERMISSION_DENIED"
	// Another worker has joined the consumer group under the same member name.
	ErrTakenOver Reason = "TAKEN_OVER"
	// So many later writes of the producer have followed that the outcome of this one is forgotten.
	ErrTooOld Reason = "TOO_OLD"

	// No node answers, or none can serve the call at present.
	ErrUnavailable Reason = "UNAVAILABLE"
	// The limits of the shard, or the buffers of the node or of the producer, are exhausted.
	ErrThrottled Reason = "THROTTLED"
	// The disks of the cluster have no space for writes.
	ErrDiskFull Reason = "DISK_FULL"
	// The cluster cannot use the stream's encryption key until an operator restores it.
	ErrKeyUnavailable Reason = "KEY_UNAVAILABLE"
	// The outcome did not become known in time.
	ErrTimeout Reason = "TIMEOUT"
	// The connection broke, or the leader of the shard changed, before the outcome was known.
	ErrOutcomeUnknown Reason = "OUTCOME_UNKNOWN"
	ErrCorruptData    Reason = "CORRUPT_DATA"
	// An unexpected failure of a node. Its log has more.
	ErrInternal Reason = "INTERNAL"
)

// Error is an error of a call to the cluster, or of an argument that it would refuse.
type Error struct {
	// Reason is for programs. Later versions of the cluster may have further ones.
	Reason Reason
	// Message names the cause and what to do.
	Message string
	// PerhapsApplied tells whether the change may have been made, or the record written, although the call has failed.
	PerhapsApplied bool
	// RequestID finds the call in the logs of the nodes. It is empty if no node has answered.
	RequestID string

	// Whether another node, or the same one later, may answer the same call.
	isTransient bool
	// Whether the node may only not have heard yet of what the call names, or another one may be newer.
	mayBeOutdated bool
	// Whether a certificate does not fit.
	isMisfit bool
	// Whether the node does not know the call, or its compression.
	isUnimplemented bool
	// The address to which the node has sent the client.
	redirect string
	// The node only asks the client to reconnect.
	isPlanned bool
	// How long the node has asked the client to wait.
	retryAfter time.Duration
	cause      error
}

// Error returns the message, and what else helps to find the cause of a failure of the cluster.
func (e *Error) Error() string {
	text := "thalweg: " + e.Message
	if e.PerhapsApplied {
		text += " (perhaps applied)"
	}
	if e.RequestID != "" && e.isTransient {
		text += " (request " + e.RequestID + ")"
	}
	return text
}

// Unwrap returns the reason and the underlying error, such as context.DeadlineExceeded.
func (e *Error) Unwrap() []error {
	if e.cause == nil {
		return []error{e.Reason}
	}
	return []error{e.Reason, e.cause}
}

// asPerhapsApplied returns the same error for a change that an earlier attempt may have made.
func (e *Error) asPerhapsApplied() *Error {
	made := *e
	made.PerhapsApplied = true
	return &made
}

// The reasons that another node, or the same one a moment later, may not return.
var transientReasons = map[Reason]bool{
	ErrUnavailable: true, ErrThrottled: true, ErrDiskFull: true, ErrTimeout: true, ErrOutcomeUnknown: true,
	ErrCorruptData: true, ErrInternal: true, "NOT_LEADER": true,
}

// A node learns of a new stream, consumer group, queue or access key a moment after the node that made it.
var reasonsOfOutdatedNodes = map[Reason]bool{
	ErrStreamNotFound: true, ErrGroupNotFound: true, ErrQueueNotFound: true,
	ErrUnauthenticated: true, ErrPermissionDenied: true,
}

func newError(reason Reason, perhapsApplied bool, message string) *Error {
	return &Error{
		Reason: reason, Message: message, PerhapsApplied: perhapsApplied,
		isTransient: transientReasons[reason], mayBeOutdated: reasonsOfOutdatedNodes[reason],
	}
}

// invalid returns the error for an argument that the library itself refuses.
func invalid(format string, arguments ...any) *Error {
	err := fmt.Errorf(format, arguments...)
	made := newError(ErrInvalidArgument, false, err.Error())
	made.cause = errors.Unwrap(err)
	return made
}

// ignoredSetting returns the error for an answer that lacks a setting of what was created.
func ignoredSetting(kind, name, setting string) *Error {
	return newError(ErrInvalidArgument, true, fmt.Sprintf(
		"%s `%s` exists without `%s`, which the node does not support: delete it and upgrade all nodes", kind, name, setting))
}

// contextEnded returns the error for a context that was done before an outcome was known.
func contextEnded(ctx context.Context, perhapsApplied bool) *Error {
	made := newError(ErrTimeout, perhapsApplied, "the context ended while waiting: "+ctx.Err().Error())
	made.cause = ctx.Err()
	return made
}

// clearest returns that of two errors of one call which says more: an attempt that ran out of time does not say why.
func clearest(earlier, latest *Error) *Error {
	if earlier == nil || latest.Reason != ErrTimeout {
		return latest
	}
	return earlier
}
