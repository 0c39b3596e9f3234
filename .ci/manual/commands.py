#!/usr/bin/env python3
"""Prints docs/reference/commands.md, made from the help texts of the program: commands.py THALWEG

A test of the program compares the output with the page.
"""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field

INTRODUCTION = """\
# Command reference

This page is generated from the output of `--help`. [Commands](../using/commands.md) explains the conventions, and \
lists other spellings."""
# This command has the common options and no others.
PLAIN_COMMAND = "thalweg admin nodes"
# The flags of this command that have an environment variable are the node's settings, which have their own page.
SERVER = "thalweg server"

# A heading, and the indented or empty lines below it.
SECTION = re.compile(r"\n+(\S.*):\n((?: .*\n|\n(?= ))+)")
# A command, argument or option at the start of a line. Descriptions are indented further.
TERM = re.compile(r"^ {2,6}(\S+(?: \S+)*)", re.MULTILINE)
# What only the help of the program itself has: a paragraph before the commands, and headings among them.
START_HERE = re.compile(r"Start here: (?:.+\n)+\n")
COMMAND_GROUP = re.compile(r"\n  [A-Z][A-Z ]+\n")
SYNONYM = re.compile(r"The same as (`[^`]+`|--[\w-]+)( \[.*)?")
CODE = re.compile(r"(`[^`]+`|(?<![\w-])--[a-z][\w-]*|[\w+]+://[\w/.:-]*[\w/])")

Entries = dict[str, str]


@dataclass
class Help:
    """The parts of one help text. Each section maps terms to their descriptions."""

    about: str
    usage: str
    sections: dict[str, Entries] = field(default_factory=dict)
    notes: str = ""


def parse_entries(section: str) -> Entries:
    """The entries of a section, without those for help and those that only name another spelling."""
    parts = TERM.split(section)[1:]
    entries = {}
    for term, wrapped in zip(parts[::2], parts[1::2], strict=True):
        paragraphs = re.split(r"\n\s*\n|\n(?= +- \S)", wrapped.strip())
        description = "\n".join(" ".join(paragraph.split()) for paragraph in paragraphs)
        if term not in ("help", "-h, --help") and not SYNONYM.fullmatch(description):
            entries[term] = description
    return entries


def parse(text: str) -> Help:
    """Splits a help text. The notes begin at the first paragraph that lists no commands, arguments or options."""
    about, rest = text.split("\n\nUsage: ", 1)
    usage, rest = rest.split("\n\n", 1)
    parsed = Help(about, re.sub(r"\n +", "\n", usage))
    rest = "\n" + COMMAND_GROUP.sub("", START_HERE.sub("", rest))
    while (section := SECTION.match(rest)) and (section[1] == "Commands" or section[2].lstrip()[0] in "-<["):
        parsed.sections[section[1]] = parse_entries(section[2])
        rest = rest[section.end() :]
    parsed.notes = rest.strip("\n")
    return parsed


def read_help(program: str, command: str) -> Iterator[tuple[str, Help]]:
    """The help of a command and of all commands below it."""
    # Help texts show the values of the variables that are set.
    environment = {name: value for name, value in os.environ.items() if name in ("PATH", "LD_LIBRARY_PATH")}
    # Without any terminal, the width of the text is fixed.
    done = subprocess.run(
        [*command.split(), "--help"], executable=program, env=environment, input=b"", capture_output=True, check=True
    )
    parsed = parse(done.stdout.decode())
    yield command, parsed
    for name in parsed.sections.get("Commands", {}):
        yield from read_help(program, f"{command} {name}")


def markdown(text: str) -> str:
    """Marks flags and addresses as code, and escapes the rest."""
    parts = CODE.split(text)
    parts[::2] = [re.sub(r"[\\*<$]|(?<!\w)_", r"\\\g<0>", part) for part in parts[::2]]
    parts[1::2] = [f"`{part.strip('`')}`" for part in parts[1::2]]
    return "".join(parts)


def table(command: str, title: str, entries: Entries) -> str:
    """A section as a table, in which commands link to their own headings."""
    rows = [f"| {title} | Description |", "|---|---|"]
    for term, description in entries.items():
        name = f"[`{term}`](#{command.replace(' ', '-')}-{term})" if title == "Commands" else f"`{term}`"
        cells = [cell.replace("|", "\\|").replace("\n", "<br>") for cell in (name, markdown(description))]
        rows.append(f"| {' | '.join(cells)} |")
    return "\n".join(rows)


def describe(command: str, parsed: Help, common: Entries) -> Iterator[str]:
    """The paragraphs about one command."""
    yield f"{'#' * max(2, len(command.split()))} {command}"
    yield markdown(parsed.about.rstrip(".") + ".")
    yield f"```text\n{parsed.usage}\n```"
    omitted = []
    for title, entries in parsed.sections.items():
        omitted += [term for term, text in entries.items() if common.get(term) == text]
        own = {term: text for term, text in entries.items() if term not in omitted}
        if command == SERVER:
            own = {term: text for term, text in own.items() if "[env: " not in text}
        if own:
            yield table(command, title, own)
    if command == SERVER:
        yield "Each of the node's [settings](settings.md) is also a flag."
    if len(omitted) == len(common):
        yield "All [common options](#common-options) apply."
    elif omitted:
        flags = re.findall(r"--[\w-]+", " ".join(omitted))
        yield f"These [common options](#common-options) apply: {markdown(', '.join(flags))}."
    if parsed.notes:
        yield f"```text\n{parsed.notes}\n```"


def page(commands: dict[str, Help]) -> str:
    """The whole reference."""
    common = commands[PLAIN_COMMAND].sections["Options"]
    program, *others = ["\n\n".join(describe(command, parsed, common)) for command, parsed in commands.items()]
    return "\n\n".join([INTRODUCTION, program, "## Common options", table("", "Options", common), *others]) + "\n"


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    sys.stdout.buffer.write(page(dict(read_help(sys.argv[1], "thalweg"))).encode())
