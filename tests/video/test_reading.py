"""GetMedia, lists of fragments and clips with boto3, and HLS with ffmpeg."""

import re
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from io import BytesIO
from urllib.request import Request, urlopen

import pytest

from account import START, Stream, between, fetch, links, refusal
from films import FPS, SECONDS, assert_plays_as, by_ffmpeg, decoded, film, header, original, seconds
from matroska import AWS, block, cluster, coded_frames, fragments, split


@pytest.fixture(scope="module")
def recorded(node):
    """The plain film. No two of its fragments have arrived in the same millisecond."""
    stream = Stream(node).create()
    for nth in range(SECONDS):
        stream.put_media(header() + seconds(nth, nth + 1))
        time.sleep(0.01)
    return stream


def test_a_list_has_times_and_sizes_and_both_ends_of_its_range(recorded):
    listed = recorded.listed()
    assert [fragment["ProducerTimestamp"].timestamp() - START for fragment in listed] == list(range(SECONDS))
    for nth, fragment in enumerate(listed):
        assert fragment["FragmentLengthInMilliseconds"] == 1_000
        assert fragment["FragmentSizeInBytes"] == pytest.approx(len(seconds(nth, nth + 1)), abs=1_000)
    assert recorded.listed(between(START + 1, START + 4), page=3) == listed[1:5]
    arrived = [fragment["ServerTimestamp"].timestamp() for fragment in listed]
    assert recorded.listed(between(arrived[2], arrived[4], "SERVER"), page=1) == listed[2:5]
    assert recorded.listed(between(START + 100, START + 200)) == []


def test_get_media_begins_where_each_selector_says(recorded):
    numbers = recorded.numbers()
    token = next(recorded.follow()).tags[f"{AWS}CONTINUATION_TOKEN"]
    assert recorded.followed(SECONDS) == numbers
    assert recorded.followed(1, "NOW") == numbers[-1:]
    assert recorded.followed(5, "CONTINUATION_TOKEN", ContinuationToken=token) == numbers[1:]
    assert recorded.followed(3, "FRAGMENT_NUMBER", AfterFragmentNumber=numbers[2]) == numbers[3:]
    assert recorded.followed(4, "PRODUCER_TIMESTAMP", StartTimestamp=START + 2.5) == numbers[2:]
    arrived = recorded.listed()[4]["ServerTimestamp"]
    assert recorded.followed(2, "SERVER_TIMESTAMP", StartTimestamp=arrived) == numbers[4:]


def test_get_media_follows_an_upload(stream):
    media = stream.follow()
    with stream.upload() as upload:
        upload.send(header())
        for nth in range(SECONDS):
            number = upload.persist(seconds(nth, nth + 1))
            fragment = next(media)
            assert (fragment.number, fragment.frames) == (number, coded_frames(seconds(nth, nth + 1)))
            assert fragment.tags[f"{AWS}PRODUCER_TIMESTAMP"] == f"{START + nth}.000"


def test_an_unknown_fragment_in_a_list_is_reported_in_tags(recorded, node):
    # Streams that were created in the same second may give the same numbers.
    time.sleep(1)
    [foreign] = Stream(node).create().put_media(header() + seconds(0, 1))
    found, missing = fragments(BytesIO(recorded.media([recorded.numbers()[3], foreign])).read)
    assert found.frames == coded_frames(seconds(3, 4))
    assert (missing.number, missing.tags[f"{AWS}ERROR_ID"], missing.frames) == (foreign, "4000", [])


def test_a_clip_and_a_playlist_on_demand_have_their_range(recorded):
    selector = between(START + 2, START + 4)
    url = recorded.hls(selector=selector, DisplayFragmentTimestamp="ALWAYS")
    assert_plays_as(recorded.clip(selector), header() + seconds(2, 5))
    assert_plays_as(url, header() + seconds(2, 5))
    times = re.findall(r"PROGRAM-DATE-TIME:(.*)", fetch(*links(url)).decode())
    assert [datetime.fromisoformat(text).timestamp() - START for text in times] == [2, 3, 4]


@pytest.mark.parametrize("way", ["command", "PutMedia", "reconnecting"])
def test_every_reader_starts_at_the_preceding_key_frame(stream, way):
    """The key frames are at seconds 0 and 30."""
    heading, clusters = split(by_ffmpeg("rare-keys", "-cluster_time_limit 1900"))
    if way == "command":
        stream.cluster.output("video", "put", stream.name, given=heading + b"".join(clusters))
    else:
        for some in [clusters] if way == "PutMedia" else [clusters[:5], clusters[5:20], clusters[20:]]:
            stream.put_media(heading + b"".join(some))
    start = stream.listed()[0]["ProducerTimestamp"].timestamp()
    pictures = original(film("rare-keys")).pictures
    period = ["--clock", "producer", "--from", datetime.fromtimestamp(start + 23, UTC).isoformat(), "--for", "4s"]
    selector = between(start + 23, start + 27)
    by_command = stream.cluster.output("video", "clip", stream.name, *period)
    for source in (by_command, stream.clip(selector), stream.hls(selector=selector)):
        assert decoded(source).pictures[: 27 * 5] == pictures[: 27 * 5]
    assert stream.followed(1, "PRODUCER_TIMESTAMP", StartTimestamp=start + 23) == stream.numbers()[:1]
    assert next(stream.follow("NOW")).frames[0] == coded_frames(film("rare-keys"))[150]
    live = links(*links(stream.hls("LIVE", MaxMediaPlaylistFragmentResults=1)))
    assert decoded(b"".join(map(fetch, live))).pictures == pictures[150:]
    assert len(stream.cluster.run("video", "ls", stream.name, *period)) == 1


