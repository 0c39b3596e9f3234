#!/usr/bin/env -S python3 -B
"""Builds the manual into a searchable site with mdBook: book.py FOLDER

The pages are written to be read in the repository. This script gives mdBook a copy of them, with a table of contents in
the order of the index, and without relative links to files that the site lacks.
"""

import posixpath
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Container
from pathlib import Path

from parts import INDEX, PARTS, ROOT, part_of, read_pages

CODE_OR_LINK = re.compile(r"```.*?```|`[^`\n]+`|(?<!!)\[([^\]\n]+)\]\(([^\s():#]+)(#[^\s()]*)?\)", re.DOTALL)


def target_of(page: str, link: re.Match[str]) -> str:
    """The path in the checkout to which a relative link leads."""
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), link[2]))


def with_site_links(page: str, text: str, pages: Container[str], repository: str) -> str:
    """Points the links that leave the site at the repository. Without a repository, it shows their paths."""

    def replace(link: re.Match[str]) -> str:
        if link[2] is None or (target := target_of(page, link)) in pages:
            return link[0]
        if repository:
            return f"[{link[1]}]({repository}/blob/HEAD/{target}{link[3] or ''})"
        return link[1] if link[1].strip("`/") == target else f"{link[1]} (`{target}`)"

    return CODE_OR_LINK.sub(replace, text)


def summary(pages: dict[str, str]) -> str:
    """The table of contents. In each part, the pages that the index mentions come first."""
    mentioned = [target_of(INDEX, link) for link in CODE_OR_LINK.finditer(pages[INDEX]) if link[2]]
    ordered = [page for page in dict.fromkeys([INDEX, *mentioned, *pages]) if page in pages]
    lines = ["# Summary"]
    for part in PARTS:
        lines += ["", f"# {part}", ""]
        lines += [
            f"- [{pages[page].splitlines()[0].lstrip('# ')}]({page})" for page in ordered if part_of(page) == part
        ]
    return "\n".join(lines) + "\n"


def build(site: Path) -> None:
    """Writes the site. mdBook first deletes the contents of the folder."""
    pages = read_pages(ROOT)
    pages |= {name: (ROOT / name).read_text(encoding="utf-8") for name in ("README.md", "ARCHITECTURE.md")}
    names = (ROOT / "packaging/names.toml").read_text(encoding="utf-8")
    [repository] = re.findall(r'^repository = "(.*?)"', names, re.MULTILINE)
    with tempfile.TemporaryDirectory() as book:
        source = Path(book, "src")
        shutil.copytree(ROOT / "docs", source / "docs")
        shutil.copy(Path(__file__).with_name("book.toml"), book)
        for page, text in pages.items():
            (source / page).write_text(with_site_links(page, text, pages, repository), encoding="utf-8")
        (source / "SUMMARY.md").write_text(summary(pages), encoding="utf-8")
        subprocess.run(["mdbook", "build", book, "--dest-dir", site], check=True)
    # mdBook copies the first page here, where its relative links would not work.
    (site / "index.html").write_text('<!DOCTYPE html><meta http-equiv="refresh" content="0; url=docs/README.html">\n')


if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    if shutil.which("mdbook") is None:
        sys.exit("mdbook is not on the PATH; install it from conda-forge, or with `cargo install mdbook`")
    folder = Path(sys.argv[1]).resolve()
    if any(folder.glob("*")) and not (folder / "docs/README.html").exists():
        sys.exit(f"{folder} contains other files, which mdBook would delete; choose an empty folder")
    build(folder)
