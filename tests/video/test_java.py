"""AWS's producer library, SDK and parser library for Java, as Maven Central has them."""

import platform
import subprocess
import time
from base64 import b64decode, b64encode
from pathlib import Path

import pytest

from account import START, Stream
from cluster import PATIENCE_SECONDS
from films import FPS, SECONDS, assert_plays_as, film, header, seconds
from matroska import CODEC_PRIVATE, coded_frames, contents, split

# The producer library's numbers for the kinds of acknowledgement.
PERSISTED = "3"
ERROR = "4"


@pytest.fixture(scope="module")
def java(tmp_path_factory):
    """Runs a program, and returns the words of its lines about acknowledgements and frames."""
    folder = tmp_path_factory.mktemp("java")
    classes = subprocess.check_output([Path(__file__).parent / "java/build", folder], text=True).strip()

    def run(program, stream, *arguments, given=b""):
        login = {"AWS_ACCESS_KEY_ID": stream.key[0], "AWS_SECRET_ACCESS_KEY": stream.key[1]}
        environment = stream.cluster.environment | login | {"AWS_EC2_METADATA_DISABLED": "true"}
        command = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", f"-Djava.library.path={folder}/lib/ubuntu"]
        command += ["-cp", classes, program, f"http://{stream.address}", stream.name, *map(str, arguments)]
        printed = subprocess.check_output(command, cwd=folder, env=environment, input=given, timeout=PATIENCE_SECONDS)
        return [line.split()[1:] for line in printed.decode().splitlines() if line.startswith(("ack ", "frame "))]

    return run


@pytest.mark.skipif(platform.machine() != "x86_64", reason="the jar has its native library for x86-64")
def test_the_producer_creates_its_stream_and_writes_every_frame(node, java):
    stream = Stream(node)
    written = header() + seconds(0, 4)
    lines = [b64encode(*contents(written, CODEC_PRIVATE))]
    lines += [b"%d %b" % (nth % FPS == 0, b64encode(frame)) for nth, frame in enumerate(coded_frames(written))]
    began = time.time()
    acks = java("Producer", stream, given=b"\n".join(lines))

    assert acks
    assert ERROR not in [ack[0] for ack in acks]
    assert [ack[1] for ack in acks if ack[0] == PERSISTED] == stream.numbers()
    assert_plays_as(stream.clip(), written)
    assert all(began <= fragment["ProducerTimestamp"].timestamp() <= time.time() for fragment in stream.listed())
    assert next(stream.follow()).tags["ROOM"] == "hall"
    assert stream.describe()["DataRetentionInHours"] == 1
    assert stream.tags() == {"device": "Test Device", "stream": "Test Stream"}


def test_the_sdk_writes_large_fragments_and_reads_each_acknowledgement(stream, java):
    acks = [ack for ack in java("PutMedia", stream, START * 1_000 + 250, given=film("large")) if ack[0] != "IDLE"]
    assert [kind for kind, _ in acks] == ["BUFFERING", "RECEIVED", "PERSISTED"] * len(split(film("large"))[1])
    assert [number for _, number in acks[2::3]] == stream.numbers()
    assert stream.listed()[0]["ProducerTimestamp"].timestamp() == START + 0.25
    assert_plays_as(stream.clip(), film("large"))


def test_the_parser_library_reads_frames_with_the_numbers_and_times_of_their_fragments(stream, java):
    stream.put_media(film("plain"))
    frames = java("Parser", stream, SECONDS * FPS)
    assert [b64decode(data) for *_, data in frames] == coded_frames(film("plain"))
    for (number, producer_ms, server_ms, _), listed in zip(frames[::FPS], stream.listed(), strict=True):
        assert number == listed["FragmentNumber"]
        assert int(producer_ms) == round(listed["ProducerTimestamp"].timestamp() * 1_000)
        assert int(server_ms) == round(listed["ServerTimestamp"].timestamp() * 1_000)
