"""The table of the three-zone mode. Everything here is computed from its arguments."""

from dataclasses import dataclass
from statistics import median

THALWEG = "Thalweg"
BEFORE = "Earlier build"
KAFKA = "Kafka"
SYNCING_KAFKA = "Kafka with syncs"
LIMIT = "Limit"

# The figure of each round, by column and by the key of the row.
Results = dict[tuple[str, str], list[float]]


@dataclass(frozen=True)
class Row:
    """One figure of all systems."""

    key: str
    label: str
    # Another column of this row, or the key of another row in the same column.
    reference: str | None = None
    goal: str = ""


ROWS = (
    Row("lone-3", "One record, p50 ms", LIMIT),
    Row("rust-3", "Rust, one shard, 500 records/s, p50 ms", LIMIT),
    Row("python-3", "Python, one shard, 500 records/s, p50 ms", "rust-3", "≤ 1.3×"),
    Row("lone-10", "10 ms syncs: one record, p50 ms", LIMIT),
    Row("rust-10", "10 ms syncs: Rust, one shard, 500 records/s, p50 ms", LIMIT),
    Row("python-10", "10 ms syncs: Python, one shard, 500 records/s, p50 ms", "rust-10", "≤ 1.3×"),
    Row("lone-16", "10 ms syncs: librdkafka, 16 partitions, one record, p50 ms", LIMIT),
    Row("steady-16", "10 ms syncs: librdkafka, 16 partitions, 500 records/s, p50 ms", "lone-16", "≤ 2×"),
    Row("bulk-1", "librdkafka writes one partition, MB/s", KAFKA, "≥ 1×"),
    Row("bulk-16", "librdkafka writes 16 partitions, MB/s", KAFKA, "≥ 1×"),
    Row("far-write", "A client 50 ms away writes one shard, MB/s", LIMIT, "≥ 0.8×"),
    Row("far-read", "A client 50 ms away reads one shard, MB/s", LIMIT, "≥ 0.8×"),
    Row("fetched", "A Kafka consumer reads 10 MB of JSON that was written compressed, MB received", KAFKA, "≤ 1×"),
    Row("rack", "The same with `client.rack`, MB across zones", goal="0"),
    Row("tail-own", "A worker tails a stream, bytes across zones per byte", goal="< 0.1"),
    Row("tail-other", "The same if its endpoint is in another zone", goal="< 0.1"),
    Row("consumers", "48 consumers read a keyed topic, server CPU-s/GB", KAFKA, "≤ 1.3×"),
    Row("evicted", "48 consumers read beyond the node's cache, server CPU-s/GB", KAFKA, "≤ 3.3×"),
)


def table(results: Results) -> str:
    """The medians as Markdown, without empty rows and columns. Thalweg's figures have their ratio to the reference."""
    medians = {cell: median(figures) for cell, figures in results.items()}
    measured = {column for column, _ in medians}
    columns = [column for column in (THALWEG, BEFORE, KAFKA, SYNCING_KAFKA, LIMIT) if column in measured]
    lines = [f"| | {' | '.join(columns)} | Ratio to | Goal |", f"|---|{'--:|' * len(columns)}---|--:|"]
    for row in ROWS:
        if any((column, row.key) in medians for column in measured - {LIMIT}):
            cells = [_cell(medians, column, row) for column in columns]
            reference = row.reference if row.reference in (KAFKA, LIMIT, None) else "Row above"
            lines.append(f"| {' | '.join([row.label, *cells, reference or '', row.goal])} |")
    return "\n".join(lines)


def _cell(medians: dict[tuple[str, str], float], column: str, row: Row) -> str:
    figure = medians.get((column, row.key))
    if figure is None:
        return "–"
    text = f"{figure:.{2 if figure < 3 else 1 if figure < 30 else 0}f}"
    if row.reference is None or column not in (THALWEG, BEFORE):
        return text
    reference = medians.get((row.reference, row.key)) or medians.get((column, row.reference))
    return f"{text} ({figure / reference:.2f}×)" if reference else text
