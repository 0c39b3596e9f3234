"""Sources that send in real time, with clock jumps, outages and ends. All cameras film at the same time."""

import json
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import datetime

import pytest

from account import Account, Stream
from cluster import PATIENCE_SECONDS, eventually
from films import FFMPEG, H264, PICTURE, film, header, output
from matroska import VOID, block, cluster, element, split

HOURS = 7_200
OUTAGE = 8
# The seconds of the wall clock and of the camera's clock at which each run of six seconds begins.
RUNS = {
    "jumps-ahead": [(0, 0), (6, 6 + HOURS), (12 + OUTAGE, 12 + OUTAGE + HOURS)],
    "jumps-back": [(0, HOURS), (6, 0), (12 + OUTAGE, 6 + OUTAGE)],
    "counts-frames": [(0, 0), (6, 6), (12 + OUTAGE, 12)],
    # As from ffmpeg, the last second before the outage arrives after it.
    "held-back": [(0, 0), (6, 6), (12 + OUTAGE, 12 + OUTAGE)],
    "after-a-file": [(0, 0)],
    "interrupted": [(0, 0), (6, 6)],
    "killed": [(0, 0), (6, 6)],
}


def second(nth):
    return cluster(nth * 1_000, *(block(b"frame", offset, is_key=offset == 0) for offset in range(0, 1_000, 40)))


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with closing(Account(tmp_path_factory.mktemp("cameras"), 1)) as started:
        yield started


@pytest.fixture(scope="module")
def ended(site):
    """When the last frame of each camera was filmed."""
    # Unlike a file, a camera declares no duration.
    heading, _ = split(output([*FFMPEG, *f"{PICTURE} {H264} -frames:v 1 -f matroska -".split()]))
    site.output("video", "put", "after-a-file", given=heading + second(0) + second(HOURS))
    site.output("video", "put", "file", given=film("plain"))

    def record(name):
        command = site.piped("video", "put", name)
        # More than a pipe holds, so that filming begins when the command reads.
        command.stdin.write(heading + element(VOID, bytes(200_000)))
        began = time.time()
        for wall, own in RUNS[name]:
            for nth in range(6):
                held = OUTAGE + 1 if (name, wall + nth) == ("held-back", 11) else 0
                time.sleep(max(0, began + wall + nth + held - time.time()))
                command.stdin.write(second(own + nth))
                command.stdin.flush()
        last = time.time()
        if name == "interrupted":
            command.send_signal(signal.SIGINT)
            command.wait(PATIENCE_SECONDS)
        if name == "killed":
            command.kill()
        command.communicate(timeout=PATIENCE_SECONDS)
        return last

    def put_media(name):
        stream = Stream(site, name).create()
        with stream.upload() as upload:
            began = time.time()
            for nth in range(12):
                time.sleep(max(0, began + nth - time.time()))
                upload.persist(heading + second(nth))
            if name == "closed":
                upload.finish()
        if name == "broken-twice":
            with stream.upload() as upload:
                upload.persist(heading + second(12))

    with ThreadPoolExecutor(len(RUNS) + 3) as pool:
        producers = pool.map(put_media, ["closed", "broken", "broken-twice"])
        times = dict(zip(RUNS, pool.map(record, RUNS), strict=True))
        list(producers)
        return times


@pytest.mark.parametrize("name", ["jumps-ahead", "jumps-back", "counts-frames", "held-back"])
def test_a_live_source_follows_the_wall_clock_and_its_outage_is_listed(site, ended, name):
    ranges = site.run("video", "ls", name, "--clock", "producer", "--from", "oldest")
    assert datetime.fromisoformat(ranges[-1]["until"]).timestamp() == pytest.approx(ended[name], abs=10)
    assert ranges[-2]["gap_after_ms"] == pytest.approx(OUTAGE * 1_000, abs=2_000)
    assert sum(one["duration_ms"] for one in ranges) == 18_000
    assert site.run("video", "ls", name)[-2]["gap_after_ms"] > OUTAGE * 500


def test_a_live_source_is_not_dated_after_video_from_the_future(site, ended):
    times = [one["ProducerTimestamp"].timestamp() for one in Stream(site, "after-a-file").listed()[2:]]
    assert times == pytest.approx([ended["after-a-file"]] * 6, abs=15)


def test_an_outage_within_a_cluster_is_listed(stream):
    stream.put_media(header() + cluster(0, *(block(b"frame", offset) for offset in (0, 40, 8_040, 8_080))))
    assert [one["gap_after_ms"] for one in stream.cluster.run("video", "ls", stream.name)] == [8_000, None]


def test_a_camera_that_stops_needs_attention_and_a_finished_upload_does_not(site, ended):
    finished = {"file", "interrupted"}
    stopped = {"killed", "broken", "broken-twice"}
    unexplained = {*ended, "closed"} - finished - stopped

    def states():
        return {one["stream"]: one["state"] for one in site.run("video", "ls")}

    eventually(lambda: "live" not in states().values())
    expected = {"stopped": stopped, "ended": unexplained, "recorded": finished}
    assert states() == {name: state for state, names in expected.items() for name in names}
    status = site.attempt("status")
    assert status.returncode == 1
    assert {problem.split("`")[1] for problem in json.loads(status.stdout)["problems"]} == stopped
    eventually(lambda: site.metric("thalweg_video_stopped") == len(stopped | unexplained))
    assert site.metric("thalweg_video_newest_fragment_age_seconds", '"file"') > 25
    for name in stopped:
        site.run("video", "finish", name)
    assert site.run("status")[0]["ok"]
    for name in unexplained:
        site.run("video", "finish", name)
    eventually(lambda: site.metric("thalweg_video_stopped") == 0)


def test_a_camera_that_sends_only_audio_is_stopped(site):
    heading, _ = split(film("b-frames"))
    with Stream(site, "blind").create().upload() as upload:
        began = time.time()
        for nth in range(42):
            time.sleep(max(0, began + nth - time.time()))
            upload.persist(heading + (second(nth) if nth < 12 else cluster(nth * 1_000, block(b"audio", track=2))))
        states = {one["stream"]: one["state"] for one in site.run("video", "ls")}
        upload.finish()
    assert states["blind"] == "stopped"
