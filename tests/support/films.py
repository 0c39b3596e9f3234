"""Small films from ffmpeg and GStreamer, and their decoded frames by `framemd5`."""

import re
import subprocess
from dataclasses import dataclass
from fractions import Fraction
from functools import cache
from tempfile import NamedTemporaryFile

from cluster import PATIENCE_SECONDS
from matroska import split

FFMPEG = ["ffmpeg", "-v", "error", "-nostdin", "-threads", "1"]
FPS = 25
SECONDS = 6
PICTURE = f"-f lavfi -i testsrc=s=160x120:r={FPS}"
NOISY = f"-f lavfi -i testsrc=s=320x240:r={FPS},noise=alls=60:allf=t"
# The pitch rises, so that no two frames are equal.
SOUND = "-f lavfi -i aevalsrc=sin(900*t*(t+1))/2:s=48000"
H264 = f"-pix_fmt yuv420p -c:v libx264 -preset ultrafast -g {FPS}"
H265 = f"-pix_fmt yuv420p -c:v libx265 -preset ultrafast -x265-params keyint={FPS}:open-gop=0:log-level=error"
AAC = "-c:a aac -aac_coder fast -b:a 32k"
UNEVEN = "-vf settb=1/1000,setpts=N*40+mod(N*N*7\\,31) -fps_mode passthrough -enc_time_base:v 1:1000"
RECIPES = {
    "plain": f"{PICTURE} {H264} -t {SECONDS}",
    "b-frames": f"{PICTURE} {SOUND} {H264} -bf 3 {AAC} -t {SECONDS}",
    "h265": f"{PICTURE} {SOUND} {H265} {AAC} -t {SECONDS}",
    "uneven": f"{PICTURE} {SOUND} {UNEVEN} {H264} {AAC} -t {SECONDS}",
    "large": f"{NOISY} {SOUND} {H264} -qp 8 {AAC} -t 3",
    "g711": f"{PICTURE} {SOUND} {H264} -c:a pcm_alaw -ar 8000 -t 2",
    "ffv1": f"{PICTURE} -c:v ffv1 -t 1",
    "long": f"{PICTURE} {SOUND} {H264} -bf 3 {AAC} -t 24",
    "small": f"-f lavfi -i testsrc=s=64x48:r={FPS} {H264} -t 2",
    "rare-keys": f"-f lavfi -i testsrc=s=32x32:r=5 {H264} -g 150 -t 58",
    "open-gop": f"{PICTURE} {SOUND} {H265.replace('open-gop=0', 'open-gop=1')} {AAC} -t 3",
    "tiny": f"-f lavfi -i testsrc=s=32x32:r=1 {H264} -g 1 -t 2",
}
AT_KEY_FRAMES = "-cluster_size_limit 50M -cluster_time_limit 20000"
# Matroska counts milliseconds, and AAC samples.
ROUNDING_MS = 2


def output(command: list[str], given: bytes = b"") -> bytes:
    ended = subprocess.run(command, input=given, capture_output=True, timeout=PATIENCE_SECONDS)
    assert ended.returncode == 0, ended.stderr.decode()
    return ended.stdout


@cache
def film(name: str) -> bytes:
    """Matroska with a cluster for each key frame."""
    return output([*FFMPEG, *f"{RECIPES[name]} {AT_KEY_FRAMES} -f matroska -".split()])


def header() -> bytes:
    """That of the plain film."""
    return split(film("plain"))[0]


def seconds(first: int, end: int) -> bytes:
    """These clusters of the plain film."""
    return b"".join(split(film("plain"))[1][first:end])


@cache
def by_ffmpeg(name: str, options: str = "") -> bytes:
    """As ffmpeg writes into a pipe, where it also cuts clusters between key frames."""
    return output([*FFMPEG, *f"-i - -c copy {options} -f matroska -".split()], film(name))


@cache
def by_gstreamer(name: str) -> bytes:
    with NamedTemporaryFile() as file:
        file.write(film(name))
        file.flush()
        pipeline = f"filesrc location={file.name} ! matroskademux name=in matroskamux name=out streamable=true ! fdsink"
        tracks = "in.video_0 ! queue ! out.video_0 in.audio_0 ! queue ! out.audio_0"
        return output(["gst-launch-1.0", "-q", *pipeline.split(), *tracks.split()])


@cache
def as_file(muxer: str, name: str) -> bytes:
    """As a muxer with its default settings writes into a file."""
    tracks = "in.video_0 ! queue ! out.video_0 in.audio_0 ! queue ! out.audio_0"
    with NamedTemporaryFile() as given, NamedTemporaryFile(suffix=".mkv") as made:
        given.write(film(name))
        given.flush()
        commands = {
            "ffmpeg": f"{' '.join(FFMPEG)} -y -i {given.name} -c copy {made.name}",
            "mkvmerge": f"mkvmerge -q -o {made.name} {given.name}",
            "gstreamer": f"gst-launch-1.0 -q filesrc location={given.name} ! matroskademux name=in "
            f"matroskamux name=out ! filesink location={made.name} {tracks}",
        }
        output(commands[muxer].split())
        return made.read()


@dataclass(frozen=True)
class Frames:
    """Hashes, and the milliseconds of each after the first picture."""

    pictures: list[str]
    sound: list[str]
    picture_ms: list[int]
    sound_ms: list[int]


def decoded(source: bytes | str, before: str = "", after: str = "") -> Frames:
    """The frames of a file or a URL. The options stand before and after the input."""
    with NamedTemporaryFile() as file:
        if isinstance(source, bytes):
            file.write(source)
            file.flush()
            source = file.name
        # No frame is dropped or repeated, also not the one that primes the decoder of AAC.
        command = f"-flags2 +skip_manual {before} -i {source} {after} -fps_mode passthrough -enc_time_base:v 1:1000"
        text = output([*FFMPEG, *command.split(), "-f", "framemd5", "-"]).decode()
    units = {track: Fraction(unit) * 1_000 for track, unit in re.findall(r"#tb (\d): (\S+)", text)}
    rows = [line.replace(" ", "").split(",") for line in text.splitlines() if not line.startswith("#")]
    hashes = [[row[5] for row in rows if row[0] == track] for track in "01"]
    times = [[int(row[2]) * units[track] for row in rows if row[0] == track] for track in "01"]
    assert hashes[0], "no picture"
    picture_ms, sound_ms = ([round(time - times[0][0]) for time in track] for track in times)
    return Frames(hashes[0], hashes[1], picture_ms, sound_ms)


original = cache(decoded)


def assert_plays_as(source: bytes | str, written: bytes, before: str = "") -> None:
    """The same pictures and the same sound, at the same times."""
    played = decoded(source, before)
    wanted = original(written)
    assert played.pictures == wanted.pictures
    assert played.sound == wanted.sound
    assert played.picture_ms == wanted.picture_ms
    shifts_ms = {one - other for one, other in zip(played.sound_ms, wanted.sound_ms, strict=True)}
    assert all(abs(shift) <= ROUNDING_MS for shift in shifts_ms), f"sound is shifted by {shifts_ms} ms"
