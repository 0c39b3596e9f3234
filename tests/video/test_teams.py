"""Quotas, and credentials that expire."""

import time
from dataclasses import replace

import pytest

from account import links, refusal, status_of
from cluster import eventually
from films import header, seconds
from matroska import block, cluster
from put_media import RefusedError, errors_in

RATE = 100_000


def video(count, size):
    return header() + b"".join(cluster(nth * 1_000, block(bytes(size))) for nth in range(count))


@pytest.fixture
def limited(node, stream):
    key = node.new_key(stream.name, "*")
    node.run("quota", "create", stream.name, "--access-key", key[0], "--write-rate", "100KB", "--read-rate", "100KB")
    yield replace(stream, key=key)
    node.run("quota", "delete", stream.name, "--yes")


def test_open_uploads_and_downloads_slow_down_to_their_quota(limited):
    def timed(work):
        began = time.monotonic()
        result = work()
        # The first second is a burst, and the last fragment leaves a debt.
        assert time.monotonic() - began > 2
        return result

    assert len(timed(lambda: limited.put_media(video(8, RATE // 2)))) == 8
    segments = links(*links(limited.hls()))
    assert len(timed(limited.clip)) > 4 * RATE
    assert timed(lambda: set(map(status_of, segments))) == {200}


def test_new_requests_beyond_a_quota_get_the_throttling_error(stream, limited):
    numbers = limited.put_media(video(1, 30 * RATE))
    with pytest.raises(RefusedError, match=f"400 ClientLimitExceededException.*{stream.name}"):
        limited.upload()
    limited.media(numbers)
    for read in (limited.clip, limited.hls, lambda: limited.followed(1), lambda: limited.media(numbers)):
        with refusal("ClientLimitExceeded", "quota"):
            read()
    assert stream.clip()


def test_uploads_and_playback_urls_end_when_their_key_expires(node, stream):
    guest = replace(stream, key=node.new_key(stream.name, "*"))
    with guest.upload() as upload:
        upload.persist(header() + seconds(0, 1))
        master = guest.hls()
        urls = [master, *links(master), *links(*links(master))]
        node.run("admin", "access-key", "update", guest.key[0], "--expires", "5s")
        assert errors_in(upload.all_acks()) == [(4000, "STREAM_READ_ERROR")]
    eventually(lambda: status_of(master) != 200)
    assert {status_of(url) for url in urls} <= {401, 403}
