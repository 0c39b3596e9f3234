"""Errors of the cluster as exceptions."""

from __future__ import annotations

import logging
from collections.abc import Sequence

from google.rpc import error_details_pb2, status_pb2

from thalweg import _http2
from thalweg._http2 import End


class ThalwegError(Exception):
    """An error of a call to the cluster. The message names the cause and the remedy."""

    def __init__(self, message: str, *, reason: str = "", perhaps_applied: bool = False, request_id: str = "") -> None:
        """Keeps what the node has said."""
        super().__init__(message)
        #: Why, for programs, such as `STREAM_NOT_FOUND`.
        self.reason = reason
        #: Whether the change may have been made although the call has failed.
        self.perhaps_applied = perhaps_applied
        #: Finds the call in the logs of the nodes; empty if no node has answered.
        self.request_id = request_id
        #: Seconds that the node has asked the client to wait.
        self._retry_after = 0.0
        #: The address to which the node has sent the client.
        self._redirect = ""
        #: The node only asks the client to reconnect.
        self._is_planned = False


class InvalidRequestError(ThalwegError):
    """The request itself is wrong."""


class StreamNotFoundError(ThalwegError):
    """The stream does not exist."""


class GroupNotFoundError(ThalwegError):
    """The stream has no consumer group of this name."""


class QueueNotFoundError(ThalwegError):
    """The cluster has no queue of this name."""


class TriggerNotFoundError(ThalwegError):
    """The cluster has no trigger of this name."""


class AlreadyExistsError(ThalwegError):
    """The stream exists, or the consumer group exists with another start."""


class InUseError(ThalwegError):
    """The stream is in a state that does not allow the call at present: its shards are being changed, for example."""


class AuthenticationError(ThalwegError):
    """The cluster requires an access key, and the call has none that is valid; or it refuses the token."""


class PermissionDeniedError(ThalwegError):
    """The access key does not allow the call."""


class TakenOverError(ThalwegError):
    """Another worker has joined the consumer group under the same member name."""


class UnavailableError(ThalwegError):
    """No node answers, or none can serve the call at present."""


class BufferFullError(UnavailableError):
    """The producer has no room for the record, and was asked not to wait."""


class CertificateError(UnavailableError):
    """A TLS connection that fails until the files or settings of one side are changed. Nothing was sent."""


class _CertificateRefusedError(AuthenticationError):
    """The node refuses each call, because the client has shown no certificate that is valid now."""


class _OldNodeError(InvalidRequestError):
    """The node runs a version that does not know the call."""


_CLASSES: dict[str, type[ThalwegError]] = {
    "INVALID_ARGUMENT": InvalidRequestError,
    "STREAM_NOT_FOUND": StreamNotFoundError,
    "SHARD_NOT_FOUND": InvalidRequestError,
    "GROUP_NOT_FOUND": GroupNotFoundError,
    "JOB_NOT_FOUND": QueueNotFoundError,
    "ALREADY_EXISTS": AlreadyExistsError,
    "IN_USE": InUseError,
    "UNAUTHENTICATED": AuthenticationError,
    "PERMISSION_DENIED": PermissionDeniedError,
    "TAKEN_OVER": TakenOverError,
    "UNAVAILABLE": UnavailableError,
    "TIMEOUT": UnavailableError,
    "OUTCOME_UNKNOWN": UnavailableError,
    "THROTTLED": UnavailableError,
    "DISK_FULL": UnavailableError,
    "KEY_UNAVAILABLE": UnavailableError,
    "CORRUPT_DATA": UnavailableError,
}

# Errors that another node, or the same one a moment later, may not return.
_TRANSIENT = frozenset(
    {
        "UNAVAILABLE",
        "THROTTLED",
        "DISK_FULL",
        "TIMEOUT",
        "OUTCOME_UNKNOWN",
        "CORRUPT_DATA",
        "INTERNAL",
        "NOT_LEADER",
    }
)

# So begins what a node says to a client without a valid certificate.
_TLS_DEMAND = "this port accepts only "

# A node learns of a new stream, consumer group, queue or access key a moment after the node that made it.
_PERHAPS_OUTDATED = frozenset(
    {"STREAM_NOT_FOUND", "GROUP_NOT_FOUND", "JOB_NOT_FOUND", "UNAUTHENTICATED", "PERMISSION_DENIED"}
)

#: How long such errors are taken for outdated. The call is made again during this time.
MISSING_GRACE_SECONDS = 1.0

_RETRY_AFTER_SECONDS_MAX = 60.0

# The reason of a status without details: it comes from the connection and not from a node.
_REASONS_OF_CODES = {
    _http2.DEADLINE_EXCEEDED: "TIMEOUT",
    _http2.INVALID_ARGUMENT: "INVALID_ARGUMENT",
    _http2.UNIMPLEMENTED: "INVALID_ARGUMENT",
    _http2.RESOURCE_EXHAUSTED: "THROTTLED",
    _http2.UNAUTHENTICATED: "UNAUTHENTICATED",
    _http2.PERMISSION_DENIED: "PERMISSION_DENIED",
}


