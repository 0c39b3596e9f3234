"""Measures compaction on three nodes: `make measure-compaction`. RECORDS sets the scale.

It prints all figures, and then fails if one of them breaks its bound.
"""

import os
import random
import re
import shutil
import subprocess
import time
from contextlib import closing
from statistics import quantiles

import pytest

from brokers import Brokers
from cluster import PATIENCE_SECONDS, eventually
from compacted import NODE_SETTINGS, create, survivors
from ports import free_address
from programs import kcat, lines
from test_configs import DELETE, alter
from test_lag import metrics

RECORDS = int(os.environ.get("RECORDS", "10000000"))
KEYS = 1_000
MIB = 2**20
BUDGET_MIB = 1_024
BASELINE_SECONDS = 10
ROUND_SECONDS_MAX = 600
WRITE_PAUSE_SECONDS = 0.002


@pytest.fixture
def cluster(tmp_path):
    assert RECORDS % (10 * KEYS) == 0, f"RECORDS must be a multiple of {10 * KEYS}"
    with closing(Brokers(tmp_path, 3, memory_bytes=BUDGET_MIB * MIB, **NODE_SETTINGS)) as started:
        yield started


def load(topic, chunks):
    command = [*kcat("write", topic.cluster.servers, topic.name), "-X", "enable.idempotence=true", "-X", "linger.ms=20"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, text=True) as producer:
        producer.stdin.writelines(chunks)
    assert producer.returncode == 0


def highest(exposed, name):
    """The highest value that any node reports for a metric."""
    return max(map(float, re.findall(rf"^thalweg_{re.escape(name)} (\S+)$", exposed, re.MULTILINE)))


def rebuild_seconds(cluster):
    """Replaces the last node with an empty one, and returns the time from its start until it has all replicas."""
    command = cluster.commands[-1]
    options = dict(zip(command[1::2], command[2::2], strict=True))
    old_id, old_address = options["--node-id"], options["--public-address"]
    cluster.nodes[-1].kill()
    cluster.nodes[-1].wait()
    shutil.rmtree(options["--data-dir"])
    options |= {f"--{port}-address": free_address() for port in ("public", "peer", "admin")}
    options["--node-id"] = str(int(old_id) + 1)
    command[1:] = [word for option in options.items() for word in option]
    cluster.admins[-1] = options["--admin-address"]
    cluster.servers = cluster.servers.replace(old_address, options["--public-address"])
    cluster.environment["THALWEG_ENDPOINT"] = cluster.servers
    began = time.monotonic()
    cluster.restart(-1)
    eventually(lambda: cluster.attempt("admin", "remove", old_id, "--yes").returncode == 0)
    cluster.await_all_replicas()
    return time.monotonic() - began


def test_overwriting_the_same_keys(cluster, tmp_path):
    topic, written, backups = create(cluster, 1), 0, []
    chunk = lines((f"key-{nth}", random.randbytes(50).hex()) for nth in range(KEYS))
    print(f"\n{KEYS:,} keys with values of 100 bytes; the disk figures are those of the fullest node")
    print("    writes  topic KiB  record store MiB  write-ahead log MiB  backup KiB  rebuild s")
    for total in RECORDS // 10, RECORDS // 2, RECORDS:
        load(topic, [chunk] * ((total - written) // KEYS))
        written = total
        eventually(lambda total=total: int(read_offsets(topic, "-c", "1")) == total - KEYS)
        assert len(survivors(topic)) == KEYS
        backup = tmp_path / f"backup-{total}"
        cluster.run("backup", "create", str(backup), topic.name)
        backups.append(sum(file.stat().st_size for file in backup.rglob("*") if file.is_file()))
        rebuild = rebuild_seconds(cluster)
        exposed = metrics(cluster)
        size = highest(exposed, f'stream_size_bytes{{stream="{topic.name}"}}') / 1_024
        store, log = (highest(exposed, name) / MIB for name in ("store_bytes", "wal_bytes"))
        print(f"{total:10,} {size:10.0f} {store:17.1f} {log:20.0f} {backups[-1] / 1_024:11.0f} {rebuild:10.1f}")
    assert max(backups) < 1.5 * min(backups)


def read_offsets(topic, *options):
    command = ["kcat", "-C", "-q", "-e", "-b", topic.cluster.servers, "-t", topic.name, "-f", r"%o\n", *options]
    return subprocess.check_output([*command, "-X", "queued.min.messages=2000000"], timeout=PATIENCE_SECONDS)


def latencies_ms(topic, producer, seconds):
    """Writes one record at a time, each with a new key."""
    latencies, errors, until = [], [], time.monotonic() + seconds
    while (began := time.monotonic()) < until:
        producer.produce(topic.name, "x" * 100, f"probe-{began}", on_delivery=lambda error, _: errors.append(error))
        while len(errors) == len(latencies):
            producer.poll(1)
        latencies.append(1_000 * (time.monotonic() - began))
        time.sleep(WRITE_PAUSE_SECONDS)
    assert not any(errors)
    return latencies


def test_distinct_keys(cluster):
    # The lag holds compaction back until all keys are written, so that a single round has to map them.
    topic = create(cluster, 1, {"min.compaction.lag.ms": "86400000", "min.cleanable.dirty.ratio": "0.5"})
    chunk = lines((f"key-#-{nth}", random.randbytes(8).hex()) for nth in range(KEYS))
    chunks = range(RECORDS // KEYS)
    load(topic, (chunk.replace("#", str(nth)) for nth in [*chunks[::100], *chunks]))
    producer = topic.producer({"linger.ms": 0})
    warm_up = latencies_ms(topic, producer, BASELINE_SECONDS / 2)
    usual = latencies_ms(topic, producer, BASELINE_SECONDS)
    loaded_mib = max(cluster.peak_mib())

    alter(topic, (DELETE, "min.compaction.lag.ms", None))
    began, during, share_bytes = time.monotonic(), [], 0
    while not highest(exposed := metrics(cluster), "compaction_rounds_total") or not during:
        assert time.monotonic() - began < ROUND_SECONDS_MAX, "the round has not finished"
        share_bytes = max(share_bytes, highest(exposed, 'memory_share_used_bytes{share="compaction"}'))
        during += latencies_ms(topic, producer, 0.5)
    peak_mib = max(cluster.peak_mib())
    share_limit = highest(exposed, 'memory_share_limit_bytes{share="compaction"}')

    print(f"\n{RECORDS:,} distinct keys in one shard: the round took {time.monotonic() - began:.0f} s")
    print(f"peak resident memory: {loaded_mib} MiB before the round, {peak_mib} MiB after it, of {BUDGET_MIB} MiB")
    print(f"memory share of compaction: {share_bytes / MIB:.0f} of {share_limit / MIB:.0f} MiB")
    p99 = {}
    for name, latencies in ("without", usual), ("during", during):
        percentiles = quantiles(latencies, n=100, method="inclusive")
        p99[name] = percentiles[98]
        print(f"{len(latencies):,} writes {name} a round: p50 {percentiles[49]:.2f} ms, p99 {p99[name]:.2f} ms")
    assert read_offsets(topic).count(b"\n") == RECORDS + len(warm_up + usual + during)
    assert peak_mib <= BUDGET_MIB
    assert p99["during"] <= 2 * p99["without"]
