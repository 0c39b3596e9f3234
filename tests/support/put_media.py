"""PutMedia, which boto3 lacks: one request whose body and answer flow at the same time."""

import json
import socket
from collections.abc import Iterator
from contextlib import suppress
from http.client import parse_headers
from queue import SimpleQueue
from threading import Thread
from typing import Any, Self

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from aws_clients import REGION
from cluster import PATIENCE_SECONDS

Key = tuple[str, str]
Ack = dict[str, Any]


def signed(url: str, headers: dict[str, str], key: Key, service: str = "kinesisvideo") -> dict[str, str]:
    """The signature covers the text of `x-amz-content-sha256`, or else an empty body, as in the C producer."""
    request = AWSRequest("POST", url, headers)
    SigV4Auth(Credentials(*key), service, REGION).add_auth(request)
    return dict(request.headers)


def numbers_in(acks: list[Ack]) -> list[str]:
    return [ack["FragmentNumber"] for ack in acks if ack["EventType"] == "PERSISTED"]


def errors_in(acks: list[Ack]) -> list[tuple[int, str]]:
    return [(ack["ErrorId"], ack["ErrorCode"]) for ack in acks if ack["EventType"] == "ERROR"]


class RefusedError(Exception):
    """The answer's status is not 200."""


class Upload:
    """It has the head of the answer before it sends a byte of the body. Leaving it breaks the connection."""

    def __init__(self, address: str, headers: dict[str, str], key: Key | None) -> None:
        headers = signed(f"http://{address}/putMedia", headers, key) if key else headers
        headers |= {"Host": address, "Transfer-Encoding": "chunked"}
        host, port = address.split(":")
        self.socket = socket.create_connection((host, int(port)), PATIENCE_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        lines = ["POST /putMedia HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items()), "", ""]
        self.socket.sendall("\r\n".join(lines).encode())
        self.answer = self.socket.makefile("rb")
        for expected in [100, 200] if "Expect" in headers else [200]:
            status = int(self.answer.readline().split()[1])
            answered = parse_headers(self.answer)
            if status != expected:
                with self:
                    body = self.answer.read(int(answered["content-length"])).decode()
                raise RefusedError(f"{status} {answered['x-amzn-errortype']} {body}")
        self.chunks: SimpleQueue[bytes] = SimpleQueue()
        self.seen: list[Ack] = []
        self.acks = self._parse()
        Thread(target=self._receive, daemon=True).start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)
        self.socket.close()

    def _receive(self) -> None:
        with suppress(OSError), self.answer:
            while size := int(self.answer.readline() or b"0", 16):
                self.chunks.put(self.answer.read(size + 2))
        self.chunks.put(b"")

    def _parse(self) -> Iterator[Ack]:
        for chunk in iter(self.chunks.get, b""):
            assert len(chunk) <= 1_024, "the C producer discards a longer chunk"
            self.seen.append(json.loads(chunk))
            yield self.seen[-1]

    def send(self, data: bytes) -> None:
        """If the node has ended the request, the acknowledgements say why."""
        with suppress(ConnectionError):
            self.socket.sendall(b"%x\r\n%b\r\n" % (len(data), data))

    def until(self, event: str) -> Ack:
        ack = next((ack for ack in self.acks if ack["EventType"] == event), None)
        assert ack, f"no {event} after {self.seen[-3:]}"
        return ack

    def persist(self, data: bytes) -> str:
        """Returns the number of the next fragment."""
        self.send(data)
        return str(self.until("PERSISTED")["FragmentNumber"])

    def all_acks(self) -> list[Ack]:
        """Waits until the node ends its answer."""
        list(self.acks)
        return self.seen

    def finish(self) -> list[Ack]:
        self.send(b"")
        return self.all_acks()
