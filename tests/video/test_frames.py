"""What ffmpeg and GStreamer write comes back with the same frames, through each way in and out."""

from functools import partial

import pytest

from account import START, Stream, between, fetch, links, refusal
from films import assert_plays_as, by_ffmpeg, by_gstreamer, decoded, film, header, original, seconds
from matroska import coded_frames, split

WRITTEN = {
    f"{name}-{writer.__name__}": partial(writer, name)
    for name in ("b-frames", "h265", "uneven", "large")
    for writer in (by_ffmpeg, by_gstreamer)
}
SMALL_CLUSTERS = "b-frames-in-small-clusters"
WRITTEN[SMALL_CLUSTERS] = partial(by_ffmpeg, "b-frames", "-cluster_size_limit 2000")


@pytest.mark.parametrize("name", [name for name in WRITTEN if name != SMALL_CLUSTERS])
def test_put_media_keeps_every_frame(stream, name):
    written = WRITTEN[name]()
    numbers = stream.put_media(written)
    assert stream.numbers() == numbers
    assert_plays_as(stream.media(numbers), written)
    assert_plays_as(stream.clip(), written)
    assert_plays_as(stream.hls(), written)


def test_clusters_that_end_before_b_frames_keep_every_frame_and_in_matroska_every_time(stream):
    """docs/reference/video.md says by how much ffmpeg moves the times of their MP4."""
    written = WRITTEN[SMALL_CLUSTERS]()
    wanted = original(written)
    assert_plays_as(stream.media(stream.put_media(written)), written)
    for played in (decoded(stream.clip()), decoded(stream.hls())):
        assert (played.pictures, played.sound) == (wanted.pictures, wanted.sound)
        times = zip(played.picture_ms + played.sound_ms, wanted.picture_ms + wanted.sound_ms, strict=True)
        assert max(abs(one - other) for one, other in times) <= 4 * 40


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


def test_other_codecs_end_a_clip_and_get_a_new_init_in_a_playlist(stream):
    stream.put_media(film("plain"))
    stream.put_media(film("h265"), {"x-amzn-producer-start-timestamp": str(START + 10)})
    assert_plays_as(stream.clip(), film("plain"))
    assert_plays_as(stream.clip(between(START + 10, START + 20)), film("h265"))
    playlist = fetch(*links(stream.hls()))
    assert playlist.count(b"#EXT-X-MAP") == 2
    assert playlist.count(b"#EXT-X-DISCONTINUITY\n") == 1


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
