"""The seven clients and Kafka's tools, as programs. `clients/build` has built them.

Each client has two commands:

    write SERVERS TOPIC               writes the lines of its input: a key, a tab, and a value
    read SERVERS TOPIC GROUP COUNT    prints so many records as partition, offset, key and value; commits, and leaves

confluent-kafka and franz-go have a third:

    member SERVERS TOPIC GROUP        reads with `group.protocol=consumer`, and prints what VerifiableConsumer would
"""

import os
import subprocess
import sys
from pathlib import Path

from cluster import PATIENCE_SECONDS

BUILT = Path(os.environ["KAFKA_CLIENTS"])
PYTHON = [sys.executable, Path(__file__).parent / "clients/python.py"]
CLIENTS = ("java", "confluent-kafka", "kcat", "franz-go", "sarama", "kafkajs", "kafka-python")
# These send the request versions of a broker release without asking.
PINNED = ("sarama@2.4.0", "sarama@3.6.0", "franz-go@2.8.0", "franz-go@4.0.0")
# The modules that kafka-python uses if they are installed.
OPTIONAL_CODECS = ("lz4", "lz4f", "lz4framed", "snappy", "zstandard")


def java(main, settings=None, project="java", only=""):
    """With `only`, the class path contains just the libraries whose file names begin with one of these prefixes."""
    libraries = (BUILT / project / "libraries").read_text().split(":")
    classes = ":".join([str(BUILT / project), *(path for path in libraries if Path(path).name.startswith(only))])
    quick = ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xmx512m"]
    # For SASL the client looks up the name of a node's address. With this file, it asks no name server.
    properties = ["-Djdk.net.hosts.file=/etc/hosts", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
    properties += [f"-Dkafka.{name}={value}" for name, value in (settings or {}).items()]
    return ["java", *quick, *properties, "-cp", classes, main]


def tool(name):
    return java(f"org.apache.kafka.tools.{name}")


def kcat(command, servers, topic, group=None, count=None):
    if command == "write":
        return ["kcat", "-P", "-b", servers, "-t", topic, "-K", "\t"]
    reading = ["-X", "auto.offset.reset=earliest", "-c", count, "-f", r"%p\t%o\t%k\t%s\n"]
    return ["kcat", "-b", servers, *reading, "-G", group, topic]


def client(name, *words):
    match name.partition("@")[0]:
        case "java":
            return [*java("Client"), *words]
        case "kcat":
            return kcat(*words)
        case "kafkajs":
            return ["node", BUILT / "node/client.mjs", *words]
        case "franz-go" | "sarama":
            return [BUILT / "go/client", name, *words]
        case _:
            return [*PYTHON, name, *words]


def minimal_client(name, *words):
    """The client `java` or `kafka-python` without the libraries for LZ4, Snappy and Zstandard."""
    if name == "java":
        return [*java("Client", only=("kafka-clients-", "slf4j-")), *words]
    # `import` fails for a module whose entry is None, whatever else the environment contains.
    hide = f"import runpy, sys; sys.modules.update(dict.fromkeys({OPTIONAL_CODECS}))"
    run = "runpy.run_path(sys.argv.pop(1), run_name='__main__')"
    return [sys.executable, "-c", f"{hide}; {run}", PYTHON[1], name, *words]


def attempt(command, given=""):
    try:
        return subprocess.run(command, input=given, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
    except subprocess.TimeoutExpired as hang:
        raise AssertionError(f"it does not end: {(hang.stderr or b'').decode()[-2_000:]}") from None


def output(command, given=""):
    ended = attempt(command, given)
    assert ended.returncode == 0, ended.stderr[-4_000:]
    return ended.stdout


def lines(records):
    return "".join(f"{key}\t{value}\n" for key, value in records)
