"""Broken, cut and oversized input, on a node with the least memory that a node accepts."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from random import Random

import pytest
from botocore.exceptions import ClientError, ResponseStreamingError

from account import EVERYTHING, START, Account, Stream, between, refusal
from cluster import PATIENCE_SECONDS, eventually
from films import FPS, assert_plays_as, decoded, film, header, original, seconds
from matroska import (
    CLUSTER,
    SIMPLE_BLOCK,
    TAGS,
    TRACKS,
    VOID,
    block,
    cluster,
    coded_frames,
    element,
    head,
    open_cluster,
)
from put_media import RefusedError, errors_in, numbers_in

MEMORY_MIB = 256
TOO_LARGE = (4001, "MAX_FRAGMENT_SIZE_REACHED")
INVALID = (4006, "INVALID_MKV_DATA")
TIMESTAMP = (4007, "INVALID_PRODUCER_TIMESTAMP")
TRACK = (4010, "TRACK_NUMBER_MISMATCH")
SEND_AGAIN = (5001, "ARCHIVAL_ERROR")
MEGABYTE = block(Random(0).randbytes(1_000_000))
BROKEN = {
    "zeros": (bytes(100), INVALID),
    "no timestamp": (element(CLUSTER, block(b"frame")), INVALID),
    "short block": (cluster(1_000, element(SIMPLE_BLOCK, b"\x81")), INVALID),
    "block beyond its cluster": (cluster(1_000, head(SIMPLE_BLOCK, 500)), INVALID),
    "no tracks": (element(TRACKS) + cluster(1_000, block(b"frame")), INVALID),
    "unknown track": (cluster(1_000, block(b"frame", track=9)), TRACK),
    "far future": (cluster(2**62, block(b"frame")), TIMESTAMP),
    "huge tracks": (head(TRACKS, 2**40), INVALID),
    "huge tags": (head(TAGS, 2**40), INVALID),
    "huge cluster": (head(CLUSTER, 50_000_001), TOO_LARGE),
    "huge block": (open_cluster(1_000) + head(SIMPLE_BLOCK, 2**50), TOO_LARGE),
    "endless frames": (open_cluster(1_000) + block(b"") * 100_001, TOO_LARGE),
}


@pytest.fixture(scope="module")
def small_node(tmp_path_factory):
    with closing(Account(tmp_path_factory.mktemp("small"), 1, memory_bytes=f"{MEMORY_MIB}MiB")) as started:
        yield started


@pytest.fixture
def stream(small_node):
    yield Stream(small_node).create()
    assert small_node.peak_mib() < MEMORY_MIB


@pytest.mark.parametrize("case", BROKEN)
def test_broken_input_is_refused_before_the_body_ends_and_earlier_fragments_stay(stream, case):
    data, error = BROKEN[case]
    with stream.upload() as upload:
        upload.send(header() + seconds(0, 1) + data)
        acks = upload.all_acks()
    assert errors_in(acks) == errors_in(acks[-1:]) == [error]
    assert sum(ack["EventType"] == "IDLE" for ack in acks) <= 1
    assert stream.numbers() == numbers_in(acks)
    assert coded_frames(stream.media(stream.numbers())) == coded_frames(seconds(0, 1))


FRAMELESS = {
    "empty clusters": cluster(0) * 50,
    "bare clusters": element(CLUSTER) * 50,
    "empty frames": cluster(0, block(b"")) * 50,
    "tags": element(TAGS) * 2_000,
    "padding": element(VOID) * 2_000,
    "padding in a cluster": open_cluster(0) + element(VOID) * 2_000,
    "huge padding": head(VOID, 2**40),
}


@pytest.mark.parametrize("case", FRAMELESS)
def test_a_run_of_elements_without_frames_is_refused_before_the_body_ends(stream, case):
    with stream.upload() as upload:
        upload.send(header() + seconds(0, 1) + FRAMELESS[case])
        assert errors_in([upload.until("ERROR")]) == [INVALID]
    assert len(stream.numbers()) < 20


def test_another_format_is_refused_and_the_command_names_the_remedy(stream):
    mp4 = "\0\0\0\x18ftypisom"
    assert errors_in(stream.attempt(mp4.encode())) == [INVALID]
    ended = stream.cluster.attempt("video", "put", stream.name, given=mp4)
    assert ended.returncode != 0
    assert "-f matroska" in ended.stderr


def test_a_body_that_ends_at_any_byte_of_a_cluster_leaves_nothing_of_it(stream):
    whole = cluster(0, block(b"one"), block(b"two", 40))
    for length in range(1, len(whole)):
        assert errors_in(stream.attempt(header() + whole[:length])) == [INVALID], length
    assert stream.numbers() == []


def test_a_broken_connection_leaves_nothing_of_its_open_cluster(stream):
    with stream.upload() as upload:
        number = upload.persist(header() + seconds(0, 1) + open_cluster(1_000) + block(b"frame"))
        upload.until("BUFFERING")
        assert stream.cluster.metric("thalweg_video_uploads") >= 1
    eventually(lambda: stream.cluster.metric("thalweg_video_uploads") == 0)
    assert stream.numbers() == [number]


def test_the_command_keeps_the_whole_frames_of_cut_input_and_fails(stream):
    command = stream.cluster.piped("video", "put", stream.name)
    _, complaint = command.communicate(header() + seconds(0, 2)[:-1], PATIENCE_SECONDS)
    assert command.returncode != 0
    assert b"ends in the middle" in complaint
    assert decoded(stream.clip()).pictures == original(film("plain")).pictures[: 2 * FPS - 1]


def test_damaged_films_are_stored_or_refused_and_never_fail_the_node(stream):
    random = Random(1)
    outcomes = set()
    for nth in range(100):
        damaged = bytearray(film("tiny"))
        for _ in range(4):
            damaged[random.randrange(len(damaged))] = random.choice([0, 0xFF, random.randrange(256)])
        start = START + nth * 10
        acks = stream.attempt(damaged, {"x-amzn-producer-start-timestamp": str(start)})
        outcomes.update(errors_in(acks) or ["stored"])
        try:
            # A clip breaks off at a later fragment that cannot be played.
            with suppress(ResponseStreamingError):
                stream.clip(between(start, start + 9))
        except ClientError as error:
            assert error.response["ResponseMetadata"]["HTTPStatusCode"] in (400, 404)
    assert {"stored", INVALID} <= outcomes <= {"stored", INVALID, TOO_LARGE, TIMESTAMP, TRACK}


def test_a_node_with_enough_memory_refuses_an_endless_cluster_as_too_large(node):
    acks = Stream(node).create().attempt(header() + open_cluster(0) + MEGABYTE * 51)
    assert errors_in(acks) == [TOO_LARGE]


def test_announced_sizes_take_no_memory(stream):
    with ExitStack() as stack:
        for _ in range(10):
            upload = stack.enter_context(stream.upload())
            upload.send(header() + open_cluster(0) + head(SIMPLE_BLOCK, 49_000_000))
            upload.until("BUFFERING")
        assert len(stream.put_media(film("large"))) == 3


def test_uploads_beyond_the_memory_are_told_to_send_again_and_free_what_they_held(stream):
    data = header() + open_cluster(0) + MEGABYTE * 40
    with ExitStack() as stack, ThreadPoolExecutor(10) as pool:
        uploads = [stack.enter_context(stream.upload()) for _ in range(10)]
        list(pool.map(lambda upload: upload.send(data), uploads))
        assert [errors_in(upload.finish()) for upload in uploads] == [[SEND_AGAIN]] * 10
    stream.put_media(film("large"))
    assert_plays_as(stream.clip(), film("large"))


def test_the_number_of_uploads_is_bounded(stream):
    with ExitStack() as stack, pytest.raises(RefusedError, match="400 ConnectionLimitExceededException"):
        for _ in range(500):
            stack.enter_context(stream.upload())
    eventually(lambda: stream.cluster.metric("thalweg_video_uploads") == 0)
    assert stream.put_media(film("plain"))


def test_idle_uploads_of_one_team_do_not_stop_another(stream):
    greedy, modest = (replace(stream, key=stream.cluster.new_key(stream.name, "*")) for _ in range(2))
    with ExitStack() as stack:
        for _ in range(130):
            with suppress(RefusedError):
                stack.enter_context(greedy.upload()).send(header() + open_cluster(0) + block(b"frame"))
        assert len(modest.put_media(film("large"))) == 3


def test_idle_readers_of_one_team_do_not_stop_another(stream):
    greedy, modest = (replace(stream, key=stream.cluster.new_key(stream.name, "*")) for _ in range(2))
    stream.put_media(film("tiny"))
    with ExitStack() as stack:
        with refusal("ConnectionLimitExceeded"):
            for _ in range(130):
                next(stack.enter_context(closing(greedy.follow())))
        assert_plays_as(modest.clip(), film("tiny"))
        assert_plays_as(modest.hls(), film("tiny"))
    eventually(lambda: stream.cluster.metric("thalweg_video_readers") == 0)


def test_clips_that_together_exceed_the_memory_are_all_served(stream):
    stream.put_media(header() + b"".join(cluster(nth * 1_000, MEGABYTE * 2) for nth in range(15)))

    def size_of_clip(_):
        payload = stream.archive.get_clip(StreamName=stream.name, ClipFragmentSelector=EVERYTHING)["Payload"]
        return sum(map(len, payload.iter_chunks(2**20)))

    with ThreadPoolExecutor(10) as pool:
        assert [size // 1_000_000 for size in pool.map(size_of_clip, range(10))] == [30] * 10
