"""Debezium in a Kafka Connect worker, which writes to a cluster through the Kafka API."""

import subprocess
from pathlib import Path

from database import PASSWORD
from ports import free_port

JSON_CONVERTER = "org.apache.kafka.connect.json.JsonConverter"


def write_properties(path, settings):
    path.write_text("".join(f"{name}={value}\n" for name, value in settings.items()), encoding="latin-1")


def postgres_connector(server, feed, converter):
    """Captures `public.orders` into the topic `FEED.public.orders`. `converter` lacks the prefix `key.` or `value.`."""
    return {
        "name": feed,
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "plugin.name": "pgoutput",
        "slot.name": feed,
        "database.hostname": "127.0.0.1",
        "database.port": server.port,
        "database.user": "debezium",
        "database.password": PASSWORD,
        "database.dbname": "postgres",
        "table.include.list": "public.orders",
        "topic.prefix": feed,
    } | {f"{part}.{name}": value for part in ("key", "value") for name, value in converter.items()}


class Debezium:
    """A worker with only the required settings."""

    def __init__(self, folder, cluster, connectors):
        worker = {
            "bootstrap.servers": cluster.environment["THALWEG_ENDPOINT"],
            "key.converter": JSON_CONVERTER,
            "value.converter": JSON_CONVERTER,
            "offset.storage.file.filename": folder / "offsets",
            # By default, the worker listens on all interfaces and scans every class for plugins.
            "listeners": f"http://127.0.0.1:{free_port()}",
            "plugin.discovery": "service_load",
        }
        write_properties(folder / "worker.properties", worker)
        for connector in connectors:
            write_properties(folder / f"connector-{connector['name']}.properties", connector)
        self.log = folder / "log"
        with self.log.open("wb") as log:
            command = [Path(__file__).parent / "kafka_connect/run", folder]
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def check(self):
        """Fails if the worker or one of its tasks has stopped."""
        log = self.log.read_text()
        assert self.process.poll() is None and "unrecoverable exception" not in log, log[-8_000:]

    def close(self):
        self.process.kill()
        self.process.wait()
