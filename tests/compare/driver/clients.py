"""The client libraries: for each language that of Thalweg and one for Kafka, with a program that loads both."""

import json
import re
import subprocess
from pathlib import Path
from typing import ClassVar

from figures import Turn
from servers import environment
from systems import CACHE, GRACE_SECONDS, RECORD_BYTES, SOURCES, Earlier, Installed, Kafka, System, Thalweg

SYSTEMS = (Thalweg.name, Kafka.name)
# Where a checkout has its load programs.
PROGRAMS = "tests/compare"


class Clients(Installed):
    """Those of one language."""

    # The one for Kafka, and the file that has its version.
    kafka: ClassVar[str]
    versions: ClassVar[str]

    def __init__(self, sources: Path = SOURCES, earlier_checkout: Path | None = None) -> None:
        """With Thalweg's library of the checkout that `sources` is in.

        The servers of an earlier build get the library of `earlier_checkout`, if that has a program in this language.
        """
        self.sources = sources
        self.uses = (sources.parent.parent / "clients" / self.name,)
        self.earlier: Clients | None = None
        if earlier_checkout and (earlier_checkout / PROGRAMS / self.name).is_dir():
            self.earlier = type(self)(earlier_checkout / PROGRAMS)

    @property
    def out(self) -> Path:
        """Each library has a folder of its own."""
        return super().out if self.sources == SOURCES else super().out.with_name(f"{self.name}-{Earlier.name}")

    def build(self) -> None:
        """Also the earlier library."""
        super().build()
        if self.earlier:
            self.earlier.build()

    def command(self) -> list[str | Path]:
        """The program."""
        return [self.out / "load"]

    def labels(self) -> dict[str, str]:
        """What the table calls them."""
        version = version_in((self.sources / self.name / self.versions).read_text(), self.kafka)
        return {
            Thalweg.name: f"clients/{self.name}",
            Earlier.name: "the earlier library and servers" if self.earlier else "the same with the earlier servers",
            Kafka.name: f"{self.kafka} {version}",
        }

    def command_for(self, system: System) -> list[str | Path]:
        """The program, and the word that chooses its library."""
        if isinstance(system, Earlier):
            return [*(self.earlier or self).command(), Thalweg.name]
        return [*self.command(), system.name]

    def measure(self, system: System, run: str, nth: int, seconds: float) -> Turn:
        """One turn: writes for some seconds, then reads everything."""
        stream = f"{self.name}-{nth}"
        system.create(stream)
        command = [*self.command_for(system), system.endpoint, stream, str(RECORD_BYTES), str(seconds)]
        said = subprocess.run(
            command, capture_output=True, text=True, env=environment(), check=False, timeout=seconds + GRACE_SECONDS
        )
        if said.returncode != 0:
            raise RuntimeError(f"`{' '.join(map(str, command))}` failed: {said.stderr.strip()}")
        system.delete(stream)
        answer = json.loads(said.stdout)
        mb_per_s, cpu_s_per_gb = _rates(**answer["written"])
        read_mb_per_s, read_cpu_s_per_gb = _rates(**answer["read"])
        return Turn(
            run=run,
            round=nth,
            durability=system.durability,
            system=system.name,
            mb_per_s=mb_per_s,
            cpu_s_per_gb=cpu_s_per_gb,
            client=self.name,
            read_mb_per_s=read_mb_per_s,
            read_cpu_s_per_gb=read_cpu_s_per_gb,
        )


def version_in(dependencies: str, name: str) -> str:
    """The first version after the name of a package."""
    versions: list[str] = re.findall(r"\d+\.\d+\.\d+", dependencies.partition(name)[2])
    return versions[0]


def _rates(records: int, seconds: float, cpu_seconds: float) -> tuple[float, float]:
    """Megabytes a second, and processor time for a gigabyte."""
    size = records * RECORD_BYTES
    return size / 1e6 / seconds, cpu_seconds / (size / 1e9)


class Python(Clients):
    """In an environment of its own."""

    name = "python"
    tools = ("python3",)
    install = "Python 3.14 or later with venv: https://www.python.org/downloads"
    kafka = "confluent-kafka"
    versions = "requirements.txt"

    def build_commands(self) -> list[list[str]]:
        """The packages."""
        venv = f"{self.out}/venv"
        return [["python3", "-m", "venv", venv], [f"{venv}/bin/pip", "install", "-q", "-r", self.versions]]

    def command(self) -> list[str | Path]:
        """The program needs no build."""
        return [self.out / "venv/bin/python", "-B", self.sources / self.name / "load.py"]


class Go(Clients):
    """As one binary."""

    name = "go"
    tools = ("go",)
    install = "Go 1.27 or later: https://go.dev/dl"
    kafka = "github.com/twmb/franz-go"
    versions = "go.mod"

    def build_commands(self) -> list[list[str]]:
        """The program with both libraries."""
        return [["go", "build", "-buildvcs=false", "-o", f"{self.out}/load", "."]]


class Java(Clients):
    """With Maven."""

    name = "java"
    tools = ("java", "javac", "mvn")
    install = "JDK 25 or later (https://adoptium.net) and Maven 3.10 or later (https://maven.apache.org)"
    kafka = "kafka-clients"
    versions = "pom.xml"

    def build_commands(self) -> list[list[str]]:
        """Thalweg's library, and the program with all jars."""
        maven = ["mvn", "-q", "-B", f"-Dmaven.repo.local={CACHE}/maven"]
        library = ["-f", str(self.uses[0]), f"-Dout={self.out}/library", "-Dmaven.test.skip", "install"]
        return [[*maven, *library], [*maven, "compile", "dependency:copy-dependencies"]]

    def command(self) -> list[str | Path]:
        """A new JVM for each turn, so the figures include the time of its compilers."""
        classes = f"{self.out}/classes:{self.out}/dependency/*"
        return ["java", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", classes, "ClientLoad"]


class TypeScript(Clients):
    """For Node.js."""

    name = "typescript"
    tools = ("node", "npm")
    install = "Node.js 26 or later: https://nodejs.org"
    kafka = "kafkajs"
    versions = "package.json"

    def build_commands(self) -> list[list[str]]:
        """Both packages, and the program."""
        return [["./build"]]

    def command(self) -> list[str | Path]:
        """The compiled program."""
        return ["node", self.out / "load.js"]


ALL: tuple[type[Clients], ...] = (Python, Go, Java, TypeScript)
