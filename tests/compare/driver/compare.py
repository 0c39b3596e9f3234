"""Measures Thalweg beside other systems, in turns, and prints how they compare: see README.md."""

import argparse
import contextlib
import datetime
import functools
import itertools
import os
import platform
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from types import FrameType

import clients
import delivery
import jobs
import kafka_clients
import kafka_tools
import kinesis_api
import network
import read_cost
import restart
import tiering
import versions
import zones
from figures import SAME_CLIENT, Turn, in_order_of_round, table
from servers import HOST, cpu_seconds, device_counters, written_bytes
from systems import ALL, NODES, Earlier, Installed, Kafka, Load, Nats, System, Thalweg
from zone_loads import LOADS

DURABILITIES = {
    "fsync": "Acknowledged when it is on stable storage of a majority",
    "os": "Acknowledged when it is in the page cache of a majority",
}
FREE_BYTES_MIN = 20e9
BURST = 10
# The default size of a turn, for the modes that write a fixed amount.
MEGABYTES = {"kafka_clients": 1000, "kafka_tools": 200, "read_cost": 500, "kinesis": 128}
# The modes whose rows can be chosen.
ROWS = {"zones": list(LOADS), "kinesis": list(kinesis_api.ROWS)}
# Servers go on working for a moment after the last acknowledgement.
SETTLE_SECONDS = 1
# The first round fills caches and files, and is not counted.
WARM_UP_SECONDS = 2

# Takes a system, the run, the number of the round, and seconds.
Measure = Callable[[System, str, int, float], Turn]


def one_or_more_of(known: list[str]) -> Callable[[str], list[str]]:
    """Parses words with commas between them."""

    def parse(text: str) -> list[str]:
        words = text.split(",")
        if unknown := [word for word in words if word not in known]:
            raise argparse.ArgumentTypeError(f"no {', '.join(unknown)}; there is {', '.join(known)}")
        return words

    return parse


def checkout(text: str) -> Path:
    """Parses the path of a checkout of Thalweg."""
    if not (Path(text) / clients.PROGRAMS).is_dir():
        raise argparse.ArgumentTypeError(
            f"{text} has no {clients.PROGRAMS}; `git worktree add FOLDER COMMIT` makes a checkout"
        )
    return Path(text).resolve()


def argument_parser() -> argparse.ArgumentParser:
    """Declares the options."""
    systems, durabilities = [system.name for system in ALL], list(DURABILITIES)
    parser = argparse.ArgumentParser(prog="make compare", description=__doc__)
    add = parser.add_argument
    add("--only", type=one_or_more_of(systems), default=systems, metavar=",".join(systems))
    mode = parser.add_mutually_exclusive_group().add_argument
    mode("--clients", action="store_true", help="measure the client libraries of Thalweg and Kafka, not the servers")
    mode("--kafka-clients", action="store_true", help="measure Thalweg and Kafka, both with Kafka's client for Java")
    mode("--kafka-tools", action="store_true", help="measure Thalweg and Kafka as shipped, with Kafka's own tools")
    mode("--read-cost", action="store_true", help="measure the servers' CPU for reading 12 and 480 partitions")
    mode("--zones", action="store_true", help="measure Thalweg and Kafka in three zones, as root: one round of 4 s")
    mode("--kinesis", action="store_true", help="measure only Thalweg: its Kinesis API with an AWS SDK, in one round")
    rows = "; ".join(f"of --{name}: {', '.join(known)}" for name, known in ROWS.items())
    add("--rows", type=lambda text: text.split(","), metavar="ROW,...", help=f"the loads {rows} (default: all)")
    sizes = ", ".join(f"{size} for --{name.replace('_', '-')}" for name, size in MEGABYTES.items())
    add("--megabytes", type=int, help=f"data of a turn (default: {sizes})")
    mode("--delivery", action="store_true", help="measure only Thalweg: its deliveries to SeaweedFS")
    mode("--tiering", action="store_true", help="measure only Thalweg: its tiering to SeaweedFS")
    mode("--work", action="store_true", help="measure triggers, and queues beside those of NATS, in one round")
    add("--jobs", type=int, default=1_000_000, help="most jobs in a queue of --work (default: %(default)s)")
    mode(
        "--restart", type=int, metavar="SHARDS", help="measure only Thalweg: a restart of all nodes with so many shards"
    )
    add("--before", type=Path, metavar="THALWEG", help="measure Thalweg beside the servers of this earlier build")
    mode("--all", action="store_true", help="with --before: measure both builds beside the other systems")
    add("--before-checkout", type=checkout, metavar="FOLDER", help="with --clients or --zones: earlier libraries")
    add("--durability", type=one_or_more_of(durabilities), default=durabilities, metavar=",".join(durabilities))
    add("--rounds", type=int, default=3, help="turns of each system (default: %(default)s)")
    add("--seconds", type=float, default=5, help="measured time of each load (default: %(default)s)")
    add("--warm-up", type=float, default=180, help="seconds of load for Kafka's JVMs at first (default: %(default)s)")
    add("--rate", type=int, default=1000, help="records a second of the steady load (default: %(default)s)")
    add(
        "--dir",
        type=Path,
        default=Path(tempfile.gettempdir()),
        help="a folder on the disk to use (default: %(default)s)",
    )
    add("--results", type=Path, help="add the figures to this file, and print the medians of all that it has")
    return parser


