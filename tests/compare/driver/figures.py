"""What was measured, and the table that compares it. Everything here is computed from its arguments."""

import json
from collections.abc import Callable, Iterable
from dataclasses import asdict, dataclass
from statistics import median

BASELINE = "thalweg"
# The client of turns in which all systems have the same one. Their processor time is that of the servers.
SAME_CLIENT = "kafka-clients"


@dataclass(frozen=True)
class Turn:
    """One system's figures of one round: those of its servers, or those of a client library.

    A latency is a median and a 99th percentile in milliseconds.
    """

    run: str
    round: int
    durability: str
    system: str
    mb_per_s: float
    # Of the servers, or of the client if there is one.
    cpu_s_per_gb: float
    disk_bytes_per_byte: float | None = None
    ack_ms: tuple[float, float] | None = None
    end_to_end_ms: tuple[float, float] | None = None
    # The language of the client library, or the name of the load.
    client: str = ""
    read_mb_per_s: float = 0
    read_cpu_s_per_gb: float = 0

    def __str__(self) -> str:
        """For the progress."""
        name = f"{self.client} {self.system}".lstrip()
        latency = f", {self.ack_ms[1]:.1f} ms" if self.ack_ms else ""
        reading = f", read at {self.read_mb_per_s:.0f} MB/s" if self.read_mb_per_s else ""
        return f"{name}: {self.mb_per_s:.0f} MB/s, {self.cpu_s_per_gb:.1f} CPU-s/GB{latency}{reading}"

    def to_json(self) -> str:
        """One line, as a results file has it."""
        return json.dumps(asdict(self))

    @staticmethod
    def from_json(line: str) -> Turn:
        """The turn of such a line."""
        fields = json.loads(line)
        for name in ("ack_ms", "end_to_end_ms"):
            fields[name] = fields[name] and tuple(fields[name])
        return Turn(**fields)


def in_order_of_round[Measured](nth: int, systems: Iterable[Measured]) -> list[Measured]:
    """Reverses every second round, because disk and servers are still busy with one turn when the next begins."""
    return list(systems)[:: 1 if nth % 2 else -1]


def relative(
    turns: Iterable[Turn], system: str, figure: Callable[[Turn], float], baseline: str = BASELINE
) -> float | None:
    """A system's figure as a multiple of the baseline's: the median of the rounds in which both were measured.

    Neighbours slow a machine down for minutes, and then both, so figures are only compared within a round.
    """
    by_round: dict[tuple[str, int, str], dict[str, float]] = {}
    for turn in turns:
        by_round.setdefault((turn.run, turn.round, turn.durability), {})[turn.system] = figure(turn)
    pairs = [figures for figures in by_round.values() if {system, baseline} <= figures.keys()]
    ratios = [figures[system] / figures[baseline] for figures in pairs if figures[baseline] > 0]
    return median(ratios) if ratios else None


def table(turns: list[Turn], durability: str, labels: dict[str, str], client: str = "") -> str:
    """A Markdown table of one durability class: the medians of all rounds, a row for each of `labels` with a turn.

    With the language of a client, it has the figures of that client's library.
    """
    turns = [turn for turn in turns if (turn.durability, turn.client) == (durability, client)]
    columns = {"": _SERVER_COLUMNS, SAME_CLIENT: _BACKLOG_COLUMNS}.get(client, _CLIENT_COLUMNS)
    lines = [f"| | {' | '.join(columns)} |", f"|{'---|' * (len(columns) + 1)}"]
    for system, label in labels.items():
        if any(turn.system == system for turn in turns):
            cells = [label, *(cell(turns, system) for cell in columns.values())]
            lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)


def _compared(figure: Callable[[Turn], float], digits: int) -> Callable[[list[Turn], str], str]:
    def cell(turns: list[Turn], system: str) -> str:
        own = median(figure(turn) for turn in turns if turn.system == system)
        return f"{own:.{digits}f}{_times(system, relative(turns, system, figure))}"

    return cell


def _disk(turns: list[Turn], system: str) -> str:
    own = [turn.disk_bytes_per_byte for turn in turns if turn.system == system]
    known = [each for each in own if each is not None]
    return f"{median(known):.2f}" if known else "–"


def _times(system: str, ratio: float | None) -> str:
    return "" if ratio is None or system == BASELINE else f" ({ratio:.2f}×)"


def _latency(figure: Callable[[Turn], tuple[float, float] | None]) -> Callable[[list[Turn], str], str]:
    def cell(turns: list[Turn], system: str) -> str:
        quantiles = [found for turn in turns if turn.system == system and (found := figure(turn))]
        return " / ".join(_digits(median(each)) for each in zip(*quantiles, strict=True)) or "–"

    return cell


def _digits(millis: float) -> str:
    return f"{millis:.1f}" if millis < 10 else f"{millis:.0f}"


_SERVER_COLUMNS = {
    "MB/s": _compared(lambda turn: turn.mb_per_s, 0),
    "server CPU-s/GB": _compared(lambda turn: turn.cpu_s_per_gb, 1),
    "disk bytes": _disk,
    "acknowledged, ms": _latency(lambda turn: turn.ack_ms),
    "at the reader, ms": _latency(lambda turn: turn.end_to_end_ms),
}
_BACKLOG_COLUMNS = {
    "written, MB/s": _compared(lambda turn: turn.mb_per_s, 0),
    "server CPU-s/GB written": _compared(lambda turn: turn.cpu_s_per_gb, 1),
    "read, MB/s": _compared(lambda turn: turn.read_mb_per_s, 0),
    "server CPU-s/GB read": _compared(lambda turn: turn.read_cpu_s_per_gb, 1),
}
_CLIENT_COLUMNS = {
    "written, MB/s": _compared(lambda turn: turn.mb_per_s, 0),
    "writer CPU-s/GB": _compared(lambda turn: turn.cpu_s_per_gb, 1),
    "read, MB/s": _compared(lambda turn: turn.read_mb_per_s, 0),
    "reader CPU-s/GB": _compared(lambda turn: turn.read_cpu_s_per_gb, 1),
}
