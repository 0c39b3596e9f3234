"""One gRPC call at a time on a connection, without the network. The library `h2` does the frames and windows of HTTP/2.

```text
send ─► body ─► h2, as the node's windows allow ─► outgoing
end ◄─ h2 ◄─┬─ receive
messages ◄──┘
```

Holds: the body leaves in the order of `send`.
"""

from __future__ import annotations

import base64
from collections import deque
from dataclasses import dataclass, field
from enum import Enum
from urllib.parse import unquote

from h2 import events
from h2.connection import ConnectionInputs, H2Connection, H2ConnectionStateMachine
from h2.errors import ErrorCodes
from h2.exceptions import H2Error
from h2.settings import SettingCodes
from hyperframe.frame import WindowUpdateFrame

from thalweg._incoming import FRAME_BYTES_MAX, Compressed, Frames, Messages, ProtocolError

# After so many calls, a connection is made anew: `h2` remembers each, and certificates are renewed.
_CALLS_MAX = 10_000
# How far a node may send ahead. The program gives the room back as it reads.
_WINDOW_BYTES = 4 * 1024 * 1024
_DEFAULT_WINDOW_BYTES = 65_535
# In the place of a stream.
_CONNECTION = 0
# Frames are made ahead of the network up to here.
_OUTGOING_BYTES = 512 * 1024
# The first frame of a node has its settings: a length of three bytes, and this kind.
_SETTINGS_KIND = 4

# Codes of gRPC.
CANCELLED, UNKNOWN, INVALID_ARGUMENT, DEADLINE_EXCEEDED = 1, 2, 3, 4
PERMISSION_DENIED, RESOURCE_EXHAUSTED = 7, 8
UNIMPLEMENTED, INTERNAL, UNAVAILABLE, UNAUTHENTICATED = 12, 13, 14, 16
_CODES_OF_HTTP = {400: INTERNAL, 401: UNAUTHENTICATED, 403: PERMISSION_DENIED, 404: UNIMPLEMENTED}
_CODES_OF_HTTP |= dict.fromkeys((429, 502, 503, 504), UNAVAILABLE)
# Why a node resets a stream.
_CODES_OF_RESET: dict[int, int] = {
    ErrorCodes.REFUSED_STREAM: UNAVAILABLE,
    ErrorCodes.CANCEL: CANCELLED,
    ErrorCodes.ENHANCE_YOUR_CALM: RESOURCE_EXHAUSTED,
}


class Sending(Enum):
    """What a call has in place of a message to send."""

    #: There is none yet.
    NONE_YET = 1
    #: There will be none.
    FINISHED = 2


@dataclass
class End:
    """How a call has ended."""

    code: int
    message: str = ""
    #: The headers and trailers of the answer.
    headers: dict[str, str] = field(default_factory=dict)
    #: Whether the node is known not to have looked at the request.
    is_unprocessed: bool = False

    @property
    def details(self) -> bytes | None:
        """The serialized `google.rpc.Status`, if there is one."""
        text = self.headers.get("grpc-status-details-bin")
        return None if text is None else base64.b64decode(text + "=" * (-len(text) % 4))


class _States(H2ConnectionStateMachine):
    """Leaves the connection open after a GOAWAY."""

    def process_input(self, input_: ConnectionInputs) -> list[events.Event]:
        """Changes the state. Returns further events for the caller of `h2`."""
        return [] if input_ == ConnectionInputs.RECV_GOAWAY else super().process_input(input_)


class _Http2(H2Connection):
    """Lets a node finish the call after a GOAWAY, where `h2` takes the connection for closed (its issue 1181)."""

    def __init__(self) -> None:
        """Begins a connection of a client."""
        super().__init__()
        self.state_machine = _States()

    def clear_outbound_data_buffer(self) -> None:
        """Keeps the answers to earlier frames. `h2` calls this after a GOAWAY."""


