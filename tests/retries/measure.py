"""Compares PutRecord with and without invocation ids on three local nodes. Arguments go to `thalweg bench produce`."""

import sys
from contextlib import closing
from pathlib import Path
from statistics import mean
from tempfile import TemporaryDirectory

from cluster import Cluster

BENCH = ["bench", "produce", "--api", "kinesis", "--batch-records", "1", "--shards", "4", "--no-host", "--json"]
LOAD = ["--concurrency", "64", "--duration", "7s", "--warm-up", "1s", "--settle", "0s"]

rates = {False: [], True: []}
with TemporaryDirectory() as folder, closing(Cluster(Path(folder), 3)) as cluster:
    # This order cancels a steady drift of the machine.
    for has_ids in [False, True, True, False] * 2:
        [report] = cluster.run(*BENCH, *(sys.argv[1:] or LOAD), *["--invocation-ids"] * has_ids)
        rates[has_ids].append(report["records_per_s"])
        print(f"{'with' if has_ids else 'without':7} ids: {rates[has_ids][-1]:.0f} calls per second", flush=True)
print(f"cost: {1 - mean(rates[True]) / mean(rates[False]):.1%}")
