"""Measures writes to one stream while the third of three nodes is rebuilt over slow links: `make measure-rebuild`.

Needs root, `ip` and `tc`. Everything runs in private namespaces, which end with this program.
"""

import argparse
import json
import os
import subprocess
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http import HTTPStatus
from http.client import HTTPConnection
from statistics import quantiles

from network import isolate, run
from waiting import PATIENCE_SECONDS, wait_until

NODES = (1, 2, 3)


def connect_nodes(congestion_control: str) -> None:
    """Gives each node a namespace on one bridge."""
    run("ip link add name switch up type bridge")
    run("ip addr add 10.78.0.250/24 dev switch")
    for node in NODES:
        run(f"ip netns add n{node}")
        run(f"ip link add name port{node} up master switch type veth peer name eth0 netns n{node}")
        run(f"ip -n n{node} addr add 10.78.0.{node}/24 dev eth0")
        for device in ("lo", "eth0"):
            run(f"ip -n n{node} link set {device} up")
        run(f"ip -n n{node} route replace 10.78.0.0/24 dev eth0 congctl {congestion_control}")


def shape(mbit: int) -> None:
    """Limits what each node sends and receives."""
    rule = f"root tbf rate {mbit}mbit burst {max(16, mbit // 8)}k latency 500ms"
    for node in NODES:
        run(f"tc qdisc replace dev port{node} {rule}")
        run(f"tc -n n{node} qdisc replace dev eth0 {rule}")


def received_bytes() -> int:
    """What the third node has received."""
    return int(json.loads(run("tc -s -j qdisc show dev port3"))[0]["bytes"])


def put(number: int) -> float:
    """Writes one small record, and returns the milliseconds that it took."""
    body = json.dumps({"StreamName": "other", "PartitionKey": str(number), "Data": "AAAA"})
    headers = {"X-Amz-Target": "Kinesis_20131202.PutRecord", "Content-Type": "application/x-amz-json-1.1"}
    with closing(HTTPConnection("10.78.0.1", 4567, timeout=60)) as connection:
        connection.connect()
        began = time.monotonic()
        connection.request("POST", "/", body, headers)
        is_written = connection.getresponse().status == HTTPStatus.OK
        return 1000 * (time.monotonic() - began) if is_written else float("inf")


def write_until(is_done: Callable[[float], bool]) -> str:
    """Starts 20 writes per second until `is_done` accepts the elapsed seconds, and describes their latencies."""
    began = time.monotonic()
    with ThreadPoolExecutor(128) as pool:
        writes = [pool.submit(put, 0)]
        while len(writes) % 10 or not is_done(elapsed := time.monotonic() - began):
            if time.monotonic() > began + PATIENCE_SECONDS:
                raise TimeoutError("the rebuild does not end")
            writes.append(pool.submit(put, len(writes)))
            time.sleep(0.05)
    latencies = [write.result() for write in writes]
    tenths = quantiles(latencies, n=10)
    return f"p50 {tenths[4]:.1f} ms, p90 {tenths[8]:.1f} ms, {latencies.count(float('inf'))} failed in {elapsed:.1f} s"


def measure(programs: list[str], mbit: int, options: argparse.Namespace, stack: ExitStack) -> None:
    """Runs one cluster, which ends with `stack`."""
    folder = stack.enter_context(tempfile.TemporaryDirectory())

    def start(node: int, node_id: int) -> subprocess.Popen[bytes]:
        command = (
            f"ip netns exec n{node} {programs[-1 if node == 3 else 0]} server --node-id {node_id} "
            f"--data-dir {folder}/{node_id} --public-address 10.78.0.{node}:4567 --peer-address 10.78.0.{node}:4568 "
            "--seeds 10.78.0.1:4568,10.78.0.2:4568,10.78.0.3:4568 --memory-bytes 1GiB"
        )
        process = stack.enter_context(subprocess.Popen(command.split(), stdout=options.log, stderr=options.log))
        stack.callback(process.kill)
        return process

    def thalweg(command: str) -> str:
        return run(f"{programs[0]} {command} --endpoint 10.78.0.1:4567 --timeout 60s")

    def is_well() -> bool:
        command = [programs[0], "status", "--endpoint", "10.78.0.1:4567"]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0

    shape(10_000)
    third = [start(node, node) for node in NODES][-1]
    wait_until("the cluster is formed", lambda: is_well() and len(thalweg("admin nodes").splitlines()) == len(NODES))
    thalweg("stream create other --shards 3")
    thalweg("stream create bulk --shards 6")
    if options.limit:
        thalweg(f"admin balancing change --catch-up-rate {options.limit}")
    shape(mbit)
    usual = write_until(lambda seconds: seconds > 5)
    third.kill()
    shape(10_000)
    size_mb = options.megabytes or 2 * mbit
    load = f"--rate 20MB/s --duration {size_mb * 50}ms --batch-size 512KiB --data random"
    thalweg(f"bench produce --stream bulk {load} --warm-up 0s --no-host")
    shape(mbit)
    before = received_bytes()
    start(3, 3 if options.outage else 4)
    write_until(lambda _: received_bytes() > before + 1e6)
    during = write_until(lambda _: received_bytes() > before + size_mb * 1e6 and is_well())
    print(f"{','.join(programs)}, {mbit} Mbit/s, {size_mb} MB ({(received_bytes() - before) / 1e6:.0f} MB received)")
    print(f"  usual:   {usual}\n  rebuild: {during}; the link needs {8 * size_mb / mbit:.1f} s", flush=True)


def main() -> None:
    """Measures each program at each bandwidth."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", nargs="+", help="a thalweg program, or A,B to run B on the third node")
    parser.add_argument("--mbit", type=int, nargs="+", default=[160, 40])
    parser.add_argument("--megabytes", type=int, help="the data to copy (default: what the link carries in 16 s)")
    parser.add_argument("--outage", action="store_true", help="the third node returns instead of being replaced")
    parser.add_argument("--tcp", default="cubic", help="the nodes' congestion control")
    parser.add_argument("--limit", help="the catch-up rate, such as 2MB")
    parser.add_argument("--log", type=argparse.FileType("a"), default=os.devnull, help="a file for the nodes' logs")
    options = parser.parse_args()
    isolate()
    connect_nodes(options.tcp)
    for mbit in options.mbit:
        for programs in options.programs:
            with ExitStack() as stack:
                measure(programs.split(","), mbit, options, stack)


if __name__ == "__main__":
    main()
