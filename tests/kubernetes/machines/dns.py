"""The names of services and pods, from the API server: dns.py API TOKEN ADDRESS.

Answers questions for IPv4 and IPv6 addresses, and those for others with nothing. After SIGUSR1 it does not follow the
API server, as if all its news were late, and after SIGUSR2 it does so again.
"""

import json
import signal
import socket
import ssl
import struct
import sys
import threading
import time
import urllib.request
from typing import Any

API, TOKEN, ADDRESS = sys.argv[1:4]
ANSWER_SECONDS = 5
# The kinds of questions, and the addresses that answer them.
FAMILIES = {1: socket.AF_INET, 28: socket.AF_INET6}
names: dict[str, list[str]] = {}
is_current = threading.Event()
is_current.set()


def items(path: str) -> list[dict[str, Any]]:
    """The objects below a path of the API."""
    request = urllib.request.Request(API + path, headers={"Authorization": f"Bearer {TOKEN}"})
    with urllib.request.urlopen(request, context=ssl._create_unverified_context(), timeout=10) as answer:
        found: list[dict[str, Any]] = json.load(answer)["items"]
    return found


def known_names() -> dict[str, list[str]]:
    """The addresses of each name now."""
    found: dict[str, list[str]] = {}
    for service in items("/api/v1/services"):
        addresses = service["spec"].get("clusterIPs", [])
        name = f"{service['metadata']['name']}.{service['metadata']['namespace']}.svc.cluster.local"
        found[name] = [address for address in addresses if address != "None"]
    for part in items("/apis/discovery.k8s.io/v1/endpointslices"):
        labels = part["metadata"].get("labels", {})
        service_name = f"{labels.get('kubernetes.io/service-name')}.{part['metadata']['namespace']}.svc.cluster.local"
        for endpoint in part.get("endpoints") or []:
            if endpoint.get("conditions", {}).get("ready") is False:
                continue
            if endpoint.get("hostname"):
                found.setdefault(f"{endpoint['hostname']}.{service_name}", []).extend(endpoint["addresses"])
            if "service.kubernetes.io/headless" in labels:
                found.setdefault(service_name, []).extend(endpoint["addresses"])
    return found


def keep_current() -> None:
    """Asks the API server again and again."""
    global names
    while True:
        try:
            new = known_names()
            if is_current.is_set():
                names = new
        except (OSError, ValueError, KeyError) as error:
            print("api:", error, flush=True)
        time.sleep(0.5)


def answer(query: bytes) -> bytes:
    """The answer to one question."""
    labels, at = [], 12
    while query[at]:
        labels.append(query[at + 1 : at + 1 + query[at]].decode().lower())
        at += 1 + query[at]
    (kind,) = struct.unpack(">H", query[at + 1 : at + 3])
    found = names.get(".".join(labels))
    family = FAMILIES.get(kind)
    wanted = [address for address in found or [] if family == (socket.AF_INET6 if ":" in address else socket.AF_INET)]
    packed = [socket.inet_pton(family, address) for address in wanted if family]
    records = [struct.pack(">HHHIH", 0xC00C, kind, 1, ANSWER_SECONDS, len(data)) + data for data in packed]
    flags = 0x8580 | (3 if found is None else 0)
    return query[:2] + struct.pack(">HHHHH", flags, 1, len(records), 0, 0) + query[12 : at + 5] + b"".join(records)


signal.signal(signal.SIGUSR1, lambda *_: is_current.clear())
signal.signal(signal.SIGUSR2, lambda *_: is_current.set())
threading.Thread(target=keep_current, daemon=True).start()
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind((ADDRESS, 53))
while True:
    question, client = server.recvfrom(1500)
    try:
        server.sendto(answer(question), client)
    except (OSError, ValueError, IndexError, struct.error) as error:
        print("query:", error, flush=True)
