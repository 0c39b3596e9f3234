"""What ffmpeg, GStreamer and mkvmerge write comes back with the same frames, through each way in and out."""

from functools import partial

import pytest

from account import START, Stream, between, fetch, links, refusal
from films import as_file, assert_plays_as, by_ffmpeg, by_gstreamer, decoded, film, header, original, output, seconds
from matroska import SIMPLE_BLOCK, cluster, coded_frames, element, split

WRITTEN = {
    f"{name}-{writer.__name__}": partial(writer, name)
    for name in ("b-frames", "h265", "uneven", "large")
    for writer in (by_ffmpeg, by_gstreamer)
}
WRITTEN["b-frames-in-small-clusters"] = partial(by_ffmpeg, "b-frames", "-cluster_size_limit 2000")
WRITTEN["open-gop"] = partial(by_ffmpeg, "open-gop")
WRITTEN |= {f"file-{muxer}": partial(as_file, muxer, "b-frames") for muxer in ("ffmpeg", "gstreamer", "mkvmerge")}


@pytest.mark.parametrize("name", WRITTEN)
def test_put_media_keeps_every_frame(stream, name):
    written = WRITTEN[name]()
    numbers = stream.put_media(written)
    assert stream.numbers() == numbers
    assert_plays_as(stream.media(numbers), written)
    assert_plays_as(stream.clip(), written)
    assert_plays_as(stream.hls(), written)


@pytest.mark.parametrize("name", ["b-frames-in-small-clusters", "uneven-by_gstreamer", "open-gop", "file-mkvmerge"])
def test_a_clip_in_a_file_is_regular_mp4_on_request(stream, name):
    written = WRITTEN[name]()
    stream.put_media(written)
    regular = stream.clip_file("--regular")
    assert b"moof" not in regular
    assert_plays_as(regular, written)
    assert stream.clip_file() == stream.clip()


def test_audio_does_not_drift_in_a_regular_clip_of_many_recordings(stream):
    """The audio of each recording is a little longer than its video."""
    stream.cluster.output("video", "put", stream.name, given=film("b-frames") * 4)
    played = decoded(stream.clip_file("--regular"))
    assert played.sound_ms[-1] - original(film("b-frames")).sound_ms[-1] == pytest.approx(18_000, abs=11)


def test_a_regular_clip_that_ends_early_still_plays(stream, tmp_path):
    stream.put_media(film("small") + film("tiny"))
    path = tmp_path / "clip.mp4"
    ended = stream.cluster.attempt("video", "clip", stream.name, "--from", "oldest", "--regular", "-o", str(path))
    assert ended.returncode == 4
    assert_plays_as(path.read_bytes(), film("small"))


@pytest.mark.parametrize(("flags", "warning"), [(b"\x00", b"begin with a key frame"), (b"\x84", b"laced video")])
def test_the_command_warns_of_frames_that_cannot_be_played(stream, flags, warning):
    command = stream.cluster.piped("video", "put", stream.name)
    _, told = command.communicate(header() + cluster(0, element(SIMPLE_BLOCK, b"\x81\0\0", flags, b"\x01ab")))
    assert command.returncode == 0
    assert warning in told


@pytest.mark.parametrize("name", WRITTEN)
def test_the_commands_keep_every_frame(node, name):
    stream = Stream(node)
    written = WRITTEN[name]()
    node.output("video", "put", stream.name, given=written)
    assert_plays_as(stream.clip_by_command(), written)
    assert stream.clip() == stream.clip_by_command()


def test_the_command_cuts_ffmpegs_clusters_anew_at_key_frames(stream, tmp_path):
    written = by_ffmpeg("large")
    assert len(split(written)[1]) > 30
    (tmp_path / "film.mkv").write_bytes(written)
    stream.cluster.output("video", "put", stream.name, str(tmp_path / "film.mkv"))
    assert [fragment["FragmentSizeInBytes"] > 2**20 for fragment in stream.listed()] == [True] * 3
    one_by_one = [picture for number in stream.numbers() for picture in decoded(stream.media([number])).pictures]
    assert one_by_one == original(written).pictures


def test_playback_closes_gaps_and_leaves_out_what_a_producer_has_repeated(stream):
    stream.put_media(header() + seconds(0, 3))
    stream.put_media(header() + seconds(1, 4))
    stream.put_media(header() + seconds(4, 6), {"x-amzn-producer-start-timestamp": str(START + 100)})
    assert len(stream.numbers()) == 8
    assert_plays_as(stream.clip(), film("plain"))
    assert_plays_as(stream.hls(), film("plain"))


@pytest.mark.parametrize("other", ["h265", "small", "uneven"])
def test_other_codecs_fail_a_clip_and_get_a_new_init_in_a_playlist(stream, other):
    stream.put_media(film("plain"))
    stream.put_media(film(other), {"x-amzn-producer-start-timestamp": str(START + 10)})
    with refusal("InvalidCodecPrivateData", stream.numbers()[6]):
        stream.clip()
    assert_plays_as(stream.clip(between(START, START + 9)), film("plain"))
    assert_plays_as(stream.clip(between(START + 10, START + 20)), film(other))
    playlist = fetch(*links(stream.hls()))
    assert playlist.count(b"#EXT-X-MAP") == 2
    assert playlist.count(b"#EXT-X-DISCONTINUITY\n") == 1


def test_a_session_keeps_its_tracks_when_audio_is_switched_on(stream):
    def played(url, nth):
        """From the init with this index up to the next one."""
        files = links(*links(url))
        inits = [at for at, file in enumerate(files) if "Init" in file] + [len(files)]
        return decoded(b"".join(map(fetch, files[inits[nth] : inits[nth + 1]])), "-xerror")

    stream.put_media(film("plain"))
    live = stream.hls("LIVE", MaxMediaPlaylistFragmentResults=20)
    stream.put_media(film("b-frames"), {"x-amzn-producer-start-timestamp": str(START + 10)})
    assert (played(live, 1).pictures, played(live, 1).sound) == (original(film("b-frames")).pictures, [])
    silence = played(stream.hls(), 0).sound
    assert (len(silence), len(set(silence))) == (281, 1)
    assert played(stream.hls(), 1).sound == original(film("b-frames")).sound


def test_sound_other_than_aac_is_stored_and_left_out_of_a_clip(stream):
    assert_plays_as(stream.media(stream.put_media(film("g711"))), film("g711"))
    clip = decoded(stream.clip())
    assert clip.pictures == original(film("g711")).pictures
    assert not clip.sound


def test_other_video_is_stored_and_its_playback_refused(stream):
    assert coded_frames(stream.media(stream.put_media(film("ffv1")))) == coded_frames(film("ffv1"))
    for play in (stream.clip, stream.hls):
        with refusal("UnsupportedStreamMediaType"):
            play()


@pytest.mark.parametrize(("roll", "turn"), [(-90, "transpose=clock"), (90, "transpose=cclock"), (180, "hflip,vflip")])
def test_a_clip_keeps_the_rotation_of_its_container(stream, tmp_path, roll, turn):
    upright = tmp_path / "upright.mkv"
    rotated = tmp_path / "rotated.mkv"
    upright.write_bytes(film("small"))
    output(["mkvmerge", "-q", "-o", str(rotated), "--projection-pose-roll", f"0:{roll}", str(upright)])
    stream.put_media(rotated.read_bytes())
    wanted = decoded(film("small"), after=f"-vf {turn}").pictures
    assert decoded(rotated.read_bytes()).pictures == wanted
    assert decoded(stream.clip()).pictures == wanted
    assert decoded(stream.clip_file("--regular")).pictures == wanted
