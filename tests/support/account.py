"""A cluster with access keys and its video streams, as boto3 and the commands see them."""

import re
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, field
from functools import cache
from itertools import count, islice
from pathlib import Path
from typing import Any, Self
from unittest.mock import patch
from urllib.error import HTTPError
from urllib.parse import urljoin
from urllib.request import Request, urlopen

import pytest
from botocore.exceptions import ClientError

from aws_clients import aws_client
from cluster import BINARY, KEY, PATIENCE_SECONDS, Cluster, eventually
from matroska import Fragment, fragments
from put_media import Ack, Key, Upload, errors_in, numbers_in

# The producer time of the timecode 0.
START = int(time.time()) - 600
NAMES = (f"camera-{nth}" for nth in count())


def refusal(error: str, text: str = "") -> Any:
    return pytest.raises(ClientError, match=rf"\({error}Exception\).*{text}")


def between(start: float, end: float | None, clock: str = "PRODUCER") -> dict[str, Any]:
    times = {"StartTimestamp": start} | ({} if end is None else {"EndTimestamp": end})
    return {"FragmentSelectorType": f"{clock}_TIMESTAMP", "TimestampRange": times}


EVERYTHING = between(START, START + 7_200, "SERVER")


@cache
def client(service: str, address: str, key: Key) -> Any:
    return aws_client(service, f"http://{address}", key, parameter_validation=False)


def fetch(request: str | Request) -> bytes:
    with urlopen(request, timeout=PATIENCE_SECONDS) as answer:
        return bytes(answer.read())


def status_of(request: str | Request) -> int:
    try:
        fetch(request)
    except HTTPError as error:
        return error.code
    return 200


def links(playlist: str) -> list[str]:
    """The URLs in the playlist at a URL."""
    found = re.findall(r'^(?:#EXT-X-MAP:URI=")?([^#"\n]+)', fetch(playlist).decode(), re.MULTILINE)
    return [urljoin(playlist, link) for link in found]


class Account(Cluster):
    def __init__(self, folder: Path, size: int, **settings: str) -> None:
        self.settings = {f"THALWEG_{name.upper()}": value for name, value in settings.items()}
        super().__init__(folder, size, KEY)
        self.addresses = self.environment["THALWEG_ENDPOINT"].split(",")

    def start(self, *arguments: str) -> subprocess.Popen[bytes]:
        with patch.dict(self.environment, self.settings):
            return super().start(*arguments)

    def piped(self, *arguments: str) -> subprocess.Popen[bytes]:
        pipe = subprocess.PIPE
        command = [BINARY, *arguments, "--timeout", "60s"]
        self.processes.append(subprocess.Popen(command, env=self.environment, stdin=pipe, stdout=pipe, stderr=pipe))
        return self.processes[-1]

    def output(self, *arguments: str, given: bytes = b"") -> bytes:
        process = self.piped(*arguments)
        printed, complaint = process.communicate(given, PATIENCE_SECONDS)
        assert process.returncode == 0, complaint.decode()
        return printed

    def new_key(self, streams: str, allowed: str) -> Key:
        [key] = self.run("admin", "access-key", "create", "--streams", streams, "--allow", allowed)
        return key["id"], key["secret"]

    def metric(self, name: str, label: str = "") -> float:
        """The sum of the series with this text in their labels, on all nodes."""
        text = "".join(fetch(f"http://{admin}/metrics").decode() for admin in self.admins)
        series = re.findall(rf"^{name}(\{{.*\}})? (\S+)$", text, re.MULTILINE)
        return sum(float(value) for labels, value in series if label in labels)

    def peak_mib(self) -> int:
        """The most resident memory that one node has had."""
        status = "".join(Path(f"/proc/{node.pid}/status").read_text() for node in self.nodes)
        return max(map(int, re.findall(r"VmHWM:\s*(\d+)", status))) // 1_024

    def close(self) -> None:
        super().close()
        assert not re.findall(r".*panicked.*\n.*", (self.folder / "log").read_text())