def arguments(words: list[str] | None = None) -> argparse.Namespace:
    """Parses the command line, checks that the options go together, and applies the defaults of the mode."""
    parser = argument_parser()
    durabilities = list(DURABILITIES)
    options = parser.parse_args(words)
    rows = next((known for name, known in ROWS.items() if getattr(options, name)), [])
    if rows:
        parser.set_defaults(rounds=1, seconds=4 if options.zones else options.seconds, rows=rows)
        options = parser.parse_args(words)
    if not set(options.rows or []) <= set(rows):
        parser.error(f"--rows accepts {', '.join(rows)}" if rows else "--rows needs --zones or --kinesis")
    if options.kinesis and (options.results or options.durability != durabilities):
        parser.error("--kinesis supports neither --results nor --durability")
    if options.zones and (options.results or options.durability != durabilities or not zones.chosen_systems(options)):
        parser.error("--zones measures only thalweg and kafka, and supports neither --results nor --durability")
    if options.all and not options.before:
        parser.error("--all needs --before")
    if options.before_checkout and not (options.before and (options.clients or options.zones)):
        parser.error("--before-checkout needs --before, and --clients or --zones")
    default_size = next((size for name, size in MEGABYTES.items() if getattr(options, name)), None)
    options.megabytes = default_size and (options.megabytes or default_size)
    if options.before and (options.delivery or options.tiering or options.work or default_size) and not options.kinesis:
        parser.error("this comparison measures one build; name it with THALWEG_BIN instead of --before")
    if options.kafka_clients:
        if "fsync" not in options.durability:
            parser.error("--kafka-clients syncs every record; leave out --durability")
        options.durability = ["fsync"]
    if options.kafka_tools or options.read_cost:
        if options.durability != durabilities:
            parser.error("this comparison runs each system with its default durability; leave out --durability")
        options.durability = [kafka_tools.AS_SHIPPED]
    return options


def say(text: str) -> None:
    """Tells people about the progress; the figures alone go to stdout."""
    print(f"compare: {text}", file=sys.stderr, flush=True)


def built[AnyInstalled: Installed](systems: Iterable[AnyInstalled]) -> Iterator[AnyInstalled]:
    """Those systems that can run here. Says about the others what they need."""
    for system in systems:
        if missing := system.missing():
            say(f"without {system.name}, for want of {', '.join(missing)}. It needs {system.install}")
            continue
        try:
            system.build()
            yield system
        except subprocess.CalledProcessError as error:
            say(f"without {system.name}: `{' '.join(error.cmd)}` failed. The first time, it fetches from the network")


def measure_servers(system: System, run: str, nth: int, seconds: float, rate: int) -> Turn:
    """One turn: as much as the servers take, then a steady rate with a reader."""
    system.create(f"maximum-{nth}")
    pids, disk = system.pids(), device_counters(system.folder)
    cpu, on_disk = cpu_seconds(pids), written_bytes(disk)
    written = system.write(f"maximum-{nth}", Load(2, seconds))
    time.sleep(SETTLE_SECONDS)
    cpu, on_disk_after = cpu_seconds(pids) - cpu, written_bytes(disk)

    system.create(f"steady-{nth}")
    steady = system.write(f"steady-{nth}", Load(1, seconds, rate, BURST))
    # Not earlier: a disk that discards the blocks of deleted files delays syncs, also those of the other systems.
    system.delete(f"maximum-{nth}")
    system.delete(f"steady-{nth}")
    disk_bytes = None
    if on_disk is not None and on_disk_after is not None:
        disk_bytes = (on_disk_after - on_disk) / written.total_bytes / len(NODES)
    return Turn(
        run=run,
        round=nth,
        durability=system.durability,
        system=system.name,
        mb_per_s=written.bytes / seconds / 1e6,
        cpu_s_per_gb=cpu / (written.total_bytes / 1e9),
        disk_bytes_per_byte=disk_bytes,
        ack_ms=steady.ack_ms or (0, 0),
        end_to_end_ms=steady.end_to_end_ms,
    )