def is_transient(error: ThalwegError) -> bool:
    """Whether the same call may succeed at another node or later."""
    return error.reason in _TRANSIENT


def is_about_certificate(error: ThalwegError) -> bool:
    """Whether the call succeeds when a certificate is renewed."""
    return isinstance(error, (CertificateError, _CertificateRefusedError))


def log_level(error: ThalwegError) -> int:
    """The level for a call that is made again. A refusal is either outdated, or raised soon."""
    is_fault = (is_transient(error) and not error._is_planned) or is_about_certificate(error)
    return logging.WARNING if is_fault else logging.INFO


def may_be_outdated(error: ThalwegError) -> bool:
    """Whether another node may know what the call names, or the call itself."""
    return error.reason in _PERHAPS_OUTDATED or isinstance(error, _OldNodeError)


def clearest(earlier: ThalwegError | None, latest: ThalwegError) -> ThalwegError:
    """Of two errors of one call, the one to report: an attempt that ran out of time does not say why."""
    return latest if earlier is None or latest.reason != "TIMEOUT" else earlier


def unavailable(
    addresses: Sequence[str], last: ThalwegError, seconds: float, perhaps_applied: bool = False
) -> UnavailableError:
    """The error after all attempts: names the nodes, the last cause, and what to check."""
    message = (
        f"no node could serve the request within {seconds:g} s ({', '.join(addresses)}): {last}; check that the "
        "cluster is running, and verify the addresses in `endpoints` or THALWEG_ENDPOINT"
    )
    return UnavailableError(message, reason=last.reason, perhaps_applied=perhaps_applied, request_id=last.request_id)


def from_reason(reason: str, message: str, *, perhaps_applied: bool = False, request_id: str = "") -> ThalwegError:
    """The exception for a value of `Error.Reason`."""
    kind = _CLASSES.get(reason, ThalwegError)
    return kind(message, reason=reason, perhaps_applied=perhaps_applied, request_id=request_id)


def old_node(message: str, request_id: str = "") -> ThalwegError:
    """The exception for a node that runs a version without what the program wants. Another node may have it."""
    return _OldNodeError(message, reason="INVALID_ARGUMENT", request_id=request_id)


def check_kept(what: str, **is_kept: bool) -> None:
    """Raises an error if the answer to the creation of `what` lacks a setting."""
    for name, kept in is_kept.items():
        if not kept:
            message = (
                f"{what} exists without `{name}`, which the node does not support: delete it and upgrade all nodes"
            )
            raise from_reason("INVALID_ARGUMENT", message, perhaps_applied=True)


def from_end(end: End, address: str) -> ThalwegError:
    """The exception for a call that the node at `address` has ended with an error."""
    request_id = end.headers.get("x-request-id", "")
    info = _error_info(end.details)
    if info is not None:
        if info.reason == "UNAUTHENTICATED" and end.message.startswith(_TLS_DEMAND):
            return _CertificateRefusedError(end.message, reason=info.reason, request_id=request_id)
        applied = info.metadata.get("applied") == "unknown"
        error = from_reason(info.reason, end.message, perhaps_applied=applied, request_id=request_id)
        error._redirect = info.metadata.get("leader_address", "")
        error._is_planned = "planned" in info.metadata
        if (delay_ms := info.metadata.get("retry_after_ms", "")).isdecimal():
            error._retry_after = min(float(delay_ms) / 1000, _RETRY_AFTER_SECONDS_MAX)
        return error
    if end.is_unprocessed:
        return from_reason("UNAVAILABLE", f"the node at {address} does not accept the call: {end.message}")
    reason = _REASONS_OF_CODES.get(end.code, "OUTCOME_UNKNOWN")
    if end.code == _http2.UNIMPLEMENTED:
        return old_node(f"the node at {address} runs a version that does not support this call: upgrade it", request_id)
    # A proxy may throttle a call that it has passed on: only REFUSED_STREAM promises otherwise (RFC 9113, 8.7).
    is_unknown = reason in {"TIMEOUT", "OUTCOME_UNKNOWN", "THROTTLED"}
    message = f"no answer from {address}: {end.message or f'gRPC status {end.code}'}" if is_unknown else end.message
    return from_reason(reason, message, perhaps_applied=is_unknown, request_id=request_id)


def _error_info(details: bytes | None) -> error_details_pb2.ErrorInfo | None:
    if details is None:
        return None
    for detail in status_pb2.Status.FromString(details).details:
        info = error_details_pb2.ErrorInfo()
        if detail.Unpack(info) and info.domain == "thalweg":
            return info
    return None
