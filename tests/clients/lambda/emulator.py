"""A mock of the Runtime Interface Emulator behind a forwarded port, which drops connections while it is down."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cluster import NAME, eventually, thalweg
from runtimes import DEAD, as_json, create_trigger, put_function, write

MIB = 1024 * 1024
sizes = []
down = threading.Event()


class Emulator(BaseHTTPRequestHandler):
    def do_GET(self):
        if not down.is_set():
            self.send_error(404)

    def do_POST(self):
        event = self.rfile.read(int(self.headers["Content-Length"]))
        sizes.append(len(event))
        if event == b'"die"':
            down.set()
        if not down.is_set():
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b"{}")


server = ThreadingHTTPServer(("127.0.0.1", 0), Emulator)
threading.Thread(target=server.serve_forever, daemon=True).start()
put_function(NAME, "--url", f"http://127.0.0.1:{server.server_port}")

# In Base64, this record has more than 6 MiB.
create_trigger(NAME)
thalweg("stream", "set", NAME, "--max-record-size", "10MiB")
write("x" * 5 * MIB, "small")
eventually("the emulator is called", lambda: sizes)
assert max(sizes) <= 6 * MIB, sizes
(letter,) = eventually("the large record is given up", lambda: as_json("dead-letters", "ls", DEAD))
assert "RequestTooLarge" in str(letter)

for _ in range(2):
    assert "Runtime.ExitError" in thalweg("function", "invoke", NAME, '"die"', succeeds=False)
    assert "start its emulator" in thalweg("function", "invoke", NAME, succeeds=False)
    down.clear()
thalweg("function", "invoke", NAME)

# A trigger that has the address itself gives no record up either while the emulator is down.
DIRECT = f"{NAME}-direct"
down.set()
thalweg("stream", "create", DIRECT, "--shards", "1")
thalweg("put", DIRECT, "good", "--key", "k")
options = ["--function", f"http://127.0.0.1:{server.server_port}", "--retries", "0", "--dead-letters", f"{DIRECT}.dead"]
thalweg("trigger", "create", DIRECT, "--stream", DIRECT, *options)
eventually("the trigger waits", lambda: "start its emulator" in str(as_json("trigger", "describe", DIRECT)))
sizes.clear()
down.clear()
eventually("the record comes again", lambda: sizes)
assert as_json("dead-letters", "ls", f"{DIRECT}.dead") == []
