"""Measures the rate and the memory of `thalweg import copy`: tests/import/run BINARY measure [SHARDS:MIB ...]

The source enforces the read limits of AWS.
"""

import json
import os
import sys
import tempfile
import time
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from sites import Shell, Site

MIB = 1024 * 1024
RECORD_BYTES = 4_096


@dataclass
class Copy:
    seconds: float
    peak_bytes: int


def fill(source: Site, stream: str, shards: int, mib_per_shard: int) -> None:
    """Gives every shard the same backlog, and then the limits of AWS."""
    source.create(stream, shards)
    for shard in source.shards(stream):
        record = {"PartitionKey": "k", "ExplicitHashKey": shard["HashKeyRange"]["StartingHashKey"]}
        for _ in range(mib_per_shard):
            records = [record | {"Data": os.urandom(RECORD_BYTES - 1)} for _ in range(MIB // RECORD_BYTES)]
            assert source.kinesis.put_records(StreamName=stream, Records=records)["FailedRecordCount"] == 0
    source.run(f"stream change {stream} --limits kinesis")


def measured_copy(shell: Shell, stream: str, options: str = "", **variables: str) -> Copy:
    """The whole command, with its start. The memory is the peak of its anonymous pages."""
    began = time.monotonic()
    peaks = {"RssAnon": 0, "RssFile": 0, "VmHWM": 0}
    process = shell.start(f"thalweg import copy {stream} --no-follow {options}", stream, **variables)
    while process.poll() is None:
        for line in Path(f"/proc/{process.pid}/status").read_text().splitlines():
            name, _, value = line.partition(":")
            if name in peaks:
                peaks[name] = max(peaks[name], int(value.split()[0]) * 1024)
        time.sleep(0.02)
    assert process.returncode == 0, shell.read(stream)
    # Both are lower bounds. The samples miss short peaks, which the kernel's high-water mark records. That mark
    # includes the pages of the executable, and some of those may have been loaded only after the peak.
    return Copy(time.monotonic() - began, max(peaks["RssAnon"], peaks["VmHWM"] - peaks["RssFile"]))


def main(cases: list[str]) -> None:
    with tempfile.TemporaryDirectory() as folder, closing(Shell(Path(folder))) as shell:
        source, target = Site(shell, "source"), Site(shell, "target")
        shell.connect(source.url, target)
        for case in cases:
            shards, mib = map(int, case.split(":"))
            stream = f"backlog-{shards}-{mib}"
            fill(source, stream, shards, mib)
            copy = measured_copy(shell, stream)
            copied = sum(json.loads(line)["copied_records"] for line in shell.read(f"{stream}.out").splitlines())
            assert copied * RECORD_BYTES == shards * mib * MIB
            rate = f"{mib / copy.seconds:.0%} of 1 MiB/s per shard"
            memory = f"{copy.peak_bytes / MIB:.0f} MiB of memory"
            print(f"{shards} shards of {mib} MiB: {copy.seconds:.1f} s, {rate}, {memory}")
            for site in (source, target):
                site.run(f"stream delete {stream} --yes")


if __name__ == "__main__":
    main(sys.argv[1:] or ["4:6", "4:60", "40:6", "160:3"])
