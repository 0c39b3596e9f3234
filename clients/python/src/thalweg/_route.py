"""Moves the long calls of one producer, worker or reader to its zone, and decides whether they compress requests.

Holds: neither makes a call fail that would have succeeded without it.
"""

from __future__ import annotations

import time

from thalweg import _errors
from thalweg._cluster import Cluster
from thalweg._connection import Connection
from thalweg._errors import ThalwegError

# How long to stay with the endpoints after the node in the zone has failed.
_REDIRECT_PAUSE_SECONDS = 10.0
# How long to send plain requests after a node of an earlier release has refused compressed ones.
_COMPRESSION_PAUSE_SECONDS = 600.0


class Route:
    """Each `connect` is followed by one `failure`, unless it was the last."""

    def __init__(self, cluster: Cluster, method: str, *, sends_records: bool = False) -> None:
        """Does not connect yet."""
        self._cluster = cluster
        self._method = method
        self._sends_records = sends_records
        self._redirect = ""
        #: The endpoint that has redirected. It follows a failure, because the next endpoint may be the failed node.
        self._origin = ""
        self._redirects_from = 0.0
        self._compresses_from = 0.0

    def connect(self, endpoint: str) -> Connection:
        """A connection to this endpoint, or to the node that the previous call was redirected to."""
        now = time.monotonic()
        if not self._redirect:
            endpoint, self._origin = self._origin or endpoint, ""
        connection = self._cluster._connect(self._redirect or endpoint, self._method)
        if self._cluster._zone and not self._redirect and now >= self._redirects_from:
            connection.metadata["thalweg-redirect"] = "1"
        compression = connection.metadata.get("thalweg-compression")
        is_worthwhile = compression == "gzip" or (compression == "auto" and not self._cluster._zone)
        if self._sends_records and is_worthwhile and now >= self._compresses_from:
            connection.metadata["grpc-encoding"] = "gzip"
        return connection

    def failure(self, connection: Connection, error: ThalwegError) -> ThalwegError | None:
        """The error to handle; `None` if the node has read nothing, and the next call follows at once."""
        redirect, self._redirect = self._redirect, ""
        if connection.is_accepted:
            return error
        if "grpc-encoding" in connection.metadata and isinstance(error, _errors._OldNodeError):
            self._compresses_from = time.monotonic() + _COMPRESSION_PAUSE_SECONDS
            return None
        if redirect:
            self._redirects_from = time.monotonic() + _REDIRECT_PAUSE_SECONDS
            return _errors.from_reason("UNAVAILABLE", f"cannot use {redirect}, the node in this zone: {error}")
        if "thalweg-redirect" in connection.metadata and error._redirect:
            self._redirect = error._redirect
            self._origin = connection.address
        return None if self._redirect else error
