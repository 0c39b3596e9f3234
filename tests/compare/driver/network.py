"""Three zones and two sites for clients, as network namespaces with delays between them.

Holds: devices and mounts exist only inside private namespaces, which end with this program.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

from servers import Processes
from systems import NODES, Installed, Placement

# Sites 1 to 3 are the zones. NEAR is a fourth zone without a server, and the driver runs there.
NEAR = 4
FAR = 5
ROUND_TRIP_MS = 1.5
FAR_ROUND_TRIP_MS = 50
# A file system in memory, after `isolate`.
SCRATCH = Path("/run")
_INSIDE = "COMPARE_INSIDE"


def run(command: str) -> str:
    """Returns the output of a command that must succeed."""
    return subprocess.check_output(command.split(), text=True)


def is_isolated() -> bool:
    """Whether `isolate` has started this process."""
    return _INSIDE in os.environ


def isolate() -> None:
    """Starts this program again with its own network, processes and mounts, and returns only in that process."""
    if not is_isolated():
        unshare = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]
        os.execvpe(unshare[0], [*unshare, sys.executable, "-B", *sys.argv], os.environ | {_INSIDE: "1"})
    run(f"mount -t tmpfs none {SCRATCH}")


class Network(Installed, Placement):
    """Places each server in a zone of its own, with slow syncs."""

    name = "delay"
    tools = ("cc", "ip", "unshare")
    install = "apt-get install gcc iproute2 util-linux"

    def build_commands(self) -> list[list[str]]:
        """One C file."""
        return [["cc", "-O2", "-o", f"{self.out}/delay", "delay.c"]]

    def start(self) -> None:
        """Creates and connects the sites. Call `isolate` first."""
        round_trips_ms = dict.fromkeys((*NODES, NEAR), ROUND_TRIP_MS) | {FAR: FAR_ROUND_TRIP_MS}
        one_way_us = [f"{each * 1000 / 2:.0f}" for each in round_trips_ms.values()]
        router = Processes(SCRATCH).start("router", [self.out / "delay", "packets", *one_way_us], asks=True)
        assert router.stdout is not None
        if not router.stdout.readline():
            raise RuntimeError((SCRATCH / "router.log").read_text())
        for site in round_trips_ms:
            name = f"site{site}"
            run(f"ip netns attach {name} {os.getpid()}" if site == NEAR else f"ip netns add {name}")
            run(f"ip link set {name} netns {name}")
            run(f"ip -n {name} link set lo up")
            run(f"ip -n {name} link set {name} up mtu 9000 txqueuelen 10000")
            run(f"ip -n {name} addr add {self.host(site)} dev {name}")
            run(f"ip -n {name} route add {self.host(0)}/24 dev {name} congctl cubic")
        print(file=router.stdin, flush=True)

    def host(self, node: int) -> str:
        """The router selects the site by the last byte."""
        return f"10.79.0.{node}"

    def zone(self, node: int) -> str:
        """Each server has its own."""
        return f"zone-{node}"

    def launcher(self, node: int) -> list[str]:
        """Runs a command at a site, with slow syncs."""
        return ["ip", "netns", "exec", f"site{node}", f"{self.out}/delay", "syncs", f"{SCRATCH}/sync-us"]

    def set_sync_ms(self, sync_ms: int) -> None:
        """Also applies to running servers."""
        (SCRATCH / "sync-us").write_text(str(sync_ms * 1000))

    def received_bytes(self, *sites: int) -> int:
        """The kernel's count of the IP bytes that have entered these sites."""
        links = [json.loads(run(f"ip -n site{site} -s -j link show site{site}"))[0] for site in sites]
        return sum(link["stats64"]["rx"]["bytes"] for link in links)
