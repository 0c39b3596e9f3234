"""Just enough of each protocol to stop in the middle of a request or a response, which no client library does."""

import gzip
import hashlib
import hmac
import json
import socket
import struct
import time
from base64 import b64decode, b64encode
from contextlib import suppress
from uuid import uuid4

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from h2.connection import H2Connection
from h2.events import ConnectionTerminated, DataReceived, ResponseReceived, StreamEnded, StreamReset, TrailersReceived
from h2.exceptions import ProtocolError

from aws_clients import REGION


def connect(address):
    """With small segments and buffers, what the client does not read stays in the node rather than in the kernel."""
    host, port = address.split(":")
    connection = socket.socket()
    connection.settimeout(30)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32 << 10)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1_400)
    connection.connect((host, int(port)))
    return connection


def kinesis_request(address, key, operation, **fields):
    body = json.dumps(fields).encode()
    headers = {"Content-Type": "application/x-amz-json-1.1", "X-Amz-Target": f"Kinesis_20131202.{operation}"}
    request = AWSRequest("POST", f"http://{address}/", headers, body)
    SigV4Auth(Credentials(*key), "kinesis", REGION).add_auth(request)
    headers = {"Host": address, "Content-Length": len(body), **request.headers}
    lines = ["POST / HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items()), "", ""]
    return "\r\n".join(lines).encode() + body


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def crc32c(data):
    def shifted(crc):
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
        return crc

    table, crc = [shifted(byte) for byte in range(256)], 0xFFFFFFFF
    for byte in data:
        crc = table[(crc ^ byte) & 255] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


def native_batch(count, size):
    """Records of zeros, up to 1 MiB each, as a Zstandard frame of raw and run-length blocks."""
    record_head = struct.pack("<IHB", size, 1, 0) + b"k"
    record = (len(record_head) << 3).to_bytes(3, "little") + record_head
    record += 8 * ((size // 8 << 3 | 2).to_bytes(3, "little") + b"\0")
    frame = b"\x28\xb5\x2f\xfd\0\x38" + count * record + b"\1\0\0"
    hash_key = hashlib.md5(b"k").digest()[::-1]
    checked = struct.pack(
        "<II16s16sI12x", 64 + len(frame), count, hash_key, hash_key, count * (len(record_head) + size)
    )
    return b"TWB2" + crc32c(checked + frame).to_bytes(4, "little") + checked + frame


def kafka_batch(count, value=b"", headers=0):
    """`count` equal records in gzip."""
    rest = b"\1" + varint(2 * len(value)) + value + varint(2 * headers) + b"\0\1" * headers
    records = (b"\0\0" + varint(2 * nth) + rest for nth in range(count))
    data = gzip.compress(b"".join(varint(2 * len(record)) + record for record in records), 1)
    now_ms = int(time.time() * 1_000)
    checked = struct.pack(">hiqqqhii", 1, count - 1, now_ms, now_ms, -1, -1, -1, count) + data
    return struct.pack(">qiibI", 0, 9 + len(checked), -1, 2, crc32c(checked)) + checked


def protobuf(*fields):
    """A message whose fields are numbered from 1. Each is a number or bytes."""
    return b"".join(
        varint(nth << 3) + varint(value)
        if isinstance(value, int)
        else varint(nth << 3 | 2) + varint(len(value)) + value
        for nth, value in enumerate(fields, 1)
    )


class Grpc:
    def __init__(self, address, key):
        self.address, self.key = address, key
        self.socket = connect(address)
        self.http = H2Connection()
        self.http.initiate_connection()

    def receive(self):
        self.socket.sendall(self.http.data_to_send())
        if not (data := self.socket.recv(1 << 16)):
            raise ConnectionResetError
        return self.http.receive_data(data)

    def open(self, method, *more_headers):
        """Sends the headers of a call, and returns its ID."""
        path = f"/thalweg.v1.{method}"
        claim = f"{self.key[0]}:{int(time.time() * 1_000)}:{uuid4().hex}"
        signature = hmac.digest(self.key[1].encode(), f"{claim}:{path}".encode(), "sha256").hex()
        headers = {":method": "POST", ":scheme": "http", ":authority": self.address, ":path": path}
        headers |= {"content-type": "application/grpc", "authorization": f"THALWEG-HMAC-SHA256 {claim}:{signature}"}
        call = self.http.get_next_available_stream_id()
        self.http.send_headers(call, [*headers.items(), *more_headers])
        return call

    def begin(self, method, message, missing=0):
        """Sends a request that declares `missing` more bytes than it has."""
        call = self.open(method)
        rest = memoryview(struct.pack(">BI", 0, len(message) + missing) + message)
        while rest:
            while not (size := min(self.http.local_flow_control_window(call), self.http.max_outbound_frame_size)):
                self.receive()
            self.http.send_data(call, bytes(rest[:size]), end_stream=not missing and len(rest) <= size)
            rest = rest[size:]
        self.socket.sendall(self.http.data_to_send())

    def call(self, method, message):
        """Returns the headers and trailers, and the body."""
        self.begin(method, message)
        headers, body = {}, b""
        while True:
            for event in self.receive():
                if isinstance(event, ResponseReceived | TrailersReceived):
                    headers.update(event.headers)
                elif isinstance(event, DataReceived):
                    body += event.data
                    self.http.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
                elif isinstance(event, StreamEnded):
                    return headers, body

    def stall(self):
        """Answers pings like a paused application, whose library never opens the window again."""
        while True:
            self.receive()


def framed(message, packed=False):
    """A gRPC message with its prefix."""
    message = gzip.compress(message, 1) if packed else message
    return struct.pack(">BI", packed, len(message)) + message


class Call(Grpc):
    """One gRPC call on its own connection. The node may end it at any moment, even before it has read the request."""

    def __init__(self, address, key, method):
        super().__init__(address, key)
        self.headers = {}
        self.body = b""
        self.has_ended = False
        self.id = self.open(method, ("grpc-encoding", "gzip"))

    def advance(self):
        """Waits for the next frames of the node."""
        try:
            events = self.receive()
        # A ProtocolError is a status that is too large for the library.
        except ConnectionError, ProtocolError:
            self.has_ended = True
            return
        for event in events:
            if isinstance(event, ResponseReceived | TrailersReceived):
                self.headers.update(event.headers)
            elif isinstance(event, DataReceived):
                self.body += event.data
                self.http.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            self.has_ended |= isinstance(event, StreamEnded | StreamReset | ConnectionTerminated)

    def write(self, data, is_last=False):
        rest = memoryview(data)
        while rest and not self.has_ended:
            if size := min(self.http.local_flow_control_window(self.id), self.http.max_outbound_frame_size):
                self.http.send_data(self.id, bytes(rest[:size]), end_stream=is_last and len(rest) <= size)
                rest = rest[size:]
            else:
                self.advance()
        with suppress(ConnectionError):
            self.socket.sendall(self.http.data_to_send())

    def messages(self, count):
        """Waits for this number of messages, or for the end of the call. Returns the messages so far."""
        while True:
            found, rest = [], self.body
            while len(rest) >= (end := 5 + int.from_bytes(rest[1:5])):
                found.append(rest[5:end])
                rest = rest[end:]
            if len(found) >= count or self.has_ended:
                return found
            self.advance()


class Kafka:
    FETCH, SASL_HANDSHAKE, SASL_AUTHENTICATE = 1, 17, 36

    def __init__(self, address, key):
        """Logs in with SCRAM-SHA-256."""
        self.socket = connect(address)
        self.answers = self.socket.makefile("rb")
        self.send(self.SASL_HANDSHAKE, 1, b"\0\x0dSCRAM-SHA-256")
        self.answers.read(self.length())
        first = f"n={key[0]},r={uuid4().hex}"
        challenge = self.authenticate(f"n,,{first}")
        given = dict(part.split("=", 1) for part in challenge.split(","))
        salted = hashlib.pbkdf2_hmac("sha256", key[1].encode(), b64decode(given["s"]), int(given["i"]))
        secret = hmac.digest(salted, b"Client Key", "sha256")
        last = f"c=biws,r={given['r']}"
        signature = hmac.digest(hashlib.sha256(secret).digest(), f"{first},{challenge},{last}".encode(), "sha256")
        proof = bytes(left ^ right for left, right in zip(secret, signature, strict=True))
        self.authenticate(f"{last},p={b64encode(proof).decode()}")

    def send(self, api, version, body):
        self.socket.sendall(struct.pack(">ihhih", 10 + len(body), api, version, 1, 0) + body)

    def length(self):
        return int.from_bytes(self.answers.read(4))

    def authenticate(self, text):
        self.send(self.SASL_AUTHENTICATE, 0, len(text).to_bytes(4) + text.encode())
        answer = self.answers.read(self.length())
        _, error, message_bytes = struct.unpack_from(">ihh", answer)
        assert not error, answer
        return answer[12 + max(message_bytes, 0) :].decode()

    def fetch(self, topic, max_bytes):
        """Requests the beginning of partition 0."""
        head = struct.pack(">iiiibih", -1, 500, 1, max_bytes, 0, 1, len(topic))
        self.send(self.FETCH, 4, head + topic.encode() + struct.pack(">iiqi", 1, 0, 0, max_bytes))
