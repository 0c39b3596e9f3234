"""A connection to a node, with one gRPC call at a time.

One thread connects, and then sends and receives. Others may only wake it, or end the call.

Holds: no lock and no thread is needed, so that a call works after a fork, while the program ends, and with gevent.
"""

from __future__ import annotations

import os
import selectors
import socket
import ssl
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Protocol

from google.protobuf.message import Message

from thalweg import _addresses, _errors, _fork, _gzip, _tls
from thalweg._errors import ThalwegError
from thalweg._http2 import Sending, Stream
from thalweg._incoming import Compressed, ProtocolError

_USER_AGENT = "thalweg-python"
#: The time for one attempt to connect.
CONNECT_SECONDS = 5.0
#: A node is left after this time without a byte. A PING may have to wait behind large requests.
SILENCE_SECONDS = 20.0
#: The same for a node that sends heartbeats, or to which nothing large is on its way.
SHORT_SILENCE_SECONDS = 3.0
# gRPC has room for eight digits.
_TIMEOUT_MILLIS_MAX = 99_999_999
_READ_BYTES = 256 * 1024
_WRITE_BYTES = 512 * 1024
# After the end of a call, its socket may be closed, and is of no use for waiting.
_ROOM_POLL_SECONDS = 0.005

#: Returns the next message to send.
Source = Callable[[], "bytes | Sending"]


@dataclass(frozen=True)
class Limits:
    """What a call is given. The functions are called again and again while it goes on."""

    #: Until when the node has to send the next message, by the monotonic clock; `None` for any time.
    deadline: Callable[[], float | None] = lambda: None
    #: Whether the program has room for further messages. Call `wake` when it has some again.
    has_room: Callable[[], bool] = lambda: True
    #: After this time without a byte, the node is left. It gets a PING after a third of the time.
    silence_seconds: Callable[[], float] = lambda: SILENCE_SECONDS
    #: When the source has a message without a `wake`, by the monotonic clock.
    source_due: Callable[[], float | None] = lambda: None


_NO_LIMITS = Limits()


class Signer(Protocol):
    """The credentials of a call."""

    def _sign(self, address: str, method: str, deadline: float) -> tuple[tuple[str, str], ...]:
        """The metadata for one call. It may need a call to the node at `address`, which ends by `deadline`."""

    def _note_refusal(self, error: ThalwegError) -> ThalwegError:
        """Notes that a node has not accepted the credentials. Returns the error for the call."""