@dataclass(frozen=True)
class Stream:
    """A video stream, reached through one node with one key."""

    cluster: Account
    name: str = field(default_factory=lambda: next(NAMES))
    node: int = 0
    key: Key = KEY

    @property
    def address(self) -> str:
        return self.cluster.addresses[self.node]

    @property
    def control(self) -> Any:
        return client("kinesisvideo", self.address, self.key)

    @property
    def archive(self) -> Any:
        return client("kinesis-video-archived-media", self.address, self.key)

    @property
    def kinesis(self) -> Any:
        return client("kinesis", self.address, self.key)

    def create(self, **settings: Any) -> Self:
        self.control.create_stream(StreamName=self.name, **{"DataRetentionInHours": 24} | settings)
        eventually(lambda: self.describe()["Status"] == "ACTIVE")
        return self

    def describe(self) -> Any:
        return self.control.describe_stream(StreamName=self.name)["StreamInfo"]

    def tags(self) -> Any:
        return self.control.list_tags_for_stream(StreamName=self.name)["Tags"]

    def upload(self, headers: dict[str, str] | None = None) -> Upload:
        usual = {
            "x-amzn-stream-name": self.name,
            "x-amzn-fragment-timecode-type": "RELATIVE",
            "x-amzn-producer-start-timestamp": f"{START}.000",
        }
        return Upload(self.address, usual | (headers or {}), self.key)

    def attempt(self, data: bytes, headers: dict[str, str] | None = None) -> list[Ack]:
        with self.upload(headers) as upload:
            upload.send(data)
            return upload.finish()

    def put_media(self, data: bytes, headers: dict[str, str] | None = None) -> list[str]:
        """Returns the numbers of the fragments."""
        acks = self.attempt(data, headers)
        assert not errors_in(acks)
        return numbers_in(acks)

    def listed(self, selector: dict[str, Any] = EVERYTHING, page: int = 1_000) -> list[Any]:
        request = {"StreamName": self.name, "FragmentSelector": selector, "MaxResults": page}
        pages = [one["Fragments"] for one in self.archive.get_paginator("list_fragments").paginate(**request)]
        assert max(map(len, pages)) <= page
        return [fragment for one in pages for fragment in one]

    def numbers(self, selector: dict[str, Any] = EVERYTHING, page: int = 1_000) -> list[str]:
        return [fragment["FragmentNumber"] for fragment in self.listed(selector, page)]

    def follow(self, start: str = "EARLIEST", **selector: Any) -> Iterator[Fragment]:
        """GetMedia. The request is made at the first `next`."""
        media = client("kinesis-video-media", self.address, self.key)
        answer = media.get_media(StreamName=self.name, StartSelector={"StartSelectorType": start, **selector})
        assert answer["ContentType"] == "video/webm"
        with closing(answer["Payload"]) as payload:
            yield from fragments(payload.read)

    def followed(self, count: int, start: str = "EARLIEST", **selector: Any) -> list[str]:
        return [fragment.number for fragment in islice(self.follow(start, **selector), count)]

    def media(self, numbers: list[str]) -> bytes:
        answer = self.archive.get_media_for_fragment_list(StreamName=self.name, Fragments=numbers)
        return bytes(answer["Payload"].read())

    def clip(self, selector: dict[str, Any] = EVERYTHING) -> bytes:
        answer = self.archive.get_clip(StreamName=self.name, ClipFragmentSelector=selector)
        assert answer["ContentType"] == "video/mp4"
        return bytes(answer["Payload"].read())

    def clip_by_command(self) -> bytes:
        start = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(START))
        return self.cluster.output("video", "clip", self.name, "--from", start, "--for", "2h")

    def clip_file(self, *options: str) -> bytes:
        path = self.cluster.folder / f"{self.name}.mp4"
        self.cluster.output("video", "clip", self.name, "--from", "oldest", "-o", str(path), *options)
        return path.read_bytes()

    def hls(self, mode: str = "ON_DEMAND", selector: dict[str, Any] = EVERYTHING, **options: Any) -> str:
        options |= {} if mode == "LIVE" else {"HLSFragmentSelector": selector}
        answer = self.archive.get_hls_streaming_session_url(StreamName=self.name, PlaybackMode=mode, **options)
        return str(answer["HLSStreamingSessionURL"])
