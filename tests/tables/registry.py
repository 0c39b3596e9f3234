"""A schema registry with the part of Confluent's API that serializers and deliveries use."""

import json
import threading
from collections import defaultdict
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote, urlsplit


class Registry(ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.schemas = []
        self.subjects = defaultdict(list)
        self.deleted = set()
        """The subjects that are soft-deleted."""
        self.authorization = None
        """The header that reads must carry, if any."""
        self.fault = None
        """The status and body for every read. A status of 0 drops the connection."""
        self.lock = threading.Lock()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def register(self, subject, given):
        schema = {field: given[field] for field in ("schema", "schemaType", "references") if given.get(field)}
        with self.lock:
            for known in (self.schemas, self.subjects[subject]):
                if schema not in known:
                    known.append(schema)
        return self.version(subject, self.subjects[subject].index(schema) + 1)

    def version(self, subject, version):
        schema = self.subjects[subject][version - 1]
        return schema | {"id": self.schemas.index(schema) + 1, "subject": subject, "version": version}

    def close(self):
        self.shutdown()
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    def segments(self):
        return [unquote(segment) for segment in urlsplit(self.path).path.strip("/").split("/")]

    def do_POST(self):
        given = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.answer(200, self.server.register(self.segments()[1], given))

    def do_GET(self):
        status, body = self.server.fault or self.look_up(self.server)
        if status:
            self.answer(status, body)

    def look_up(self, registry):
        if registry.authorization not in (None, self.headers["Authorization"]):
            return 401, {"error_code": 401, "message": f"unknown: {self.headers['Authorization']}"}
        match self.segments():
            case ["schemas", "ids", number] if 1 <= int(number) <= len(registry.schemas):
                return 200, registry.schemas[int(number) - 1]
            case ["schemas", "ids", _]:
                return 404, {"error_code": 40403, "message": "Schema not found"}
            case ["subjects", subject, "versions", version]:
                if subject not in registry.subjects or (
                    subject in registry.deleted and "deleted=true" not in self.path
                ):
                    return 404, {"error_code": 40401, "message": "Subject not found"}
                return 200, registry.version(subject, int(version))
        return 404, {"error_code": 404, "message": "HTTP 404 Not Found"}

    def answer(self, status, body):
        content = json.dumps(body).encode()
        with suppress(ConnectionError):
            self.send_response(status)
            self.send_header("Content-Type", "application/vnd.schemaregistry.v1+json")
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

    def log_message(self, *_):
        pass
