"""Requests that no well-behaved client sends, or none at a chosen moment."""

import socket
import struct

from cluster import PATIENCE_SECONDS

PRODUCE, FETCH, METADATA, OFFSET_COMMIT, OFFSET_FETCH, FIND_COORDINATOR = 0, 1, 3, 8, 9, 10
JOIN_GROUP, HEARTBEAT, LEAVE_GROUP, SYNC_GROUP, DESCRIBE_GROUPS, LIST_GROUPS = 11, 12, 13, 14, 15, 16
SASL_HANDSHAKE, API_VERSIONS, SASL_AUTHENTICATE, DELETE_GROUPS, OFFSET_DELETE = 17, 18, 36, 42, 47


def text(value):
    return struct.pack(">h", len(value.encode())) + value.encode()


def blob(value):
    return struct.pack(">i", len(value)) + value


def array(*entries):
    return struct.pack(">i", len(entries)) + b"".join(entries)


def code(answer):
    return int.from_bytes(answer[:2])


class Link(socket.socket):
    """A connection to a node, which logs in if it is given an access key."""

    def __init__(self, address, key=None, window=None):
        super().__init__()
        if window:
            self.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, window)
        self.settimeout(PATIENCE_SECONDS)
        host, port = address.split(":")
        self.connect((host, int(port)))
        if key:
            assert code(self.log_in("PLAIN", f"\0{key[0]}\0{key[1]}")) == 0

    def request(self, kind, version, *fields):
        self.sendall(blob(struct.pack(">hhi", kind, version, 1) + text("test") + b"".join(fields)))

    def take(self, count):
        taken = bytearray()
        while len(taken) < count:
            if not (more := self.recv(count - len(taken))):
                raise ConnectionError("the node has closed the connection")
            taken += more
        return bytes(taken)

    def answer(self):
        return self.take(int.from_bytes(self.take(4)))[4:]

    def ask(self, kind, version, *fields):
        self.request(kind, version, *fields)
        return self.answer()

    def log_in(self, mechanism, message):
        assert code(self.ask(SASL_HANDSHAKE, 1, text(mechanism))) == 0
        return self.ask(SASL_AUTHENTICATE, 1, blob(message.encode()))

    def request_join(self, group, topics):
        """With the longest session."""
        protocols = array(text("range") + blob(bytes(2) + array(*map(text, topics)) + blob(b"")))
        self.request(JOIN_GROUP, 0, text(group), struct.pack(">i", 1_800_000), text(""), text("consumer"), protocols)

    def join(self, group, topics):
        self.request_join(group, topics)
        return code(self.answer())

    def request_fetch(self, topic, limit):
        """Asks for the oldest records of partition 0."""
        topics = array(text(topic.name) + array(struct.pack(">iqi", 0, 0, limit)))
        self.request(FETCH, 4, struct.pack(">iiiib", -1, 2_000, 1, limit, 0), topics)

    def produce(self, topic, batches):
        """Writes a batch to each of the first partitions. Returns their error codes."""
        partitions = array(*(struct.pack(">i", nth) + blob(batch) for nth, batch in enumerate(batches)))
        answer = self.ask(PRODUCE, 3, struct.pack(">hhi", -1, -1, 20_000), array(text(topic.name) + partitions))
        return [error for _, error, _, _ in struct.iter_unpack(">ihqq", answer[8 + len(text(topic.name)) : -4])]
