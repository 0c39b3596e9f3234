"""The packages and test programs of the workspace, from the output of `cargo metadata`. Pure."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

NODE_PACKAGE = "thalweg"
# Tests outside the node's package find its program through this package.
SANDBOX_PACKAGE = "thalweg-sandbox"
# These need DataFusion, so `make check-sql` tests them in a separate build.
SQL_PACKAGES = ("thalweg-sql", "thalweg-sql-cli")


@dataclass(frozen=True)
class Program:
    """A test program that Cargo can build, or the examples in a library's doc comments."""

    name: str
    package: str
    folder: Path
    # "lib", "bin", "test" or "doc".
    kind: str
    target: str
    source: str


class Workspace:
    def __init__(self, metadata: Mapping[str, Any]) -> None:
        self.root = Path(metadata["workspace_root"])
        self.packages = {package["name"]: package for package in metadata["packages"]}
        defaults = {name for name, one in self.packages.items() if one["id"] in metadata["workspace_default_members"]}
        self.log_packages = defaults - {NODE_PACKAGE}
        tested = (package for name, package in self.packages.items() if name not in SQL_PACKAGES)
        self.programs = with_distinct_names([program for package in tested for program in programs_of(package)])

    def is_of_log(self, program: Program) -> bool:
        """Doc examples are not, because `--doc` also selects tests/features, and so builds the server."""
        return program.package in self.log_packages and program.kind != "doc"

    def closure(self, packages: Iterable[str]) -> set[str]:
        """These packages, and the members that they or their tests depend on, directly or indirectly."""
        roots = set(packages)
        found: set[str] = set()
        waiting = set(roots)
        while waiting:
            name = waiting.pop()
            found.add(name)
            members = (one for one in self.packages[name]["dependencies"] if "path" in one)
            waiting |= {one["name"] for one in members if one["kind"] != "dev" or name in roots} - found
        return found

    def needs_node(self, programs: Iterable[Program]) -> bool:
        return SANDBOX_PACKAGE in self.closure(program.package for program in programs)

    def selections(self, programs: Sequence[Program]) -> list[list[str]]:
        """The arguments of at most two calls of `cargo test` that build these programs.

        Unit tests are built with all tests of their package. `--lib` would also select the library of tests/features,
        whose tests depend on the whole node.
        """
        programs = [program for program in programs if program.kind != "doc"]
        incomplete = {program.package for program in self.programs if program not in programs}
        whole = {one.package for one in programs if one.kind != "test" or one.package not in incomplete}
        packages = [word for package in sorted(whole) for word in ("-p", package)]
        singles = [one for one in programs if one.package not in whole]
        targets = [word for one in singles for word in ("-p", one.package, "--test", one.target)]
        return [selection for selection in ([*packages, "--tests"] if packages else [], targets) if selection]


def folder_of(package: Mapping[str, Any]) -> Path:
    return Path(package["manifest_path"]).parent


def programs_of(package: Mapping[str, Any]) -> Iterator[Program]:
    folder = folder_of(package)
    for target in package["targets"]:
        for kind, is_tested in ((target["kind"][0], target["test"]), ("doc", target["doctest"])):
            if is_tested:
                name = target["name"] if kind == "test" else f"{folder.name}:{kind}"
                yield Program(name, package["name"], folder, kind, target["name"], target["src_path"])


def with_distinct_names(programs: Sequence[Program]) -> list[Program]:
    """Puts the folder before a name that two packages use, because logs and times are kept by name."""
    uses = Counter(program.name for program in programs)
    return [replace(one, name=f"{one.folder.name}:{one.name}") if uses[one.name] > 1 else one for one in programs]
