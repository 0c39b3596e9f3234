#!/usr/bin/env -S python3 -B
"""Prints the size of each part of the manual, in words as `wc -w` counts them. Exceeding a target is not an error."""

from collections import Counter
from collections.abc import Iterator

from parts import GUIDES, PARTS, ROOT, part_of, read_pages

COMMAND_REFERENCE = "docs/reference/commands.md"


def report(pages: dict[str, str], architecture: str) -> Iterator[str]:
    """One line for each part, and one for each size that has a target."""
    words: Counter[str] = Counter()
    for page, text in pages.items():
        if page != COMMAND_REFERENCE:
            words[part_of(page)] += len(text.split())
    yield "Words in the manual, without the generated command reference:"
    yield from (f"{words[part]:>9,}  {part}" for part in PARTS)
    for name, size, target in [
        ("All guides", sum(words[part] for part in GUIDES), 45_000),
        ("All of docs/", words.total(), 175_000),
        ("ARCHITECTURE.md", len(architecture.split()), 3_500),
    ]:
        yield f"{size:>9,}  {name}, {'ABOVE' if size > target else 'within'} the target of {target:,}"


if __name__ == "__main__":
    print(*report(read_pages(ROOT), (ROOT / "ARCHITECTURE.md").read_text(encoding="utf-8")), sep="\n")
