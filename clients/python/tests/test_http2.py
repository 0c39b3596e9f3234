"""The bytes of a call, without a network."""

import random
from contextlib import suppress

import pytest
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.events import DataReceived, RemoteSettingsChanged, SettingsAcknowledged, StreamEnded
from hyperframe.frame import GoAwayFrame

from thalweg._errors import from_end
from thalweg._http2 import UNAVAILABLE, Stream
from thalweg._incoming import ProtocolError

HEADERS = [(":method", "POST"), (":scheme", "http"), (":path", "/service/call"), (":authority", "node")]
LAST_STREAM = 2**31 - 1


class Node:
    """The other side of a call."""

    def __init__(self) -> None:
        self.http2 = H2Connection(H2Configuration(client_side=False))
        self.http2.initiate_connection()
        self.body = b""
        self.events: set[type] = set()

    def receive(self, stream: Stream) -> None:
        """Takes what the call has sent, and makes room for more."""
        sent = bytes(stream.outgoing)
        stream.outgoing.clear()
        for event in self.http2.receive_data(sent):
            self.events.add(type(event))
            if isinstance(event, DataReceived):
                self.body += event.data
                self.http2.acknowledge_received_data(event.flow_controlled_length, 1)


def begun() -> tuple[Stream, Node]:
    """A call whose headers have arrived."""
    stream, node = Stream(HEADERS), Node()
    node.receive(stream)
    return stream, node


def goaway(last_stream: int) -> bytes:
    return GoAwayFrame(last_stream_id=last_stream).serialize()


def test_messages_leave_whole_and_in_order_as_the_node_makes_room() -> None:
    stream, node = begun()
    messages = [b"a" * 1_000_000, b"", b"b" * 100_000]
    for message in messages:
        stream.send(message)
    stream.close()
    assert len(stream.outgoing) < 70_000, "more than the first window"
    assert not stream.wants_message()
    while StreamEnded not in node.events:
        node.receive(stream)
        stream.receive(node.http2.data_to_send())
    assert node.body == b"".join(b"\0" + len(message).to_bytes(4, "big") + message for message in messages)


def test_an_answer_may_come_in_any_pieces() -> None:
    for size in (1, 7, 100_000):
        stream, node = begun()
        node.http2.send_headers(1, [(":status", "200"), ("x-request-id", "r1")])
        node.http2.send_data(1, b"\0\0\0\0\3ab", pad_length=2)
        node.http2.send_data(1, b"c\0\0\0\0\0")
        node.http2.send_headers(1, [("grpc-status", "0")], end_stream=True)
        answer = node.http2.data_to_send()
        for start in range(0, len(answer), size):
            stream.receive(answer[start : start + size])
        assert list(stream.messages) == [b"abc", b""]
        assert stream.end is not None
        assert (stream.end.code, stream.end.headers["x-request-id"], stream.is_accepted) == (0, "r1", True)


@pytest.mark.parametrize("padded_share", [0, 0.5, 1])
def test_a_long_answer_stops_at_the_window_and_goes_on_when_room_is_given(padded_share):
    draw = random.Random(1)
    messages = [draw.randbytes(draw.choice([0, 3, 20_000, 900_000])) for _ in range(80)]
    body = memoryview(b"".join(b"\0" + len(message).to_bytes(4, "big") + message for message in messages))
    stream, node = begun()
    node.http2.send_headers(1, [(":status", "200")])
    while body:
        assert 1 < node.http2.local_flow_control_window(1) <= 4 * 1024 * 1024
        while body and (room := node.http2.local_flow_control_window(1) - 1) > 0:
            size = min(room, draw.choice([2, 16_384, 200_000]))
            node.http2.send_data(1, bytes(body[:size]), pad_length=0 if draw.random() < padded_share else None)
            body, frame, cut = body[size:], node.http2.data_to_send(), draw.randrange(20)
            stream.receive(frame[:cut])
            stream.receive(frame[cut:])
            node.receive(stream)
        stream.give_room()
        node.receive(stream)
    assert list(stream.messages) == messages


def test_any_changed_byte_of_an_answer_is_read_or_refused():
    _, node = begun()
    node.http2.send_headers(1, [(":status", "200")])
    head = node.http2.data_to_send()
    node.http2.send_data(1, b"\0\0\0\0\3abc")
    frames = node.http2.data_to_send() * 2
    for at in range(len(frames) // 2, len(frames)):
        for byte in (1, 8, 9, 128, 255):
            stream, _ = begun()
            with suppress(ProtocolError):
                stream.receive(head + frames[:at] + bytes([byte]) + frames[at + 1 :])
            assert stream.messages[0] == b"abc"


def test_a_node_that_stops_finishes_the_call_before() -> None:
    stream, node = begun()
    stream.receive(node.http2.data_to_send() + goaway(LAST_STREAM))
    stream.send(b"abc")
    node.receive(stream)
    assert node.body == b"\0\0\0\0\3abc"
    assert node.events >= {SettingsAcknowledged, RemoteSettingsChanged}
    node.http2.send_headers(1, [(":status", "200")])
    node.http2.send_headers(1, [("grpc-status", "0")], end_stream=True)
    stream.receive(node.http2.data_to_send())
    assert stream.end is not None
    assert stream.end.code == 0


def test_a_call_that_the_node_did_not_look_at_is_told_from_others() -> None:
    stream, node = begun()
    stream.receive(node.http2.data_to_send() + goaway(0))
    assert stream.end is not None
    assert (stream.end.code, stream.end.is_unprocessed) == (UNAVAILABLE, True)
    for reason, is_unprocessed in ((ErrorCodes.REFUSED_STREAM, True), (ErrorCodes.INTERNAL_ERROR, False)):
        stream, node = begun()
        node.http2.reset_stream(1, reason)
        stream.receive(node.http2.data_to_send())
        assert stream.end is not None
        assert stream.end.is_unprocessed == is_unprocessed


def test_an_error_of_a_proxy_is_no_message() -> None:
    stream, node = begun()
    node.http2.send_headers(1, [(":status", "502")])
    node.http2.send_data(1, b"<h1>Bad Gateway</h1>", end_stream=True)
    stream.receive(node.http2.data_to_send())
    assert stream.end is not None
    assert (stream.end.code, list(stream.messages)) == (UNAVAILABLE, [])


@pytest.mark.parametrize("answer", [b"HTTP/1.1 400 Bad Request\r\n\r\n", b"\x15\x03\x01\0\2\2\x46"])
def test_another_protocol_is_recognized_at_once(answer: bytes) -> None:
    stream, _ = begun()
    stream.receive(answer[:2])
    stream.receive(answer[2:])
    assert stream.end is not None
    assert "does not speak HTTP/2" in stream.end.message
    assert stream.end.is_unprocessed


def test_an_answer_against_the_rules_of_http2_is_refused() -> None:
    stream, node = begun()
    stream.receive(node.http2.data_to_send())
    with pytest.raises(ProtocolError, match="violated the HTTP/2"):
        stream.receive(b"HTTP/1.1 400 Bad Request" + bytes(5_000_000))


@pytest.mark.parametrize("code", ErrorCodes)
def test_a_call_that_is_reset_is_perhaps_applied_unless_it_was_refused(code: ErrorCodes) -> None:
    stream, node = begun()
    node.http2.reset_stream(1, code)
    stream.receive(node.http2.data_to_send())
    assert from_end(stream.end, "proxy").perhaps_applied == (code != ErrorCodes.REFUSED_STREAM)
