"""Stands between the nodes and PostgreSQL, without TLS, and lets a test act at a chosen message."""

import select
import socket
import threading
from contextlib import suppress

from ports import free_port

COMMIT = b"Q\0\0\0\x0bCOMMIT\0"


class Proxy:
    def __init__(self, server):
        self.target = ("127.0.0.1", server.port)
        self.listener = socket.create_server(("127.0.0.1", free_port()))
        self.port = self.listener.getsockname()[1]
        self.sent = bytearray()
        self.traps = {}
        self.closed = threading.Event()
        threading.Thread(target=self.accept, daemon=True).start()

    def at(self, pattern, action, only_to=None, reached=None):
        """Calls `action(data, to_server)` in place of passing on the next bytes with `pattern`. Returns that event."""
        reached = reached or threading.Event()
        self.traps[pattern, only_to] = (reached, action)
        return reached

    def accept(self):
        with suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=self.listener.accept()[:1], daemon=True).start()

    def serve(self, node):
        with suppress(OSError), node, socket.create_connection(self.target) as server:
            for end in (node, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := (source := select.select([node, server], [], [])[0][0]).recv(1 << 20):
                if source is server:
                    node.sendall(data)
                else:
                    self.pass_on(data, server)

    def pass_on(self, data, server):
        self.sent += data
        for pattern, only_to in list(self.traps):
            if pattern in data and only_to in (None, server) and (trap := self.traps.pop((pattern, only_to), None)):
                reached, action = trap
                reached.set()
                return action(data, server)
        return server.sendall(data)

    def close(self):
        self.closed.set()
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


def lose_request(_data, _server):
    raise ConnectionResetError


def lose_answer(data, server):
    server.sendall(data)
    server.recv(1_024)
    raise ConnectionResetError