def test_a_live_playlist_keeps_its_target_duration_when_fragments_grow(stream):
    stream.put_media(header() + seconds(0, 1))
    [playlist] = links(stream.hls("LIVE"))
    assert b"TARGETDURATION:1\n" in fetch(playlist)
    frames = coded_frames(seconds(1, 6))
    stream.put_media(header() + cluster(1_000, *(block(frame, nth * 40) for nth, frame in enumerate(frames))))
    assert b"TARGETDURATION:1\n" in fetch(playlist)
    assert re.findall(rb"EXTINF:(.*),", fetch(playlist)) == [b"1.000000"] * 6
    assert_plays_as(b"".join(map(fetch, links(playlist))), film("plain"))


def test_a_page_of_another_origin_may_play(recorded):
    master = recorded.hls()
    for url in [master, *links(master), *links(*links(master))]:
        with urlopen(Request(url, headers={"Origin": "https://player.example"})) as answer:
            assert answer.headers["Access-Control-Allow-Origin"] in ("*", "https://player.example")


def test_ffmpeg_plays_live_what_arrives_after_it_has_begun(stream):
    with stream.upload() as upload, ThreadPoolExecutor(1) as pool:
        upload.persist(header() + seconds(0, 1))
        url = stream.hls("LIVE", MaxMediaPlaylistFragmentResults=SECONDS)
        player = pool.submit(decoded, url, "-live_start_index 0 -analyzeduration 1", f"-frames:v {5 * FPS}")
        for nth in range(1, SECONDS):
            # The pace of a camera.
            time.sleep(1)
            upload.persist(seconds(nth, nth + 1))
    assert player.result() == original(header() + seconds(0, 5))


def test_a_live_playlist_slides_and_keeps_the_urls_of_its_segments(stream):
    stream.put_media(header() + seconds(0, 4))
    [playlist] = links(stream.hls("LIVE", MaxMediaPlaylistFragmentResults=3))
    before = links(playlist)
    stream.put_media(header() + seconds(4, 6))
    after = links(playlist)
    assert after[1] == before[-1]
    assert b"ENDLIST" not in fetch(playlist)
    assert_plays_as(b"".join(map(fetch, before + after[2:])), header() + seconds(1, 6))


def test_ffmpeg_plays_a_replay_that_grows_at_the_pace_of_the_film(stream):
    stream.put_media(film("b-frames"))
    began = time.monotonic()
    url = stream.hls("LIVE_REPLAY", between(START, START + SECONDS - 0.5), MaxMediaPlaylistFragmentResults=10)
    assert_plays_as(url, film("b-frames"), "-live_start_index 0")
    assert time.monotonic() - began > 2


def test_playback_without_fragments_is_not_found(stream):
    for play in (stream.clip, stream.hls, lambda: stream.hls("LIVE"), lambda: stream.hls("LIVE_REPLAY")):
        with refusal("ResourceNotFound"):
            play()


WRONG = {
    "unknown start": lambda stream: stream.followed(1, "SOON"),
    "start without its time": lambda stream: stream.followed(1, "SERVER_TIMESTAMP"),
    "no number": lambda stream: stream.followed(1, "FRAGMENT_NUMBER", AfterFragmentNumber="seven"),
    "no fragments": lambda stream: stream.media([]),
    "too many fragments": lambda stream: stream.media(stream.numbers()[:1] * 1_001),
    "too long a page": lambda stream: stream.listed(page=1_001),
    "no token": lambda stream: stream.archive.list_fragments(StreamName=stream.name, NextToken="AAAA"),
    "reversed range": lambda stream: stream.clip(between(START + 5, START)),
    "on demand without an end": lambda stream: stream.hls(selector=between(START, None)),
    "transport stream": lambda stream: stream.hls(ContainerFormat="MPEG_TS"),
    "too long a session": lambda stream: stream.hls(Expires=43_201),
    "too long a playlist": lambda stream: stream.hls(MaxMediaPlaylistFragmentResults=5_001),
}


@pytest.mark.parametrize("case", WRONG)
def test_a_wrong_argument_is_refused(recorded, case):
    with refusal("InvalidArgument"):
        WRONG[case](recorded)
