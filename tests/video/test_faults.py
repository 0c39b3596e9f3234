"""Three nodes that are killed during uploads, and clients that fall silent."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from itertools import islice

import pytest

from account import Account, Stream, fetch, links
from cluster import PATIENCE_SECONDS, eventually
from films import assert_plays_as, film, header, seconds
from matroska import block, coded_frames, open_cluster, split
from put_media import errors_in, numbers_in

SEND_AGAIN = (5001, "ARCHIVAL_ERROR")


@pytest.fixture(scope="module", autouse=True)
def silent(node):
    """An upload and a reader, whose 30 seconds pass during the other tests."""
    stream = Stream(node).create()
    with stream.upload() as upload:
        upload.persist(header() + seconds(0, 1) + open_cluster(1_000) + block(b"frame"))
        media = stream.follow()
        next(media)
        yield stream, upload, media


@pytest.fixture(scope="module")
def three(tmp_path_factory):
    with closing(Account(tmp_path_factory.mktemp("three"), 3)) as started:
        yield started


@pytest.fixture
def stream(three):
    three.await_all_replicas()
    created = Stream(three).create()
    three.await_all_replicas()
    return created


def leader_of(stream):
    return eventually(lambda: stream.cluster.run("stream", "shards", stream.name)[0]["leader"]) - 1


def test_a_producer_that_resends_what_is_not_persisted_loses_no_frame(three, stream):
    heading, clusters = split(film("large"))
    persisted = {}
    # The node that has the upload and those that die, counted from the leader.
    for data, (front, victims) in zip(clusters, [(0, [0]), (1, [1]), (1, [0, 1, 2])], strict=True):
        leader = leader_of(stream)
        with replace(stream, node=(leader + front) % 3).upload() as upload:
            upload.send(heading + data)
            upload.until("RECEIVED")
            for victim in victims:
                three.restart((leader + victim) % 3)
            acks = upload.finish()
        assert set(errors_in(acks)) <= {SEND_AGAIN}
        three.await_all_replicas()
        [number] = numbers_in(acks) or stream.put_media(heading + data)
        persisted[number] = coded_frames(data)

    assert list(persisted) == sorted(persisted, key=int)
    for through in (replace(stream, node=nth) for nth in range(3)):
        numbers = through.numbers()
        read = {fragment.number: fragment.frames for fragment in islice(through.follow(), len(numbers))}
        assert list(read) == numbers
        assert persisted.items() <= read.items()
        assert all(frames in persisted.values() for frames in read.values())
        assert_plays_as(through.clip(), film("large"))


def test_an_upload_and_a_reader_outlast_the_leader(three, stream):
    leader = leader_of(stream)
    stream = replace(stream, node=(leader + 1) % 3)
    heading, clusters = split(film("long"))
    with stream.upload() as upload, ThreadPoolExecutor(1) as pool:
        reader = pool.submit(stream.followed, len(clusters))
        upload.persist(heading + b"".join(clusters[:-3]))
        three.restart(leader)
        upload.send(b"".join(clusters[-3:]))
        acks = upload.finish()
    assert not errors_in(acks)
    assert numbers_in(acks) == reader.result() == stream.numbers()
    assert_plays_as(stream.hls(), film("long"))


def test_the_command_outlasts_two_leaders(three, stream):
    heading, clusters = split(film("long"))
    command = three.piped("video", "put", stream.name)
    command.stdin.write(heading + b"".join(clusters[:4]))
    command.stdin.flush()
    eventually(stream.numbers)
    for some in (clusters[4:12], clusters[12:20]):
        leader = leader_of(stream)
        command.stdin.write(b"".join(some))
        command.stdin.flush()
        three.restart(leader)
        three.await_all_replicas()
    _, complaint = command.communicate(b"".join(clusters[20:]), PATIENCE_SECONDS)
    assert command.returncode == 0, complaint
    assert coded_frames(stream.media(stream.numbers())) == coded_frames(film("long"))
    assert_plays_as(stream.clip_by_command(), film("long"))


@pytest.mark.parametrize("mode", ["ON_DEMAND", "LIVE"])
def test_a_token_gives_the_same_segments_on_nodes_that_first_see_it_later(three, stream, mode):
    stream.put_media(header() + seconds(0, 3))
    [playlist] = links(stream.hls(mode))
    fetch(playlist)
    stream.put_media(header() + seconds(2, 6))
    urls = [playlist.replace(stream.address, address) for address in three.addresses]
    first, second, third = ([fetch(url), *map(fetch, links(url))] for url in urls)
    assert len(first) >= 5
    assert first == second == third


def test_a_node_that_stops_tells_its_producers_to_send_again(three, stream):
    with stream.upload() as upload:
        number = upload.persist(header() + seconds(0, 1) + open_cluster(1_000) + block(b"frame"))
        three.nodes[0].terminate()
        acks = upload.all_acks()
    status = three.nodes[0].wait(PATIENCE_SECONDS)
    three.restart(0)
    assert status == 0
    assert errors_in(acks) == [SEND_AGAIN]
    assert replace(stream, node=1).numbers() == [number]


def test_without_a_majority_nothing_is_persisted_and_producers_are_told_to_send_again(three, stream):
    with stream.upload() as upload:
        number = upload.persist(header() + seconds(0, 1))
        for node in three.nodes[1:]:
            node.kill()
            node.wait()
        upload.send(seconds(1, 2))
        acks = upload.all_acks()
    for nth in (1, 2):
        three.restart(nth)
    assert errors_in(acks) == [SEND_AGAIN]
    assert acks[-1]["FragmentTimecode"] == 1_000
    three.await_all_replicas()
    assert numbers_in(acks) == stream.numbers() == [number]
    stream.put_media(header() + seconds(1, 6))
    assert_plays_as(stream.clip(), film("plain"))


def test_a_silent_upload_hears_idle_and_ends_as_its_reader_does(silent):
    stream, upload, media = silent
    acks = upload.all_acks()
    assert acks.count({"EventType": "IDLE"}) >= 3
    assert set(errors_in(acks)) <= {(4000, "STREAM_READ_ERROR")}
    assert len(stream.numbers()) == 1
    assert list(media) == []