class Connection:
    """One call to the node at `address`."""

    def __init__(
        self, address: str, tls: ssl.SSLContext | None, method: str, signer: Signer | None, timeout: float | None
    ) -> None:
        """Does not connect yet. `timeout` tells the node when the call is over."""
        self.address = address
        #: The headers of each call, besides its credentials.
        self.metadata = {"thalweg-heartbeats": "1"}
        self._tls = tls
        self._method = method
        self._signer = signer
        self._timeout = timeout
        self._socket: socket.socket | None = None
        self._wake_receiver, self._wake_sender = socket.socketpair()
        self._wake_receiver.setblocking(False)
        self._wake_sender.setblocking(False)
        self._is_cancelled = False
        self._stream: Stream | None = None
        #: When the last bytes of the node came, and since when it owes the answer to a PING.
        self._received_at = 0.0
        self._pinged_at: float | None = None
        self._has_received = False
        #: Set by the caller at the first heartbeat.
        self.has_heartbeats = False
        self._target: object = None
        #: The numeric address that the connection leads to.
        self.peer = address
        _fork.watch(self)

    def __enter__(self) -> Connection:
        """Returns the connection."""
        return self

    def __exit__(self, *_: object) -> None:
        """Closes it."""
        self.close()

    @property
    def headers(self) -> dict[str, str]:
        """The headers of the answer so far."""
        return self._stream.headers if self._stream is not None else {}

    @property
    def is_accepted(self) -> bool:
        """Whether the node has begun to answer the call."""
        return self._stream is not None and self._stream.is_accepted

    @property
    def is_reusable(self) -> bool:
        """Whether `begin_next` may follow."""
        return self._stream is not None and self._stream.is_reusable

    def begin_next(self, method: str, timeout: float, deadline: float) -> None:
        """Begins another call, in place of `connect`."""
        assert self._stream is not None, "it is connected"
        self._method, self._timeout = method, timeout
        self._stream.begin_next(self._request_headers(deadline))

    def avoid(self, error: ThalwegError) -> None:
        """Lets later connections prefer the other addresses of the name, if another node may not have this error."""
        if _errors.is_transient(error):
            _addresses.avoid(self._target)

    def wake(self) -> None:
        """Asks for messages to send again. May be called from any thread."""
        # If the socket is full, the thread wakes anyway.
        with suppress(OSError):
            self._wake_sender.send(b"\0")

    def cancel(self) -> None:
        """Ends the call with an error. May be called from any thread."""
        self._is_cancelled = True
        self.wake()

    def close(self) -> None:
        """Closes the connection. The node notices."""
        for one in (self._socket, self._wake_receiver, self._wake_sender):
            if one is not None:
                with suppress(OSError):
                    one.close()

    def after_fork(self) -> None:
        """Leaves the connection to the parent process."""
        self.close()

    def connect(self, deadline: float) -> None:
        """Connects until `deadline`, by the monotonic clock."""
        headers = self._request_headers(deadline)
        host, _, port = self.address.rpartition(":")
        host = host.strip("[]")
        try:
            found = _addresses.resolve(host, int(port))
        except (OSError, UnicodeError) as error:
            raise self._connect_error(f"cannot find `{host}`: {error}") from None
        cause: ThalwegError | None = None
        for place, (family, kind, protocol, _, target) in enumerate(found):
            now = time.monotonic()
            # An address that does not answer leaves time for the next one.
            until = now + min((deadline - now) / (len(found) - place), SHORT_SILENCE_SECONDS)
            try:
                self._socket = socket.socket(family, kind, protocol)
                self._socket.setblocking(False)
                self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self._dial(target, host, until)
                self._stream = Stream(headers)
                self._target = target
                self.peer = f"[{target[0]}]:{port}" if family == socket.AF_INET6 else f"{target[0]}:{port}"
                return
            except OSError as error:
                _addresses.avoid(target)
                cause = self._connect_error(str(error))
                if self._socket is not None:
                    self._socket.close()
        raise cause or self._connect_error("the host name has no address")

    def exchange(self, source: Source, limits: Limits = _NO_LIMITS) -> Iterator[bytes]:
        """Sends the messages of `source`, and returns those of the node until it ends the call without an error."""
        stream = self._stream
        assert stream is not None, "it is connected"
        self._received_at, self._pinged_at = time.monotonic(), None
        while stream.end is None:
            _take_from(source, stream, compresses="grpc-encoding" in self.metadata)
            if limits.has_room() and not stream.messages:
                stream.give_room()
            try:
                is_sent = self._write(stream)
                read_at = time.monotonic()
                content = self._read()
                if content is not None:
                    self._received_at, self._pinged_at = time.monotonic(), None
                    self._has_received = True
                    stream.receive(content)
            except ssl.SSLError as error:
                # A node refuses the certificate of the client in place of the first answer. After any other failure, it
                # may have received requests.
                if self._has_received or not _tls.rejects_certificate(error):
                    raise self._lost_error(str(error)) from None
                raise _tls.failure(self.address, error) from None
            except (OSError, ProtocolError) as error:
                raise self._lost_error(str(error)) from None
            waiting = len(stream.messages)
            yield from self._messages(stream, limits)
            if content is None and len(stream.messages) == waiting:
                self._wait_for_node(stream, limits, read_at, for_writing=not is_sent)
            elif self._is_cancelled:
                raise self._timeout_error()
        while stream.messages and not self._is_cancelled:
            time.sleep(_ROOM_POLL_SECONDS)
            yield from self._messages(stream, limits)
        if stream.end.code:
            failure = _errors.from_end(stream.end, self.address)
            if failure.reason == "UNAUTHENTICATED" and self._signer is not None:
                raise self._signer._note_refusal(failure)
            raise failure

    def _messages(self, stream: Stream, limits: Limits) -> Iterator[bytes]:
        """Compressed messages wait until the program has room, because flow control does not bound their originals."""
        try:
            while stream.messages and (limits.has_room() or not isinstance(stream.messages[0], Compressed)):
                yield _gzip.decompress(stream.messages.popleft())
        except ProtocolError as error:
            raise self._lost_error(str(error)) from None

    def _wait_for_node(self, stream: Stream, limits: Limits, now: float, *, for_writing: bool) -> None:
        """Waits until there may be something to do. Raises an error if the node is silent for too long."""
        deadline, silence = limits.deadline(), limits.silence_seconds()
        if self.has_heartbeats or not self._has_received:
            silence = min(silence, SHORT_SILENCE_SECONDS)
        if deadline is not None and now >= deadline:
            raise self._timeout_error()
        # The time counts from the PING, so that a pause of this process is not held against the node.
        until = self._received_at + silence / 3 if self._pinged_at is None else self._pinged_at + silence * 2 / 3
        if now >= until:
            if self._pinged_at is not None:
                raise self._lost_error("the node stopped responding")
            self._pinged_at = time.monotonic()
            stream.ping()
            return
        self._wait(min(until, deadline or until, limits.source_due() or until), for_writing=for_writing)

    def _dial(self, target: object, host: str, deadline: float) -> None:
        assert self._socket is not None
        with suppress(BlockingIOError):
            self._socket.connect(target)  # type: ignore[arg-type]  # As `getaddrinfo` gives it.
        while not self._wait(deadline, for_writing=True):
            if time.monotonic() >= deadline:
                raise TimeoutError("it does not answer")
        if failure := self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(failure, os.strerror(failure))
        if self._tls is None:
            return
        secure = self._tls.wrap_socket(self._socket, server_hostname=host, do_handshake_on_connect=False)
        self._socket = secure
        while True:
            if time.monotonic() >= deadline:
                raise TimeoutError("it does not answer the TLS handshake")
            try:
                secure.do_handshake()
                return
            except ssl.SSLWantReadError:
                self._wait(deadline, for_writing=False)
            except ssl.SSLWantWriteError:
                self._wait(deadline, for_writing=True)
            except ssl.SSLError as error:
                raise _tls.failure(self.address, error) from None

    def _request_headers(self, deadline: float) -> list[tuple[str, str]]:
        scheme = "http" if self._tls is None else "https"
        names = [(":method", "POST"), (":scheme", scheme), (":path", self._method), (":authority", self.address)]
        fixed = [("te", "trailers"), ("content-type", "application/grpc"), ("user-agent", _USER_AGENT)]
        metadata = [] if self._signer is None else list(self._signer._sign(self.address, self._method, deadline))
        if self._timeout is not None:
            metadata.append(("grpc-timeout", f"{int(min(max(self._timeout * 1000, 1), _TIMEOUT_MILLIS_MAX))}m"))
        return [*names, *fixed, *self.metadata.items(), *metadata]

    def _write(self, stream: Stream) -> bool:
        """Sends what the network takes. Returns whether this was all."""
        assert self._socket is not None
        while stream.outgoing:
            try:
                # After an attempt that has to be repeated, TLS wants at least the same bytes: there are never fewer.
                with memoryview(stream.outgoing) as outgoing, outgoing[:_WRITE_BYTES] as part:
                    sent = self._socket.send(part)
            except (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
                return False
            except (BrokenPipeError, ConnectionResetError):
                # The node may have told the reason before. Otherwise reading fails too.
                stream.outgoing.clear()
                return True
            del stream.outgoing[:sent]
            stream.fill()
        return True

    def _read(self) -> bytes | None:
        """What has arrived, or `None`."""
        assert self._socket is not None
        try:
            content = self._socket.recv(_READ_BYTES)
        except (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
            return None
        if not content:
            raise ConnectionResetError("it has closed the connection")
        return content

    def _wait(self, until: float, *, for_writing: bool) -> bool:
        """Waits for the node, for `wake`, or for the time. Returns whether the node can be written to."""
        if self._is_cancelled:
            raise self._timeout_error()
        assert self._socket is not None
        events = selectors.EVENT_WRITE if for_writing else 0
        with _selector() as selector:
            selector.register(self._socket, events | selectors.EVENT_READ)
            selector.register(self._wake_receiver, selectors.EVENT_READ)
            ready = selector.select(min(max(0.0, until - time.monotonic()), SILENCE_SECONDS))
        with suppress(BlockingIOError):
            self._wake_receiver.recv(4096)
        if self._is_cancelled:
            raise self._timeout_error()
        return any(key.fileobj is self._socket and found & selectors.EVENT_WRITE for key, found in ready)

    def _connect_error(self, cause: str) -> ThalwegError:
        return _errors.from_reason("UNAVAILABLE", f"cannot connect to {self.address}: {cause}")

    def _lost_error(self, cause: str) -> ThalwegError:
        message = f"no answer from {self.address}: {cause}"
        request_id = self.headers.get("x-request-id", "")
        return _errors.from_reason("OUTCOME_UNKNOWN", message, perhaps_applied=True, request_id=request_id)

    def _timeout_error(self) -> ThalwegError:
        message = f"the node at {self.address} did not answer in time"
        was_sent = self._stream is not None
        return _errors.from_reason("TIMEOUT", message, perhaps_applied=was_sent)


def ask(connection: Connection, request: Message, deadline: float, silence: float = SILENCE_SECONDS) -> bytes:
    """Sends the request of a call that has begun, and returns its answer."""
    requests = iter([request.SerializeToString()])
    limits = Limits(lambda: deadline, silence_seconds=lambda: silence)
    try:
        responses = list(connection.exchange(lambda: next(requests, Sending.FINISHED), limits))
    except ThalwegError as error:
        if not connection._is_cancelled:
            connection.avoid(error)
        raise
    if not responses:
        message = f"the node at {connection.address} closed the call without a response"
        raise _errors.from_reason("OUTCOME_UNKNOWN", message, perhaps_applied=True)
    return responses[0]


def _take_from(source: Source, stream: Stream, *, compresses: bool) -> None:
    while stream.wants_message():
        message = source()
        if message is Sending.NONE_YET:
            return
        if isinstance(message, bytes):
            stream.send(_gzip.compress(message) if compresses else message)
        else:
            stream.close()


def _selector() -> selectors.BaseSelector:
    """Has no file descriptor, which a child process would share. Looked up late: gevent replaces it."""
    return getattr(selectors, "PollSelector", selectors.SelectSelector)()
