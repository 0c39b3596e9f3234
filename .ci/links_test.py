"""Runs .ci/links on small checkouts: python3 .ci/links_test.py"""

import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

LINKS = Path(__file__).with_name("links")
# In a hook of git, these variables would name the real checkout.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}


class Links(unittest.TestCase):
    """What the checker accepts, and what it reports."""

    def flaws(self, tracked: dict[str, str], untracked: str | None = None) -> list[str]:
        """The lines that the checker prints for a checkout with these files. It must fail if there are any."""
        with tempfile.TemporaryDirectory() as folder:
            for name, text in tracked.items():
                Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
                Path(folder, name).write_text(text)
            for command in (["init", "-q"], ["add", "--force", "."]):
                subprocess.run(["git", "-C", folder, *command], check=True, env=ENVIRONMENT)
            if untracked is not None:
                Path(folder, untracked).touch()
            done = subprocess.run(
                [sys.executable, LINKS, folder], capture_output=True, text=True, check=False, env=ENVIRONMENT
            )
        self.assertEqual(done.returncode, 1 if done.stderr else 0)
        return done.stderr.splitlines()

    def test_links_to_files_folders_and_headings_hold(self) -> None:
        """Anchors are those of GitHub."""
        page = "# A record's `way` in\n## Twice\n## Twice\n[a](#a-records-way-in) [b](#twice-1) [c](../src/a.rs#L1)"
        self.assertEqual(self.flaws({"docs/README.md": page, "src/a.rs": "", "README.md": "[a](docs#twice)"}), [])

    def test_each_form_of_link_to_a_missing_file_is_reported(self) -> None:
        """With its line."""
        page = '[`a`](a.md)\n![b](b.png "title")\n[c]: c.md\n<img src="d.png">\n[e](<e f.md>)'
        missing = enumerate(["a.md", "b.png", "c.md", "d.png", "e f.md"], start=1)
        expected = [f"README.md:{line}: {name} is no tracked file or folder" for line, name in missing]
        self.assertEqual(self.flaws({"README.md": page}), expected)

    def test_an_untracked_file_counts_as_missing(self) -> None:
        """Other clones do not have it."""
        flaws = self.flaws({"README.md": "[a](a.md)"}, untracked="a.md")
        self.assertEqual(flaws, ["README.md:1: a.md is no tracked file or folder"])

    def test_a_comment_in_a_code_block_is_no_heading(self) -> None:
        """Links after the block are checked again."""
        flaws = self.flaws({"README.md": "```sh\n# start\n```\n[a](#start)"})
        self.assertEqual(flaws, ["README.md:4: README.md has no heading #start"])

    def test_code_and_addresses_are_not_checked(self) -> None:
        """Neither are pages of other projects."""
        page = "`f[0](x)` [a](https://example.com/docs/a.md)\n````\n```\ng[1](y)\n````"
        self.assertEqual(self.flaws({"README.md": page}), [])

    def test_pages_that_source_code_names_exist(self) -> None:
        """So do their headings."""
        code = "// See docs/README.md#start.\n// ../docs/gone.md\n// docs/README.md#end"
        expected = ["a.rs:2: docs/gone.md is no tracked file or folder", "a.rs:3: docs/README.md has no heading #end"]
        self.assertEqual(self.flaws({"docs/README.md": "# Start", "a.rs": code}), expected)

    def test_each_page_is_reachable_from_the_first(self) -> None:
        """A link from outside the manual does not count."""
        files = {
            "README.md": "[lost](docs/lost.md)",
            "docs/README.md": "[a](a) [up](../README.md)",
            "docs/a/README.md": "[b](b.md)",
            "docs/a/b.md": "",
            "docs/lost.md": "[itself](lost.md)",
        }
        expected = ["docs/lost.md: no links lead here from docs/README.md; add the page there"]
        self.assertEqual(self.flaws(files), expected)


if __name__ == "__main__":
    unittest.main()
