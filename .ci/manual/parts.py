"""The parts into which the manual is divided."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
INDEX = "docs/README.md"

# A page belongs to the first part that lists a prefix of its path below docs/.
GUIDES = {
    "Introduction": ("README.md", "getting-started.md", "concepts.md"),
    "Using Thalweg": ("using/",),
    "Clients": ("clients/",),
    "Coming from other systems": ("coming-from/",),
    "Operating a cluster": ("operating/", "operations.md"),
}
PARTS = GUIDES | {
    "Reference": ("reference/",),
    "Design and internals": ("decisions", "internals/"),
    "Other pages": ("",),
}


def read_pages(root: Path) -> dict[str, str]:
    """The text of each page below docs/, by its path in the checkout."""
    paths = sorted((root / "docs").rglob("*.md"))
    return {path.relative_to(root).as_posix(): path.read_text(encoding="utf-8") for path in paths}


def part_of(page: str) -> str:
    """The name of the part that contains a page."""
    return next(name for name, prefixes in PARTS.items() if page.removeprefix("docs/").startswith(prefixes))
