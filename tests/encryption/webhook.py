"""A receiver for triggers."""

import json
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        event = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        records = [record["data"] for record in event["records"]]
        quoted = " ".join(self.server.refused.intersection(records)).encode()
        if not quoted:
            self.server.received += records
        self.send_response(HTTPStatus.INTERNAL_SERVER_ERROR if quoted else HTTPStatus.OK)
        self.send_header("Content-Length", str(len(quoted)))
        self.end_headers()
        self.wfile.write(quoted)


class Webhook(ThreadingHTTPServer):
    """Collects the data of records. It fails for the data in `refused`, and quotes that data in its response."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/"
        self.received = []
        self.refused = set()
        Thread(target=self.serve_forever, daemon=True).start()

    def server_close(self):
        self.shutdown()
        super().server_close()
