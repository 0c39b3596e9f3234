"""A worker that inserts new users into SQLite, 500 records or 5 seconds at a time: database.py FILE PORT.

On the port, it serves /health, and /metrics for Prometheus.
"""

import json
import sqlite3
import sys
import threading
from collections.abc import Sequence
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import thalweg

database = sqlite3.connect(sys.argv[1])
database.execute("CREATE TABLE IF NOT EXISTS users (address TEXT PRIMARY KEY, plan TEXT)")
worker = thalweg.Worker("sign-ups", "database", on_shard=lambda event: print(f"  shard {event.shard}: {event.kind}"))


def insert(records: Sequence[thalweg.Record]) -> None:
    """One transaction per batch. After a failure, a batch can come twice, so the insert is idempotent."""
    with database:
        users = [json.loads(record.data) for record in records]
        database.executemany("INSERT OR REPLACE INTO users VALUES (:address, :plan)", users)
    print(f"  shard {records[0].shard}: inserted {len(records)} users")


class Monitoring(BaseHTTPRequestHandler):
    """Needs no library. With prometheus_client or OpenTelemetry, read `stats` in the callback of a gauge."""

    def do_GET(self) -> None:
        """Returns the metrics, or the problem or node of the worker."""
        stats = worker.stats()
        is_healthy = stats.node is not None and stats.problem is None
        metrics = {
            "healthy": int(is_healthy),
            "lag_seconds": stats.lag,
            "buffered_bytes": stats.buffered_bytes,
            "records_total": stats.records,
            "retries_total": stats.retries,
            "failures_total": stats.failures,
        }
        if self.path == "/metrics":
            status, text = 200, "".join(f"sign_ups_{name} {value}\n" for name, value in metrics.items())
        else:
            status, text = 200 if is_healthy else 503, stats.problem or stats.node or "connecting"
        self.send_response_only(status)
        self.send_header("Content-Type", "text/plain; version=0.0.4")
        self.end_headers()
        self.wfile.write(text.encode())


threading.Thread(
    target=ThreadingHTTPServer(("127.0.0.1", int(sys.argv[2])), Monitoring).serve_forever, daemon=True
).start()
worker.run_batches(insert, max_records=500, max_wait=5)