class Stream:
    """One call, from its headers to its end. Another one may follow."""

    def __init__(self, headers: list[tuple[str, str]]) -> None:
        """Begins with the headers of the request."""
        #: What is to be sent. The caller removes what it has sent.
        self.outgoing = bytearray()
        #: Messages that have arrived. The caller removes them.
        self.messages: deque[bytes] = deque()
        self.headers: dict[str, str] = {}
        self.end: End | None = None
        #: Whether the node has begun to answer. A call that it refuses at once only has an end.
        self.is_accepted = False

        self._body: deque[memoryview] = deque()
        self._is_closing = False
        self._has_closed = False
        self._first_bytes = b""
        #: Bytes that have arrived, and that the node may not send anew: those that `h2` has counted, and the others.
        self._held_bytes = self._bypassed_bytes = 0
        self._frames, self._incoming = Frames(), Messages()
        #: The stream of the present call, and whether the node closes the connection after it.
        self._id = 1
        self._is_last = False

        self._http2 = _Http2()
        self._http2.initiate_connection()
        self._http2.update_settings(
            {
                SettingCodes.ENABLE_PUSH: 0,
                SettingCodes.INITIAL_WINDOW_SIZE: _WINDOW_BYTES,
                SettingCodes.MAX_FRAME_SIZE: FRAME_BYTES_MAX,
            }
        )
        self._http2.increment_flow_control_window(_WINDOW_BYTES - _DEFAULT_WINDOW_BYTES)
        self._http2.send_headers(self._id, headers)
        self._take_frames()

    @property
    def is_reusable(self) -> bool:
        """Whether the call has succeeded, and the node accepts another one."""
        has_succeeded = self.end is not None and not self.end.code and self._has_closed
        return has_succeeded and not self._is_last and self._id < 2 * _CALLS_MAX

    def begin_next(self, headers: list[tuple[str, str]]) -> None:
        """Begins another call, with the headers of its request."""
        self.headers, self.end, self.is_accepted = {}, None, False
        self._is_closing = self._has_closed = False
        self.give_room()
        self._id += 2
        self._http2.send_headers(self._id, headers)
        self._take_frames()

    def wants_message(self) -> bool:
        """Whether all of the earlier messages are in frames."""
        return not self._body and not self._is_closing and len(self.outgoing) < _OUTGOING_BYTES

    def send(self, message: bytes) -> None:
        """Sends a message."""
        flags = b"\1" if isinstance(message, Compressed) else b"\0"
        self._body.append(memoryview(flags + len(message).to_bytes(4, "big") + message))
        self.fill()

    def close(self) -> None:
        """Sends no further messages."""
        self._is_closing = True
        self.fill()

    def ping(self) -> None:
        """Sends a PING. A node that works answers it."""
        self._http2.ping(bytes(8))
        self._take_frames()

    def fill(self) -> None:
        """Puts the body into frames, as far as the node allows it."""
        if self.end is not None:
            return
        while self._body and len(self.outgoing) < _OUTGOING_BYTES:
            part = self._body[0]
            allowed = min(self._http2.max_outbound_frame_size, self._http2.local_flow_control_window(self._id))
            if allowed <= 0:
                return
            self._http2.send_data(self._id, part[:allowed])
            self._take_frames()
            if allowed < len(part):
                self._body[0] = part[allowed:]
            else:
                self._body.popleft()
        if self._is_closing and not self._body and not self._has_closed:
            self._has_closed = True
            self._http2.end_stream(self._id)
            self._take_frames()

    def receive(self, content: bytes) -> None:
        """Takes bytes of the node."""
        if not self._is_http2(content):
            message = "it does not speak HTTP/2; if it requires TLS, use https://"
            self.end = End(UNAVAILABLE, message, is_unprocessed=True)
            return
        for is_data, part in self._frames.cut(content, self._bypasses_h2):
            if is_data:
                self._bypassed_bytes += len(part)
                self.messages += self._incoming.cut(part)
            else:
                self._pass_to_h2(bytes(part))
        if self.end is None:
            self._take_frames()
            self.fill()

    def give_room(self) -> None:
        """Lets the node send as many bytes as have arrived. Without this, it stops when its window is used up."""
        if self.end is None and self._held_bytes:
            self._http2.acknowledge_received_data(self._held_bytes, self._id)
            self._held_bytes = 0
            self._take_frames()
        # `h2` keeps up to half of the window before it gives any back.
        if self.end is None and self._bypassed_bytes >= _WINDOW_BYTES // 4:
            for window in (_CONNECTION, self._id):
                self.outgoing += WindowUpdateFrame(window, self._bypassed_bytes).serialize()
            self._bypassed_bytes = 0

    def _expects_data(self, stream_id: int) -> bool:
        # Other answers than those of gRPC come with a text.
        return stream_id == self._id and self.end is None and self.headers.get(":status") == "200"

    def _bypasses_h2(self, stream_id: int) -> bool:
        # A proxy may declare a length, which `h2` compares with the data that it has seen.
        return self._expects_data(stream_id) and "content-length" not in self.headers

    def _pass_to_h2(self, content: bytes) -> None:
        try:
            received = self._http2.receive_data(content)
        except H2Error as error:
            raise ProtocolError(f"it violated the HTTP/2 protocol: {error}") from error
        self._is_last |= any(isinstance(event, events.ConnectionTerminated) for event in received)
        for event in received:
            if self.end is not None:
                return
            if isinstance(event, events.DataReceived):
                self._held_bytes += event.flow_controlled_length
            self._take_event(event)

    def _take_frames(self) -> None:
        self.outgoing += self._http2.data_to_send()

    def _is_http2(self, content: bytes) -> bool:
        """Recognizes another protocol by its first bytes. `h2` would wait for the end of a very large frame."""
        if len(self._first_bytes) <= 3:
            self._first_bytes += content[: 4 - len(self._first_bytes)]
        return len(self._first_bytes) <= 3 or self._first_bytes[3] == _SETTINGS_KIND

    def _take_event(self, event: events.Event) -> None:
        match event:
            case events.DataReceived() if self._expects_data(event.stream_id):
                self.messages += self._incoming.cut(event.data)
            case events.ResponseReceived() | events.TrailersReceived():
                self.headers |= {name.decode("latin-1"): value.decode("latin-1") for name, value in event.headers}
                self.is_accepted |= event.stream_ended is None
            case events.StreamEnded():
                self._finish()
            case events.StreamReset() if event.stream_id == self._id:
                code = _CODES_OF_RESET.get(event.error_code, INTERNAL)
                message = f"the node has reset the call (HTTP/2 error {int(event.error_code)})"
                is_unprocessed = event.error_code == ErrorCodes.REFUSED_STREAM
                self.end = End(code, message, self.headers, is_unprocessed=is_unprocessed)
            case events.ConnectionTerminated() if event.last_stream_id is not None and event.last_stream_id < self._id:
                self.end = End(UNAVAILABLE, "the node is shutting down and accepts no calls", is_unprocessed=True)
            # After another GOAWAY, the node still finishes the call.

    def _finish(self) -> None:
        status, http = self.headers.get("grpc-status", ""), self.headers.get(":status", "")
        if status.isdigit():
            self.end = End(int(status), unquote(self.headers.get("grpc-message", "")), self.headers)
        else:
            code = _CODES_OF_HTTP.get(int(http) if http.isdigit() else 0, UNKNOWN)
            self.end = End(code, f"the response is not a gRPC response (HTTP status {http or 'missing'})", self.headers)
