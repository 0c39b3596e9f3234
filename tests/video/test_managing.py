"""What every stream has: backups, definitions, a limit in bytes, deletion and metrics."""

from contextlib import closing
from dataclasses import replace
from itertools import count
from random import Random

import pytest

from account import START, Account, Stream, between, links, refusal, status_of
from cluster import eventually
from films import SECONDS, assert_plays_as, film, header, seconds
from matroska import block, cluster, coded_frames, split
from put_media import errors_in, numbers_in

SETTINGS = {"DeviceName": "door", "MediaType": "video/h264", "DataRetentionInHours": 2}
FRAME = Random(0).randbytes(2_500_000)


@pytest.fixture
def empty(tmp_path_factory):
    with closing(Account(tmp_path_factory.mktemp("empty"), 1)) as started:
        yield started


def test_a_restored_stream_has_its_frames_and_numbers_and_goes_on(node, empty, tmp_path):
    stream = Stream(node).create(**SETTINGS)
    heading, clusters = split(film("large"))
    saved = stream.put_media(heading + clusters[0] + clusters[1])
    node.output("backup", "create", str(tmp_path), stream.name)
    [lost] = stream.put_media(heading + clusters[2])

    empty.output("backup", "restore", str(tmp_path), "--stream", stream.name)
    restored = replace(stream, cluster=empty)
    assert restored.describe().items() >= SETTINGS.items()
    assert restored.listed() == stream.listed()[:2]
    assert restored.followed(1, "NOW") == saved[-1:]
    [new] = restored.put_media(heading + clusters[2])
    assert int(new) > int(lost)
    assert restored.numbers(page=1) == restored.numbers(between(START, START + 9)) == [*saved, new]
    assert restored.followed(2, "FRAGMENT_NUMBER", AfterFragmentNumber=saved[0]) == [saved[1], new]
    assert restored.followed(1, "CONTINUATION_TOKEN", ContinuationToken=lost) == [new]
    for source in (restored.media([*saved, new]), restored.clip_by_command(), restored.hls()):
        assert_plays_as(source, film("large"))


def test_an_exported_stream_takes_video_in_another_cluster(empty, tmp_path):
    with closing(Account(tmp_path, 1)) as first:
        Stream(first, "door").create(**SETTINGS, Tags={"site": "mill"})
        first.run("stream", "create", "yard", "--video", "--max-size", "1GiB", "--when-full", "drop-oldest")
        exported = first.output("export")
    empty.output("apply", "-", given=exported)
    assert empty.output("export") == exported
    door = Stream(empty, "door")
    described = door.describe()
    assert described.items() >= SETTINGS.items()
    assert door.tags() == {"site": "mill"}
    empty.output("apply", "-", given=exported)
    assert door.describe() == described
    empty.output("apply", "-", given=exported.replace(b"video/h264", b"video/h265"))
    assert door.describe()["MediaType"] == "video/h265"
    assert len(Stream(empty, "yard").put_media(film("plain"))) == SECONDS


def test_apply_asks_before_it_removes_a_size_limit(node, stream):
    node.run("stream", "change", stream.name, "--max-size", "1GiB", "--when-full", "drop-oldest")
    definition = f"streams: {{{stream.name}: {{video: true}}}}"
    asked = node.attempt("apply", "-", given=definition)
    assert asked.returncode != 0
    assert "size limit" in asked.stdout
    node.run("apply", "-", "--yes", given=definition)


def test_a_video_stream_keeps_its_one_shard(stream):
    with refusal("(InvalidArgument|Validation)", "video"):
        stream.kinesis.update_shard_count(StreamName=stream.name, TargetShardCount=2, ScalingType="UNIFORM_SCALING")
    for verb, *arguments in (["split", "0"], ["change", "--mode", "on-demand"]):
        assert "video" in stream.cluster.attempt("stream", verb, stream.name, *arguments).stderr
    assert len(stream.cluster.run("stream", "shards", stream.name)) == 1


def test_a_full_stream_tells_its_producers_to_send_again(node, stream):
    node.run("stream", "change", stream.name, "--max-size", "8MiB")
    acks = []
    timecodes = count(step=1_000)

    def is_refused():
        acks.extend(stream.attempt(header() + cluster(next(timecodes), block(FRAME))))
        return errors_in(acks)

    assert eventually(is_refused) == [(5001, "ARCHIVAL_ERROR")]
    assert stream.numbers() == numbers_in(acks)
    assert coded_frames(stream.media(stream.numbers())) == [FRAME] * len(numbers_in(acks))


def test_a_stream_that_drops_its_oldest_records_shows_only_whole_fragments(node, stream):
    numbers = stream.put_media(header() + b"".join(cluster(nth * 1_000, block(FRAME)) for nth in range(6)))
    node.run("stream", "change", stream.name, "--max-size", "10MiB", "--when-full", "drop-oldest")
    eventually(lambda: len(stream.numbers()) <= 4)
    left = stream.numbers()
    assert left == numbers[-len(left) :]
    assert coded_frames(stream.media(left)) == [FRAME] * len(left)
    assert stream.followed(len(left), "FRAGMENT_NUMBER", AfterFragmentNumber=numbers[0]) == left
    assert stream.clip().count(FRAME) == len(left)


def test_the_uploads_and_tokens_of_a_deleted_stream_do_not_reach_its_successor(node, stream):
    with stream.upload() as upload:
        upload.persist(header() + seconds(0, 1))
        master = stream.hls("LIVE")
        urls = [master, *links(master), *links(*links(master))]
        node.run("stream", "delete", stream.name, "--yes")
        numbers = stream.create().put_media(film("plain"))
        upload.send(seconds(1, 2))
        assert errors_in(upload.all_acks()) == [(4008, "STREAM_NOT_ACTIVE")]
    assert stream.numbers() == numbers
    assert {status_of(url) for url in urls} == {404}


def test_metrics_count_fragments_bytes_and_errors(empty):
    stream = Stream(empty).create()
    stream.attempt(film("plain") + bytes(10))
    clip = stream.clip()
    stored_bytes = sum(fragment["FragmentSizeInBytes"] for fragment in stream.listed())
    eventually(lambda: empty.metric("thalweg_video_uploads") == empty.metric("thalweg_video_readers") == 0)
    assert empty.metric("thalweg_video_incoming_fragments_total") == SECONDS
    assert empty.metric("thalweg_video_incoming_bytes_total") == stored_bytes
    assert empty.metric("thalweg_video_outgoing_bytes_total") == len(clip)
    assert empty.metric("thalweg_video_upload_errors_total", 'id="4006"') == 1
    media = stream.follow()
    next(media)
    assert empty.metric("thalweg_video_readers") == 1
    media.close()
    eventually(lambda: empty.metric("thalweg_video_readers") == 0)