@contextlib.contextmanager
def left_out_if_it_fails(system: System, running: list[System]) -> Iterator[None]:
    """Goes on with the other systems."""
    try:
        yield
    except (RuntimeError, TimeoutError, subprocess.SubprocessError) as error:
        say(f"{system.durability}: on without {system.name}, which failed: {error}\n{system.logs()}")
        running.remove(system)
        system.stop()


def compare(
    systems: list[System], measures: list[Measure], durability: str, options: argparse.Namespace
) -> Iterator[Turn]:
    """All rounds of one class of durability, with the same servers."""
    run = datetime.datetime.now().isoformat(timespec="seconds")
    running = list(systems)
    with (
        tempfile.TemporaryDirectory(prefix="thalweg-compare-", dir=options.dir) as folder,
        contextlib.ExitStack() as ends,
    ):
        for system in systems:
            say(f"{durability}: starting {system.name}")
            ends.callback(system.stop)
            with left_out_if_it_fails(system, running):
                system.start(Path(folder) / system.name, durability)
                kafka_clients.warm_up(system, options.warm_up, say)
        for nth, measure in itertools.product(range(options.rounds + 1), measures):
            for system in in_order_of_round(nth, running):
                with left_out_if_it_fails(system, running):
                    turn = measure(system, run, nth, options.seconds if nth else WARM_UP_SECONDS)
                    say(f"{durability}: {f'round {nth}' if nth else 'warm-up'}: {turn}")
                    if nth:
                        yield turn


def end(signal_number: int, _: FrameType | None) -> None:
    """Ends this program, and on the way out its servers, which a second signal must not interrupt."""
    for each in (signal.SIGINT, signal.SIGTERM):
        signal.signal(each, signal.SIG_IGN)
    sys.exit(128 + signal_number)


def compare_builds(options: argparse.Namespace) -> int:
    """Measures this build of Thalweg, and an earlier one if it is given. Returns the exit code."""
    builds: dict[str, Thalweg] = {"before": Earlier(str(options.before))} if options.before else {}
    builds["now"] = Thalweg()
    if len(list(built(builds.values()))) < len(builds):
        return 2
    if options.kinesis:
        return kinesis_api.compare(builds, options, say) if list(built([kinesis_api.Program()])) else 2
    if options.restart:
        return restart.compare(builds, options, say)
    return versions.compare(builds, options, say)


def chosen_systems(options: argparse.Namespace) -> list[System]:
    """Those that the options ask for, in the order of the table."""
    known = [system for system in ALL if system.name in clients.SYSTEMS or not options.clients]
    systems = [system() for system in known if system.name in options.only]
    if options.before:
        systems.insert(1, Earlier(str(options.before)))
    return systems


def compare_systems(options: argparse.Namespace) -> int:
    """Measures the servers of several systems, or their client libraries. Returns the exit code."""
    libraries = [language(earlier_checkout=options.before_checkout) for language in clients.ALL]
    languages = list(built(libraries)) if options.clients else []
    systems = list(built(chosen_systems(options)))
    measures: list[Measure] = [language.measure for language in languages]
    labels = {language.name: language.labels() for language in languages}
    if not options.clients:
        measures = [functools.partial(measure_servers, rate=options.rate)]
        labels = {"": {system.name: system.version() for system in systems}}
    report(systems, measures, labels, options)
    return 0


