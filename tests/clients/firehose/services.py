"""Deliveries to services that refuse, throttle and hang, as Vector, Elasticsearch and S3 do. The stories run side by side."""

import base64
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cluster import FOLDER, NAME, eventually, objects, thalweg

STORIES = []
ONLY_CREATE = "only write ops with an op_type of create are allowed in data streams"
NO_SHARDS = "this action would add [2] shards, but this cluster currently has [1000]/[1000] maximum normal shards open"


class Service(ThreadingHTTPServer):
    """A service with a stream and a delivery of its own. `answer` gets the numbers of records, and returns a status."""

    request_queue_size = 64

    def __init__(self, name):
        super().__init__(("127.0.0.1", 0), Handler)
        self.name = name
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.answer = lambda _numbers: 200
        self.requests = []
        self.taken = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def deliver(self, count, *options, to=None):
        thalweg("stream", "create", self.name, "--shards", "1")
        thalweg("put", self.name, "--key", "k", text="".join(f'{{"n":{n}}}\n' for n in range(count)))
        where = ["--to", to or self.url, "--errors", f"s3://{NAME}/{self.name}/"]
        thalweg("deliver", "create", self.name, "--stream", self.name, "--every", "0s", *where, *options)

    def given_up(self):
        """Waits for the delivery, and returns what its error output has."""
        thalweg("deliver", "flush", self.name, "--timeout", "2min")
        lines = [line for name in objects(f"{self.name}/") for line in (FOLDER / name).read_text().splitlines()]
        return sorted(number_in(json.loads(line)["rawData"]) for line in lines)

    def fails_with(self, text):
        def says_so():
            described = json.loads(thalweg("deliver", "describe", self.name, "-o", "json").splitlines()[0])
            return "failing" in json.dumps(described["health"]) and text in json.dumps(described["nodes"])

        eventually(f"{self.name} fails with {text}", says_so)


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.arrived = time.monotonic()
        self.server.requests.append(self)
        if self.path == "/_bulk":
            lines = [json.loads(line) for line in body.splitlines()]
            items = [
                self.item(*action, document["n"]) for action, document in zip(lines[::2], lines[1::2], strict=True)
            ]
            self.respond(200, {"errors": "error" in str(items), "items": items})
        else:
            request = json.loads(body)
            status = self.offer([number_in(record["data"]) for record in request["records"]])
            self.respond(status, {"requestId": request["requestId"]})

    def do_PUT(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.respond(self.offer([json.loads(body)["n"]]), {})

    def offer(self, numbers):
        status = self.server.answer(numbers)
        if status == 200:
            self.server.taken.extend(numbers)
        return status

    def item(self, action, number):
        """For the bulk API, `answer` gets one document, and returns a refusal or nothing."""
        if refusal := self.server.answer(action, number):
            return {action: {"status": refusal[0], "error": {"type": refusal[1], "reason": refusal[2]}}}
        self.server.taken.append(number)
        return {action: {"status": 201}}

    def respond(self, status, value):
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("ETag", '"1"')
        if status == 429:
            self.send_header("Retry-After", "2")
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def number_in(data):
    return json.loads(base64.b64decode(data))["n"]


@STORIES.append
def a_service_that_hangs_is_reported_and_its_late_answer_counts(service):
    released = threading.Event()
    service.answer = lambda _: released.wait() and 200
    service.deliver(3)
    service.fails_with("has not responded for more than 30s")
    released.set()
    assert (service.given_up(), service.taken) == ([], [0, 1, 2])


@STORIES.append
def events_that_vector_rejects_are_given_up_and_a_retry_outlasts_throttling(service):
    service.answer = lambda numbers: 406 if {0, 49} & set(numbers) else 200
    service.deliver(50)
    assert (service.given_up(), service.taken) == ([0, 49], list(range(1, 49))), service.taken
    statuses = iter([429, 200])
    service.answer = lambda _: next(statuses)
    thalweg("deliver", "retry", service.name, "--timeout", "2min")
    assert (service.given_up(), service.taken[48:]) == ([], [0, 49])


@STORIES.append
def a_short_trouble_after_a_success_costs_no_record(service):
    service.answer = lambda _: 400 if service.taken else 200
    service.deliver(10_100)
    service.fails_with("returned 400")
    service.answer = lambda _: 200
    assert (service.given_up(), sorted(service.taken)) == ([], list(range(10_100)))


@STORIES.append
def only_the_throttled_request_is_repeated_with_its_id_and_after_its_pause(service):
    service.answer = lambda _: 429 if len(service.requests) == 2 else 200
    service.deliver(10_100)
    # The flush then arrives during the pause, and must not shorten it.
    eventually("a request is throttled", lambda: len(service.requests) >= 2)
    assert (service.given_up(), service.taken) == ([], list(range(10_100)))
    _, throttled, repeated = service.requests
    assert throttled.headers["X-Amz-Firehose-Request-Id"] == repeated.headers["X-Amz-Firehose-Request-Id"]
    assert repeated.arrived - throttled.arrived >= 2


@STORIES.append
def a_data_stream_gets_create_with_an_api_key_and_a_conflict_is_done(service):
    refusals = {1: (409, "version_conflict_engine_exception", "exists"), 2: (400, "document_parsing_exception", "bad")}
    wrong_action = (400, "illegal_argument_exception", ONLY_CREATE)
    service.answer = lambda action, number: refusals.get(number) if action == "create" else wrong_action
    thalweg("admin", "place", "put", service.name, "--url", service.url, text="aWQ6a2V5\n")
    service.deliver(4, "--place", service.name, to=f"elasticsearch+{service.url}/logs-app-default")
    assert (service.given_up(), service.taken) == ([2], [0, 3]), service.taken
    assert [request.headers["Authorization"] for request in service.requests] == ["ApiKey aWQ6a2V5"] * 2


@STORIES.append
def a_cluster_without_shards_holds_the_position_and_a_busy_one_gets_only_what_it_lacks(service):
    service.answer = lambda *_: (400, "validation_exception", NO_SHARDS)
    service.deliver(4, to=f"opensearch+{service.url}/orders")
    service.fails_with("shards open")
    busy = {2: (429, "es_rejected_execution_exception", "the queue is full")}
    service.answer = lambda _, number: busy.pop(number, None)
    assert (service.given_up(), sorted(service.taken)) == ([], [0, 1, 2, 3])


@STORIES.append
def storage_that_fails_for_one_object_does_not_get_all_again(service):
    failures = {99: 400}
    service.answer = lambda numbers: failures.pop(numbers[0], 200)
    thalweg("admin", "place", "put", service.name, "--url", service.url, "--key-id", "id", text="secret\n")
    service.deliver(100, "--place", service.name, "--partition-by", "n=.n", to="s3://lake/!{partitionKeyFromQuery:n}/")
    assert (service.given_up(), set(service.taken), failures) == ([], set(range(100)), {})
    # The failure cancels the 15 uploads beside it.
    assert len(service.taken) <= 115, len(service.taken)


with ThreadPoolExecutor(len(STORIES)) as pool:
    running = [pool.submit(story, Service(f"{NAME}-{number}")) for number, story in enumerate(STORIES)]
if errors := [error for story in running if (error := story.exception())]:
    raise ExceptionGroup("stories have failed", errors)
