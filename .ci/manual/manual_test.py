"""The rules of the command reference, the site and the sizes."""

import unittest

import book
import commands
import sizes

INDEX, FIRST, SECOND = (f"docs/{name}.md" for name in ("README", "using/a", "using/b"))
HELP = """\
Read records

Usage: thalweg tail [OPTIONS]

Options:
  -n <N>      Stop after N records, unlike
              --follow | <all>
      --old   The same as --from
  -h, --help  Print help

Examples:
  thalweg tail
"""


class Manual(unittest.TestCase):
    def test_a_wrapped_option_becomes_one_escaped_row_and_examples_stay_notes(self) -> None:
        parsed = commands.parse(HELP)
        rows = commands.table("thalweg tail", "Options", parsed.sections["Options"]).splitlines()[2:]
        self.assertEqual(rows, [r"| `-n <N>` | Stop after N records, unlike `--follow` \| \<all> |"])
        self.assertEqual(parsed.notes, "Examples:\n  thalweg tail")

    def test_only_links_that_leave_the_site_change(self) -> None:
        kept = "[a](using/a.md#b) ![c](c.png) `f[0](x)` [d](https://example.com) "
        for repository, shown in [("", "code (`a.rs`)"), ("https://host", "[code](https://host/blob/HEAD/a.rs)")]:
            self.assertEqual(book.with_site_links(INDEX, kept + "[code](../a.rs)", [FIRST], repository), kept + shown)

    def test_the_contents_follow_the_index_and_omit_no_page(self) -> None:
        contents = book.summary({INDEX: "# Index\n[b](using/b.md)", FIRST: "# A", SECOND: "# B"})
        self.assertIn(f"# Using Thalweg\n\n- [B]({SECOND})\n- [A]({FIRST})\n", contents)

    def test_the_command_reference_does_not_count(self) -> None:
        lines = list(sizes.report({FIRST: "word " * 45_001, sizes.COMMAND_REFERENCE: "word"}, ""))
        self.assertIn("   45,001  All guides, ABOVE the target of 45,000", lines)
        self.assertIn("   45,001  All of docs/, within the target of 175,000", lines)
