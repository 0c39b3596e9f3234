"""The image that `packaging/image` makes without a container engine."""

import hashlib
import io
import json
import runpy
import subprocess
import tarfile
from pathlib import Path

import pytest

from chart import ROOT


def make(out: Path) -> dict[str, bytes]:
    """The files of an image whose program is `env`."""
    command: list[str | Path] = [
        ROOT / "packaging" / "image",
        out,
        "try:1",
        "--entrypoint",
        "/usr/bin/env",
        "--health-check",
        "A=1 true",
        "/usr/bin/env=/usr/bin/env",
    ]
    subprocess.run(command, check=True, capture_output=True)
    with tarfile.open(out) as archive:
        return {entry.name: archive.extractfile(entry).read() for entry in archive if entry.isfile()}  # type: ignore[union-attr]


def test_an_image_is_complete_and_the_same_each_time(tmp_path: Path) -> None:
    """Its program runs with nothing but the files of the image, and every part has the digest that names it."""
    files = make(tmp_path / "image.tar")
    assert files == make(tmp_path / "again.tar")
    blobs = {name.removeprefix("blobs/sha256/"): data for name, data in files.items() if name.startswith("blobs/")}
    assert all(hashlib.sha256(data).hexdigest() == digest for digest, data in blobs.items())

    def part(named: dict[str, str]) -> bytes:
        return blobs[named["digest"].removeprefix("sha256:")]

    manifest = json.loads(part(json.loads(files["index.json"])["manifests"][0]))
    config = json.loads(part(manifest["config"]))["config"]
    assert config["User"] == "65532:65532"
    assert config["Healthcheck"]["Test"] == ["CMD", "/usr/bin/env", "A=1", "true"]
    root = tmp_path / "root"
    with tarfile.open(fileobj=io.BytesIO(part(manifest["layers"][0]))) as layer:
        layer.extractall(root, members=[entry for entry in layer if entry.isfile()], filter="data")
    (loader,) = root.glob("lib*/**/ld-linux-*")
    libraries = ":".join({str(library.parent) for library in root.rglob("*.so*")})
    program: list[str | Path] = [
        loader,
        "--inhibit-cache",
        "--library-path",
        libraries,
        root / "usr/bin/env",
        "-i",
        "A=1",
    ]
    assert subprocess.run(program, check=True, capture_output=True, text=True).stdout == "A=1\n"


def test_a_library_from_an_unusual_folder_is_put_where_the_loader_looks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A newer compiler often keeps its C++ library in a folder of its own."""
    library, program = tmp_path / "libown.so", tmp_path / "program"
    build = ["cc", "-x", "c", "-", "-o"]
    subprocess.run([*build, library, "-shared"], input=b"int own(void) { return 0; }", check=True)
    main = b"int own(void); int main(void) { return own(); }"
    subprocess.run([*build, program, f"-L{tmp_path}", "-lown"], input=main, check=True)
    monkeypatch.setenv("LD_LIBRARY_PATH", str(tmp_path))
    files = runpy.run_path(str(ROOT / "packaging/image"))["with_libraries"]({"program": program})
    folders = {Path(name).name: Path(name).parent for name in files}
    assert folders["libown.so"] == folders["libc.so.6"]
