"""Time and memory of a backlog that goes into Iceberg: tests/tables/run BINARY measure_iceberg.py [--help]"""

import argparse
import json
import random
import re
import tempfile
import time
from contextlib import closing
from pathlib import Path

import lakehouse
from cluster import Cluster


def fill(lake, options):
    """Returns the number of records. Each column has 10,000 values."""
    number = random.Random(1).randrange
    rests = [
        json.dumps({f"c{n}": number(10**6) if n % 2 else f"text {number(10**6)}" for n in range(1, options.columns)})[
            1:
        ]
        for _ in range(10_000)
    ]
    rows = options.backlog_mb * 1_000_000 // len(rests[0])
    for start in range(0, rows, len(rests)):
        lake.cluster.put(
            lake.name, ((n, f'{{"id": {n}, {rest}') for n, rest in zip(range(start, rows), rests, strict=False))
        )
    return rows


def measure(lake, options):
    rows = fill(lake, options)
    process = Path(f"/proc/{lake.cluster.nodes[0].pid}")

    def peak_mib():
        return int(re.search(r"VmHWM:\s*(\d+)", (process / "status").read_text())[1]) // 1_024

    # Resets the peak.
    (process / "clear_refs").write_text("5")
    before = peak_mib()
    began = time.monotonic()
    lake.create("--partitions", "day(_time)")
    while lake.cluster.attempt("deliver", "flush", lake.name).returncode:
        assert time.monotonic() - began < 3_600, lake.describe()["nodes"]
        time.sleep(1)
    seconds = time.monotonic() - began
    table = lake.table()
    assert sorted(table.scan(selected_fields=("id",)).to_arrow()["id"].to_pylist()) == list(range(rows))
    print(f"{options.backlog_mb} MB in {options.shards} shards with {options.columns} columns: {seconds:.0f} s")
    print(f"memory of the node: {before} MiB before, at most {peak_mib()} MiB")
    files = table.current_snapshot().summary["total-data-files"]
    metadata = table.metadata.model_dump_json()
    print(f"{len(lake.gateway.commits)} commits, {files} files, {len(metadata):,} bytes of metadata")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    for name, default in {"shards": 1_000, "columns": 200, "backlog-mb": 2_000}.items():
        parser.add_argument(f"--{name}", type=int, default=default, help=f"default: {default}")
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as folder,
        closing(Cluster(Path(folder), 1)) as cluster,
        lakehouse.running() as catalog,
    ):
        measure(lakehouse.Lake(cluster, catalog, options.shards), options)


if __name__ == "__main__":
    main()
