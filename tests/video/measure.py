"""Figures of video streams: tests/video/run BINARY measure.py

cameras: each sends 25 random frames a second, 4 Mbit/s, into a stream of its own. Each way in gets a new cluster.
  PutMedia    a chunk for each frame and a fragment for each second; the cameras are spread over the nodes
  gRPC        `thalweg put`, which sends to the leader: one record of 500 kB each second, the cheapest way in
  PutRecord   the same records with boto3, as base64 in signed JSON; spread over the nodes

seeking: one node has a day of fragments of one second. They arrive much faster than they play, so a minute by server
time is the time in which its 60 fragments arrived. The times for clips and HLS include the start of ffmpeg.
"""

import argparse
import json
import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from pathlib import Path
from random import Random
from statistics import median
from tempfile import TemporaryDirectory
from unittest.mock import patch

from account import START, Account, Stream, between
from cluster import BINARY, PATIENCE_SECONDS
from films import FPS, decoded, film, header
from matroska import block, cluster, coded_frames, open_cluster, split
from ports import free_address
from put_media import errors_in, numbers_in

FRAME_BYTES = 4_000_000 // 8 // FPS
# Nodes move records from the log to the store after they have acknowledged them.
SETTLE_SECONDS = 3
DAY_START = START - 86_400
CONSOLE = Path(__file__).parent / "../clients/console"
# Takes the number of a frame, and the frame.
Send = Callable[[int, bytes], None]
Way = Callable[[Stream], AbstractContextManager[Send]]


@contextmanager
def new_cluster(nodes: int) -> Iterator[Account]:
    with TemporaryDirectory() as folder, closing(Account(Path(folder), nodes)) as account:
        yield account


def cpu_seconds(account: Account) -> float:
    fields = [Path(f"/proc/{node.pid}/stat").read_text().rpartition(")")[2].split() for node in account.nodes]
    return sum(int(one[11]) + int(one[12]) for one in fields) / os.sysconf("SC_CLK_TCK")