def compare_with_kafka_clients(options: argparse.Namespace) -> int:
    """Measures the servers of Thalweg and Kafka with the same client. Returns the exit code."""
    both: list[System] = [kafka_clients.ThalwegForKafka(), Kafka()]
    if len(list(built(both))) < len(both):
        return 2
    measure = functools.partial(kafka_clients.measure, megabytes=options.megabytes)
    turns = report(both, [measure], {SAME_CLIENT: {system.name: system.version() for system in both}}, options)
    ratios = kafka_clients.ratios(turns)
    print(f"\n{ratios or 'No round has measured both systems.'}")
    return 0 if ratios else 1


def compare_as_shipped(options: argparse.Namespace) -> int:
    """Measures Thalweg and Kafka with Kafka's tools, or their cost of reading. Returns the exit code."""
    both: list[System] = [kafka_clients.ThalwegForKafka(), Kafka()]
    needed: list[Installed] = [*both, clients.Python()]
    if len(list(built(needed))) < len(needed):
        return 2
    systems = [system for system in both if system.name in options.only or options.kafka_tools]
    loads = kafka_tools.LOADS if options.kafka_tools else read_cost.LOADS
    measures: list[Measure] = [functools.partial(load.measure, megabytes=options.megabytes) for load in loads]
    turns = run_rounds(systems, measures, options)
    labels = {system.name: system.version() for system in systems}
    figures = kafka_tools.table(turns) if options.kafka_tools else read_cost.table(turns, labels)
    print(f"\n{' and '.join(labels.values())}, as shipped:\n\n{figures or 'No round has measured all loads.'}")
    return 0 if figures else 1


def compare_in_zones(options: argparse.Namespace) -> int:
    """Builds the programs while the registries are reachable, and measures in three zones. Returns the exit code."""
    if os.geteuid() != 0:
        say("--zones creates network namespaces; run it as root")
        return 2
    python = clients.Python(earlier_checkout=options.before_checkout)
    needed: list[Installed] = [network.Network(), Kafka(), python, *zones.chosen_systems(options).values()]
    if not network.is_isolated() and len(list(built(needed))) < len(needed):
        return 2
    return zones.measure(options, say)


def run_rounds(systems: list[System], measures: list[Measure], options: argparse.Namespace) -> list[Turn]:
    """Runs all rounds, and prints the machine and the date. Returns the turns, with those of the results file."""
    turns = []
    if options.results and options.results.exists():
        turns = [Turn.from_json(line) for line in options.results.read_text().splitlines()]
    for durability in options.durability:
        for turn in compare(systems, measures, durability, options):
            turns.append(turn)
            if options.results:
                with options.results.open("a") as results:
                    print(turn.to_json(), file=results)
    print(f"{platform.system()} {platform.release()}, {datetime.date.today()}")
    return turns


def report(
    systems: list[System], measures: list[Measure], labels: dict[str, dict[str, str]], options: argparse.Namespace
) -> list[Turn]:
    """Runs all rounds, and prints a table for each client in `labels`. Returns the turns."""
    turns = run_rounds(systems, measures, options)
    for durability in options.durability:
        print(f"\n{DURABILITIES[durability]}:")
        for client, rows in labels.items():
            print(f"\n{table(turns, durability, rows, client)}")
    return turns


def compare_on_loopback(options: argparse.Namespace) -> int:
    """Runs one of the modes that use the real disk. Returns the exit code."""
    is_bounded = options.megabytes and not options.kinesis
    needed = kafka_clients.disk_bytes(options.megabytes) if is_bounded else FREE_BYTES_MIN
    if shutil.disk_usage(options.dir).free < needed:
        say(f"{options.dir} has less than {needed / 1e9:.0f} GB free; --dir names another folder")
        return 2
    if options.delivery:
        return delivery.measure(options, say)
    if options.tiering:
        return tiering.measure(options, say)
    if options.work:
        queues = [each for each in (Thalweg(flags=("--outgoing-hosts", HOST)), Nats()) if each.name in options.only]
        return jobs.measure(list(built(queues)), options, say) if list(built([jobs.Program()])) else 2
    if options.kinesis or options.restart or (options.before and not options.all and not options.clients):
        return compare_builds(options)
    others = compare_as_shipped if options.kafka_tools or options.read_cost else compare_systems
    return compare_with_kafka_clients(options) if options.kafka_clients else others(options)


def main() -> int:
    """Runs the comparison."""
    options = arguments()
    for each in (signal.SIGINT, signal.SIGTERM):
        signal.signal(each, end)
    return compare_in_zones(options) if options.zones else compare_on_loopback(options)


if __name__ == "__main__":
    sys.exit(main())
