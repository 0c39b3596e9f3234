"""Measures Thalweg in three zones, beside Kafka and the physical limit. One system runs at a time."""

import argparse
import itertools
import shutil
import socketserver
import subprocess
import threading
from collections.abc import Callable

from clients import Python
from kafka_clients import ThalwegForKafka
from kafka_tools import AS_SHIPPED
from network import FAR, NEAR, SCRATCH, Network, isolate
from systems import Kafka, Thalweg, WithLoadProgram
from zone_loads import (
    HOME,
    LOADS,
    ORDERS,
    SLOW_SYNC_MS,
    SYNC_MS,
    SYNCED_LOADS,
    Client,
    Figures,
    Target,
    orders,
    warm_up,
)
from zone_table import BEFORE, KAFKA, LIMIT, SYNCING_KAFKA, THALWEG, Results, table

FAILURES = (RuntimeError, OSError, subprocess.SubprocessError)


class Sink(socketserver.BaseRequestHandler):
    """The receiver of bare TCP."""

    def handle(self) -> None:
        """Discards all data."""
        buffer = bytearray(1 << 20)
        while self.request.recv_into(buffer):
            pass


def limits(network: Network, options: argparse.Namespace) -> Figures:
    """Measures what the network and the syncs allow."""
    with socketserver.TCPServer((network.host(NEAR), 0), Sink) as sink:
        threading.Thread(target=sink.serve_forever, daemon=True).start()
        client = Client(network, Python(), f"{network.host(NEAR)}:{sink.server_address[1]}", options.seconds)
        for sync_ms, more in ((SYNC_MS, []), (SLOW_SYNC_MS, ["lone-16", "steady-16"])):
            network.set_sync_ms(sync_ms)
            # From the client to the leader, from there to a follower and its disk, and back.
            write_ms = 2 * client.call("round_trip_ms", site=HOME) + client.call("sync_ms")
            yield from ((key, write_ms) for key in (f"lone-{sync_ms}", f"rust-{sync_ms}", f"python-{sync_ms}", *more))
        if "far" in options.rows:
            rate = client.call("tcp_mb_per_s", site=FAR)
            yield from (("far-write", rate), ("far-read", rate))
        sink.shutdown()


def chosen_systems(options: argparse.Namespace) -> dict[str, WithLoadProgram]:
    """The systems that the options ask for, by their column."""
    systems: dict[str, WithLoadProgram] = {}
    if Thalweg.name in options.only:
        systems[THALWEG] = ThalwegForKafka()
    if options.before:
        systems[BEFORE] = earlier = ThalwegForKafka(str(options.before))
        earlier.binary = earlier.server_binary
    if Kafka.name in options.only:
        systems[KAFKA] = Kafka()
    return systems


def run_loads(
    column: str, target: Target, options: argparse.Namespace, results: Results, say: Callable[[str], None]
) -> bool:
    """Adds the figures of one system to `results`. Returns whether all loads have succeeded."""
    is_complete = True
    for _, name in itertools.product(range(options.rounds), options.rows):
        for each in (KAFKA, SYNCING_KAFKA) if column == KAFKA and name in SYNCED_LOADS else (column,):
            target.system.durability = "fsync" if each == SYNCING_KAFKA else AS_SHIPPED
            target.client.network.set_sync_ms(SYNC_MS)
            try:
                for key, figure in LOADS[name](target):
                    say(f"{each}: {key}: {figure:.3g}")
                    results.setdefault((each, key), []).append(figure)
            except FAILURES as error:
                say(f"{each}: {name} failed: {error}\n{target.system.logs()}")
                is_complete = False
    return is_complete


def measure(options: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Prints the table, and returns the exit code. All programs must be built already."""
    isolate()
    network = Network()
    network.start()
    ORDERS.write_text("\n".join(orders()))
    python = Python(earlier_checkout=options.before_checkout)
    results: Results = {(LIMIT, key): [figure] for key, figure in limits(network, options)}
    is_complete = True
    for column, system in chosen_systems(options).items():
        say(f"{column}: starting {system.version()}")
        network.set_sync_ms(0)
        system.placement = network
        try:
            system.start(SCRATCH / "servers", AS_SHIPPED)
            library = python.earlier if column == BEFORE and python.earlier else python
            target = Target(system, Client(network, library, system.addresses, options.seconds, column == BEFORE))
            if column == KAFKA:
                warm_up(target)
            is_complete &= run_loads(column, target, options, results, say)
        except FAILURES as error:
            say(f"{column} failed: {error}\n{system.logs()}")
            is_complete = False
        finally:
            system.servers.kill()
            system.stop()
            shutil.rmtree(system.folder)
    print(table(results))
    return 0 if is_complete else 1
