"""Seeded rounds of trims, drains, reshards and kills under load. After each, every replica must match the ledger."""

import time
from collections import Counter
from contextlib import closing, nullcontext

from alarms import without_alarm
from nodes import running
from workload import Workload


def shuffled_again_and_again(random, choices):
    while True:
        yield from random.sample(choices, len(choices))


def run_rounds(workload, seconds):
    """Each round has a change and a fault, which overlap. Even the slowest machine runs each of them."""
    changes = [workload.draining, workload.draining, workload.resharding, workload.resharding, nullcontext]
    faults = [workload.kill_one, workload.kill_one_and_trim, workload.kill_all, workload.pause_one, workload.trim]
    rounds = zip(*(shuffled_again_and_again(workload.random, each) for each in (changes, faults)), strict=True)
    end = time.monotonic() + seconds
    for number, (change, fault) in enumerate(rounds, 1):
        title = f"round {number}: {change.__name__}, {fault.__name__}"
        print(title)
        workload.nodes.note(title)
        with workload.writing():
            workload.trim()
            with change():
                fault()
        workload.verify()
        if number >= max(len(changes), len(faults)) and time.monotonic() >= end:
            return


def test_every_replica_matches_the_ledger_through_trims_drains_reshards_and_kills(pytestconfig):
    seed, seconds = pytestconfig.getoption("seed"), pytestconfig.getoption("seconds")
    print(f'To repeat these steps: make test-replicas ARGS="test_random.py -s --seed={seed} --seconds={seconds}"')
    # With a fourth node, a drain moves replicas.
    with running(4) as nodes, without_alarm(nodes), closing(Workload(nodes, seed)) as workload:
        run_rounds(workload, seconds)
        for ledger in workload.ledgers:
            print(ledger.stream, dict(Counter(write.outcome.value for write in ledger.writes())))
            assert any(map(ledger.is_trimmed, ledger.writes()))
