"""The names under which Thalweg is published, which `packaging/names` puts everywhere."""

import os
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest
from helm_python.chart import lint

from chart import ROOT

CACHE = Path(os.environ.get("THALWEG_CACHE") or Path.home() / ".cache/thalweg")
PARTS = ["clients", "docs", "helm", "packaging", "proto", "tests/chart", "tests/compare", "Cargo.toml", "README.md"]
PUBLISHED = """
repository = "https://example.com/river/thalweg"
image = "registry.example.com/river/thalweg"
go = "example.com/river/thalweg/clients/go"
maven = "com.example.river"
npm = "@river/thalweg"
pypi = "river-thalweg"
crate = "river-thalweg"
"""


def copy_to(folder: Path) -> Path:
    """A copy of the checkout, without what was built in it."""
    for part in PARTS:
        if (ROOT / part).is_dir():
            ignored = shutil.ignore_patterns("node_modules", "target", "dist", ".venv", "__pycache__")
            # `packaging/dist` is a program.
            shutil.copytree(ROOT / part, folder / part, ignore=None if part == "packaging" else ignored)
        else:
            shutil.copy(ROOT / part, folder)
    return folder


def texts(checkout: Path) -> dict[Path, bytes]:
    """The content of each file."""
    return {path.relative_to(checkout): path.read_bytes() for path in checkout.rglob("*") if path.is_file()}


def put_names(checkout: Path, names: str | None = None) -> dict[Path, bytes]:
    """Runs the command, with other names if any are given, and returns what all files contain then."""
    if names is not None:
        (checkout / "packaging/names.toml").write_text(names)
    run(checkout, "packaging/names")
    return texts(checkout)


def run(folder: Path, *command: str | Path) -> str:
    """The output of a command, which must succeed."""
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"
    return done.stdout


@pytest.fixture(scope="module")
def published(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A checkout with made-up names."""
    checkout = copy_to(tmp_path_factory.mktemp("published"))
    put_names(checkout, PUBLISHED)
    yield checkout
    shutil.rmtree(checkout)


def test_the_checkout_carries_its_names(tmp_path: Path) -> None:
    """A run changes nothing. If this fails, run `packaging/names`; it says what to do about places that are gone."""
    before = texts(copy_to(tmp_path))
    assert put_names(tmp_path) == before


def test_the_version_must_exceed_that_of_the_last_release(tmp_path: Path) -> None:
    """With the same tag and `IfNotPresent`, an upgrade may keep the old image."""
    version = tomllib.loads((copy_to(tmp_path) / "packaging/names.lock").read_text())["version"]
    for released, is_accepted in ((version, False), ("100.0.0", False), ("0.1.10", True), ("0.2.0-rc.1", True)):
        (tmp_path / "packaging/last-release").write_text(f"{released}\n")
        done = subprocess.run([tmp_path / "packaging/names"], capture_output=True, text=True, check=False)
        assert (done.returncode == 0, "raise the version" in done.stderr) == (is_accepted, not is_accepted), released


def test_a_second_run_changes_nothing_and_the_way_back_is_open(tmp_path: Path) -> None:
    """Nothing is left of names that the project has given up."""
    before = texts(copy_to(tmp_path))
    after = put_names(tmp_path, PUBLISHED)
    assert after != before
    assert put_names(tmp_path) == after
    assert put_names(tmp_path, before[Path("packaging/names.toml")].decode()) == before


@pytest.mark.parametrize(
    ("name", "wrong", "reason"),
    [
        ("go", '"thalweg"', "github.com/OWNER"),
        ("image", '"Registry.example/Thalweg"', "lower case"),
        ("npm", "7", "@owner/thalweg"),
        ("repository", '"https://example.com/river/thalweg.git"', "https://github.com/OWNER/thalweg"),
        ("nmp", '"thalweg"', "unknown"),
    ],
)
def test_a_name_that_no_registry_takes_is_refused(published: Path, name: str, wrong: str, reason: str) -> None:
    """The error says which form it has, and nothing is changed."""
    lines = [line for line in PUBLISHED.splitlines() if not line.startswith(f"{name} ")]
    names = published / "packaging/names.toml"
    names.write_text("\n".join([*lines, f"{name} = {wrong}"]))
    before = texts(published)
    done = subprocess.run([published / "packaging/names"], capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert f"`{name}`" in done.stderr
    assert reason in done.stderr
    assert texts(published) == before
    names.write_text(PUBLISHED)


def test_the_documentation_does_not_deny_the_release(published: Path) -> None:
    """Sentences about what is not published yet are gone."""
    pages = [published / "README.md", *(published / "docs").rglob("*.md"), *(published / "clients").glob("*/README.md")]
    for page in pages:
        for denial in ["registry yet", "proxy yet", "no public image", "no released program", "no public repository"]:
            assert denial not in page.read_text(), page


def test_go_programs_find_the_module_by_both_names(published: Path, tmp_path: Path) -> None:
    """One that imports `thalweg` needs another `replace`, and no other code."""
    library = published / "clients/go"
    assert run(library, "gofmt", "-l", ".") == ""
    run(library, "go", "vet", "./...")
    program = 'package main\n\nimport "thalweg"\n\nfunc main() { _ = thalweg.Producer{Stream: "orders"} }\n'
    (tmp_path / "main.go").write_text(program)
    run(tmp_path, "go", "mod", "init", "example.com/billing")
    module = "example.com/river/thalweg/clients/go"
    replaced = [f"-replace=thalweg={library}/thalweg", f"-replace={module}={library}"]
    run(tmp_path, "go", "mod", "edit", "-require=thalweg@v0.0.0", *replaced)
    run(tmp_path, "go", "mod", "tidy")
    run(tmp_path, "go", "vet", ".")


def test_packages_have_their_names(published: Path, tmp_path: Path) -> None:
    """Those for npm, Maven and pip."""
    # Packing compiles the library.
    run(published / "clients/typescript", "npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund")
    assert "river-thalweg-" in run(published / "clients/typescript", "npm", "pack", "--pack-destination", tmp_path)
    run(published / "clients/java", "mvn", "-q", "-B", f"-Dmaven.repo.local={CACHE}/maven", "validate")
    run(tmp_path, sys.executable, "-m", "pip", "wheel", "-q", "--no-deps", "-w", tmp_path, published / "clients/python")
    assert list(tmp_path.glob("river_thalweg-*.whl"))


def test_the_chart_runs_the_published_image(published: Path) -> None:
    """Its default is the image of the release."""
    report = lint(published / "helm/thalweg", strict=True)
    assert report["total_charts_linted"] == 1
    assert report["errors"] == []
    assert "repository: registry.example.com/river/thalweg\n" in (published / "helm/thalweg/values.yaml").read_text()
