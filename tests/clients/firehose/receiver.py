"""An HTTP endpoint on this machine that speaks the protocol of Firehose."""

import base64
import contextlib
import gzip
import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Receiver(ThreadingHTTPServer):
    """Takes requests until the program ends. With the files of a certificate and its key, it speaks HTTPS."""

    def __init__(self, *certificate):
        super().__init__(("127.0.0.1", 0), Handler)
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*certificate)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if certificate else 'http'}://127.0.0.1:{self.server_port}"
        self.requests = {}
        """The path and the headers of the request with each record."""
        self.answer = lambda _request, text: (200, text)
        """Makes the status and the body of an answer from the right one."""
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        request = json.loads(gzip.decompress(body) if self.headers["Content-Encoding"] == "gzip" else body)
        for record in request["records"]:
            self.server.requests[base64.b64decode(record["data"])] = (self.path, self.headers)
        status, text = self.server.answer(self, json.dumps({"requestId": request["requestId"], "timestamp": 1}))
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        # A node stops reading an answer that is too long.
        with contextlib.suppress(ConnectionError):
            self.wfile.write(text.encode())

    def log_message(self, *_):
        pass