@contextmanager
def by_put_media(stream: Stream) -> Iterator[Send]:
    fragments = 0

    def send(nth: int, frame: bytes) -> None:
        nonlocal fragments
        second, within = divmod(nth, FPS)
        fragments = second + 1
        upload.send((b"" if within else open_cluster(second * 1_000)) + block(frame, within * 1_000 // FPS))

    with stream.upload() as upload:
        upload.send(header())
        yield send
        acks = upload.finish()
    assert len(numbers_in(acks)) == fragments, errors_in(acks)


def each_second(write: Callable[[bytes], object]) -> Send:
    frames = []

    def send(_: int, frame: bytes) -> None:
        frames.append(frame)
        if len(frames) == FPS:
            write(b"".join(frames))
            frames.clear()

    return send


@contextmanager
def by_grpc(stream: Stream) -> Iterator[Send]:
    command = stream.cluster.piped("put", stream.name, "--key", "video", "--encoding", "bytes")

    def write(record: bytes) -> None:
        assert command.stdin
        command.stdin.write(record + b"\n")
        command.stdin.flush()

    yield each_second(write)
    _, complaint = command.communicate(timeout=PATIENCE_SECONDS)
    assert command.returncode == 0, complaint


@contextmanager
def by_put_record(stream: Stream) -> Iterator[Send]:
    kinesis = stream.kinesis
    yield each_second(lambda record: kinesis.put_record(StreamName=stream.name, PartitionKey="video", Data=record))


WAYS: dict[str, Way] = {"gRPC": by_grpc, "PutRecord": by_put_record, "PutMedia": by_put_media}


def record(account: Account, way: Way, count: int, seconds: int) -> tuple[float, float]:
    """The seconds until all is acknowledged, and the CPU seconds of all nodes."""
    streams = [Stream(account, node=nth % len(account.nodes)) for nth in range(count)]
    definitions = {stream.name: {"video": way is by_put_media} for stream in streams}
    account.output("apply", "-", given=json.dumps({"streams": definitions}).encode())
    account.await_all_replicas()
    # Without line breaks, because `thalweg put` reads lines.
    frames = [Random(nth).randbytes(FRAME_BYTES).replace(b"\n", b" ") for nth in range(seconds * FPS)]

    def film_with(camera: int, send: Send) -> None:
        for nth in range(len(frames)):
            time.sleep(max(0, began + camera / count + nth / FPS - time.monotonic()))
            send(nth, frames[(nth + camera * FPS) % len(frames)])

    with ExitStack() as stack, ThreadPoolExecutor(count) as pool:
        senders = [stack.enter_context(way(stream)) for stream in streams]
        cpu_before = cpu_seconds(account)
        began = time.monotonic()
        list(pool.map(film_with, range(count), senders))
    took = time.monotonic() - began
    time.sleep(SETTLE_SECONDS)
    return took, cpu_seconds(account) - cpu_before


def cameras(options: argparse.Namespace) -> None:
    print(f"{options.nodes} nodes, {options.seconds} s of video; the cameras begin within one more second")
    print("cameras  way in     took s  cores of all nodes  to gRPC  peak MiB of a node  to gRPC")
    for count in options.cameras:
        costs = {}
        for name, way in WAYS.items():
            with new_cluster(options.nodes) as account:
                took, cpu = record(account, way, count, options.seconds)
                peak_mib = account.peak_mib()
            costs[name] = cpu, peak_mib
            plain_cpu, plain_mib = costs["gRPC"]
            line = f"{count:7}  {name:9}  {took:6.1f}  {cpu / options.seconds:18.3f}  {cpu / plain_cpu:7.2f}"
            print(f"{line}  {peak_mib:18}  {peak_mib / plain_mib:7.2f}", flush=True)


def report(what: str, times_ms: list[float]) -> None:
    print(f"first picture, {what}: median {median(times_ms):.0f} ms, slowest {max(times_ms):.0f} ms", flush=True)


def address_for_the_browser() -> str:
    """The browser of the console's tests reaches only this host."""
    return free_address("127.0.0.1")


def in_the_console(stream: Stream, times: list[float]) -> list[float]:
    folder = shutil.copytree(CONSOLE, stream.cluster.folder / "console")
    subprocess.run(["npm", "ci", "--silent", "--prefer-offline", "--no-audit"], cwd=folder, check=True)
    command = ["node", "first-picture.mjs", f"http://{stream.address}/console/", stream.name]
    command += [str(round(at * 1_000)) for at in times]
    printed = subprocess.check_output(command, cwd=folder, env=stream.cluster.environment | {"THALWEG_BIN": BINARY})
    return [json.loads(line)["first_picture_ms"] for line in printed.splitlines()]


def fill(stream: Stream, fragments: int) -> None:
    """With one upload, so that the log is that of a camera. It does not wait for the disk."""
    stream.cluster.run("stream", "create", stream.name, "--video", "--durability", "os")
    frame = block(coded_frames(film("tiny"))[1])
    began = time.monotonic()
    with stream.upload({"x-amzn-producer-start-timestamp": str(DAY_START)}) as upload:
        upload.send(split(film("tiny"))[0])
        for second in range(fragments):
            upload.send(cluster(second * 1_000, frame))
        acks = upload.finish()
    assert len(numbers_in(acks)) == fragments, errors_in(acks)
    print(f"{fragments:,} fragments written in {time.monotonic() - began:.1f} s", flush=True)


def seeking(options: argparse.Namespace) -> None:
    with patch("cluster.free_address", address_for_the_browser), new_cluster(1) as account:
        stream = Stream(account)
        fill(stream, options.fragments)
        # The restart empties the caches of the node, but not that of the kernel.
        account.restart(0)
        account.await_all_replicas()
        random = Random(0)

        def any_minute(clock: str) -> tuple[float, float]:
            start = DAY_START + random.randrange(options.fragments - 59)
            if clock == "PRODUCER":
                return start, start + 59
            first, *_, last = stream.listed(between(start, start + 59))
            return first["ServerTimestamp"].timestamp(), last["ServerTimestamp"].timestamp()

        for clock in ("PRODUCER", "SERVER"):
            for way in ("clip", "HLS"):
                times_ms = []
                for selector in [between(*any_minute(clock), clock) for _ in range(options.probes)]:
                    began = time.monotonic()
                    decoded(
                        stream.clip(selector) if way == "clip" else stream.hls(selector=selector), "", "-frames:v 1"
                    )
                    times_ms.append((time.monotonic() - began) * 1_000)
                report(f"{way} by {clock.lower()} time", times_ms)
        report("console", in_the_console(stream, [any_minute("SERVER")[0] for _ in range(options.probes)]))


def main() -> None:
    parts = {part.__name__: part for part in (cameras, seeking)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", choices=parts, nargs="+", default=list(parts))
    parser.add_argument("--cameras", type=int, nargs="+", default=[10, 100], help="default: 10 100")
    for name, default in {"nodes": 3, "seconds": 10, "fragments": 86_400, "probes": 10}.items():
        parser.add_argument(f"--{name}", type=int, default=default, help=f"default: {default}")
    options = parser.parse_args()
    for name in options.only:
        parts[name](options)


if __name__ == "__main__":
    main()
