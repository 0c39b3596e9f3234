"""No request of any API expands beyond a small node's memory: not by compression, by repeated fields, or by nesting."""

import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import cache, partial, reduce
from statistics import median

import pytest

from cluster import PATIENCE_SECONDS
from films import header
from matroska import block, cluster
from methods import DISTINCT, AwsMethod, GrpcMethod, KafkaMethod, Many, filled
from resources import PLAUSIBLE, add_queue, by_id, by_job, by_name, stream_arn
from teams import MEMORY_MIB, Node
from wire import Call, framed, kafka_batch, native_batch, varint

MIB = 1 << 20
# Just below the limits of most gRPC messages, of Kafka requests, and of the lists in those.
GRPC_BYTES = 4 * MIB - 4_096
KAFKA_BYTES = 12 * MIB - 4_096
KAFKA_ENTRIES = 99_000
# The limits of AWS bodies, and a size of which the node decodes several at once.
AWS_BYTES = {"kinesis": [2 * MIB], "firehose": [MIB // 4, 2 * MIB], "dynamodb": [MIB], "cloudwatch": [MIB]}
OTHER_AWS_BYTES = [MIB // 4]
RECORDS_BYTES = 16 * MIB
AT_ONCE = 4
# Requests that are cheap to send, or that are small enough to be accepted, arrive in greater numbers.
CROWD = 40
PRODUCERS = 150
PUT = GrpcMethod("PlainRecordService/Put")


class Bench:
    """Team A sends requests about its own stream, a stranger sends the same requests, and team B must not notice."""

    def __init__(self, node):
        self.node = node
        self.team_a = node.add_team("team-a")
        self.team_b = node.add_team("team-b")
        self.stranger = node.new_key("stranger-*", "*")
        stream = self.team_a.stream
        self.names = PLAUSIBLE | by_job(stream) | by_name(stream) | by_id(self.team_a.stream_id)
        self.names |= {"ResourceARN": stream_arn(stream), "QueueARN": add_queue(node, stream, stream)}

    def peak_mib(self, method, request, at_once):
        """Sends the request alone, and then several times at once with and without the right to the stream."""
        keys = ([self.stranger] + at_once * [self.team_a.key])[:at_once]
        self.node.most_mib = 0
        method.send(self.team_a.address, self.team_a.key, request)
        with ThreadPoolExecutor(CROWD) as threads:
            list(threads.map(lambda key: method.send(self.team_a.address, key, request), keys))
        return self.node.most_mib

    def assert_withstands(self, rows):
        """Each row has a description, a method, a request, and the number of copies that are sent at once."""
        peaks = {}
        for what, method, request, at_once in rows:
            peaks[f"{method.name}: {what}"] = peak = self.peak_mib(method, request, at_once)
            # The allocator keeps freed memory for a while, which would count against the next rows.
            if peak >= MEMORY_MIB:
                self.node.restart(0)
                self.node.await_all_replicas()
        highest = max(peaks, key=peaks.get)
        print(f"\n{len(peaks)} rows, up to {peaks[highest]} MiB for {highest}")
        assert {row: peak for row, peak in peaks.items() if peak >= MEMORY_MIB} == {}
        self.assert_serves_team_b()

    def assert_serves_team_b(self):
        kinesis = self.team_b.aws("kinesis")
        kinesis.put_record(StreamName=self.team_b.stream, PartitionKey="k", Data=b"served")
        assert kinesis.get_records(ShardIterator=self.team_b.iterator())["Records"][0]["Data"] == b"served"


@pytest.fixture
def bench(tmp_path):
    with closing(Node(tmp_path)) as node:
        yield Bench(node)


def collections_in(fields, outer=()):
    """The path to each list and map."""
    for field in fields:
        if field.is_list or field.kind == "map":
            yield (*outer, field)
        yield from collections_in(field.fields, (*outer, field))


def smallest(field, is_distinct):
    """With `is_distinct`, a node cannot save memory by merging the elements, or refuse them as duplicates."""
    if field.kind == "struct":
        keys = [it for it in field.fields if it.default == DISTINCT or (is_distinct and it.kind in ("string", "int32"))]
        return {key.name: smallest(key, True) for key in keys[:1] if not key.is_list}
    if is_distinct and field.kind in ("string", "int32"):
        return DISTINCT if field.kind == "string" else int.from_bytes(DISTINCT.encode())
    return {"string": "", "bytes": b"", "map": {}}.get(field.kind, 0)


def crowded(fields, path, names, count, outer_count=1, is_distinct=False):
    """A request with `count` elements at the end of the path, and `outer_count` in each collection on the way."""

    def value(field, rest):
        if not rest:
            is_map = field.kind == "map" and not field.is_list
            return Many(smallest(field.fields[0] if is_map else field, is_distinct), count, is_map)
        if field.kind == "map":
            inner = Many(value(rest[0], rest[1:]), outer_count, is_map=True)
        else:
            inner = crowded(field.fields, rest, names, count, outer_count, is_distinct)
        return Many(inner, outer_count) if field.is_list else inner

    return filled(fields, names) | {path[0].name: value(path[0], path[1:])}


def expanding(method, path, names, size, encode, is_distinct=False):
    """Requests of `size` bytes: one with a long collection at the end of the path, and one with many short ones."""

    def build(count, outer_count):
        return crowded(method.fields, path, names, count, outer_count, is_distinct)

    def fitting(request_with):
        one, more = len(encode(request_with(1_000))), len(encode(request_with(2_000)))
        return request_with(max((size - one) * 1_000 // max(more - one, 1_000), 1))

    what = ".".join(field.name for field in path)
    yield what, fitting(lambda count: build(count, 1))
    if sum(field.is_list or field.kind == "map" for field in path) == 2:
        yield f"{what}, nested", fitting(lambda count: build(1, count))


def first_text(method, text):
    """A refusal may quote it, with an escape for each character."""
    return {field.name: text for field in method.fields if field.kind == "string" and not field.is_list}


@cache
def packed(message):
    return framed(message, packed=True)


def grpc_rows(bench):
    unknown_field = varint(1_000 << 3 | 2) + varint(GRPC_BYTES) + bytes(GRPC_BYTES)
    unknown_groups = varint(1_000 << 3 | 3) * 100_000
    for method in GrpcMethod.all(bench.node):
        text = dict(list(first_text(method, "\1" * GRPC_BYTES).items())[:1])
        yield "a long field", method, packed(method.encode(text) or unknown_field), AT_ONCE
        yield "deep nesting", method, packed(unknown_groups), 1
        for path in collections_in(method.fields):
            for size, at_once in (GRPC_BYTES, AT_ONCE), (GRPC_BYTES // 64, 2 * AT_ONCE):
                for what, request in expanding(method, path, bench.names, size, method.encode):
                    yield f"{size} bytes of {what}", method, method.prepare(request, packed=True), at_once


def kafka_rows(bench):
    methods = KafkaMethod.all(bench.node)
    newest = {method.api: method for method in methods}.values()
    for method in methods:
        request = filled(method.fields, bench.names) | first_text(method, "\1" * 32_000)
        if not method.name.startswith("DeleteTopics"):
            yield "long fields", method, method.prepare(request), AT_ONCE
        for path in collections_in(method.fields):
            for what, request in expanding(method, path, bench.names, KAFKA_BYTES, method.encode):
                yield f"{KAFKA_BYTES} bytes of {what}", method, method.prepare(request), 2
            # The node handles each entry of these, which takes a debug build seconds.
            if method in newest:
                request = crowded(method.fields, path, bench.names, KAFKA_ENTRIES, is_distinct=True)
                yield f"{KAFKA_ENTRIES} distinct {path[-1].name}", method, method.prepare(request), 0


def aws_rows(bench):
    seen = set()
    for method in AwsMethod.all(bench.node):
        sizes = [size - 4_096 for size in AWS_BYTES.get(method.service, OTHER_AWS_BYTES)]
        # A deletion that succeeds would leave the other rows without their stream.
        names = PLAUSIBLE if "Delete" in method.name else bench.names
        for format in method.formats:
            request = filled(method.fields, names)
            if format == "form":
                fields = b"&MetricData.member.1.Values.member.150=0&a="
                yield (
                    "tiny fields",
                    method,
                    method.prepare(request, format, fields * (sizes[0] // len(fields))),
                    AT_ONCE,
                )
                continue
            nesting = b"[" * 100_000 + b"]" * 100_000 if format == "json" else b"\x81" * 100_000 + b"\0"
            yield f"deep nesting in {format}", method, method.prepare(request, format, nesting), 1
            # As a tree of JSON, each of these objects takes over a hundred times its five bytes.
            objects = reduce(lambda inner, _: {"": inner}, range(50), 0)
            unknown = request | {"Unknown": Many(objects, min(sizes[0], MIB) // 256)}
            yield f"unknown objects in {format}", method, method.prepare(unknown, format), AT_ONCE
            for path in collections_in(method.fields):
                # The destinations of Firehose, for example, share most of their structures.
                if (shape := (method.service, format, repr(path[-1]))) in seen or path[0].name in method.outside:
                    continue
                seen.add(shape)
                largest = [RECORDS_BYTES - 4_096] if path[-1].name == "Records" else []
                for size in sizes + largest:
                    for what, request in expanding(method, path, names, size, partial(method.encode, format=format)):
                        prepared = method.prepare(request, format, packed=method.service == "cloudwatch")
                        yield f"{size} bytes of {what} in {format}", method, prepared, 1 if size in largest else AT_ONCE


@pytest.mark.parametrize("rows", [grpc_rows, kafka_rows, aws_rows])
def test_no_method_decodes_a_request_beyond_the_budget(bench, rows):
    bench.assert_withstands(rows(bench))


def test_no_compressed_batch_unpacks_beyond_the_budget(bench):
    def rows():
        names = bench.names | {"batch": native_batch(9, 1_000_000)}
        for method in GrpcMethod.all(bench.node):
            if (request := filled(method.fields, names)) != filled(method.fields, bench.names):
                yield "zeros", method, method.prepare(request), CROWD
        produce = KafkaMethod("Produce", 8)
        batches = {
            "zeros": kafka_batch(9, bytes(1_000_000)),
            "empty records": kafka_batch(500_000),
            "empty headers": kafka_batch(9, headers=500_000),
        }
        for what, batch in batches.items():
            yield (
                what,
                produce,
                produce.prepare(filled(produce.fields, bench.names | {"Records": batch})),
                CROWD if what == "zeros" else 2 * AT_ONCE,
            )

    bench.assert_withstands(rows())


@pytest.mark.parametrize(("records", "headers"), [(500_000, 0), (2_000, 2_000)], ids=["many-records", "packed"])
def test_costly_batches_on_new_connections_do_not_keep_the_threads_from_another_team(bench, records, headers):
    produce = KafkaMethod("Produce", 8)
    request = produce.prepare(filled(produce.fields, bench.names | {"Records": kafka_batch(records, headers=headers)}))
    send = partial(produce.send, bench.team_a.address, bench.team_a.key, request)
    describe = partial(bench.team_b.aws("kinesis").describe_stream_summary, StreamName=bench.team_b.stream)

    def seconds_of(call):
        began = time.monotonic()
        call()
        return time.monotonic() - began

    describe()
    alone, waits = seconds_of(send), []
    with ThreadPoolExecutor(AT_ONCE) as threads:
        sent = [threads.submit(send) for _ in range(20 * AT_ONCE)]
        while not all(it.done() for it in sent):
            waits.append(seconds_of(describe))
    print(f"\none batch takes {alone * 1e3:.0f} ms, and the other team waits {median(waits) * 1e3:.0f} ms")
    assert median(waits) < alone / 4


def test_no_video_fragment_of_tiny_frames_expands_beyond_the_budget(bench):
    def upload(nth):
        with bench.team_a.upload() as upload:
            upload.send(header() + cluster(1_000 * int(time.time()) + nth, block(b"") * 1_000_000))
            return upload.finish()

    with ThreadPoolExecutor(AT_ONCE) as threads:
        assert all(threads.map(upload, range(AT_ONCE)))
    print(f"{bench.node.most_mib} MiB")
    assert bench.node.most_mib < MEMORY_MIB
    bench.assert_serves_team_b()


@pytest.mark.parametrize(
    ("record", "count", "is_packed"), [({"partition_key": "k", "data": b"d"}, 1_500_000, False), ({}, 2_000_000, True)]
)
def test_a_put_of_millions_of_tiny_records_is_refused_before_it_is_decoded(bench, record, count, is_packed):
    request = PUT.prepare({"stream_name": bench.team_a.stream, "records": Many(record, count)}, is_packed)
    before = bench.node.most_mib
    response = PUT.send(bench.team_a.address, bench.stranger, request)
    print(f"{before} to {bench.node.most_mib} MiB")
    assert not response.startswith(b"0 ")
    assert bench.node.most_mib < before + 64
    bench.assert_serves_team_b()


def open_producers(bench, stack):
    """Each has completed a small request, as the call of a library has."""
    team = bench.team_a
    calls = [Call(team.address, team.key, "PlainRecordService/PutStream") for _ in range(PRODUCERS)]
    for call in calls:
        stack.enter_context(call.socket).settimeout(PATIENCE_SECONDS)
        call.write(PUT.prepare({"stream_name": team.stream, "records": [{"partition_key": "k"}]}))
    assert all(call.messages(1) for call in calls)
    return calls


def large_put(bench, mib):
    records = Many({"partition_key": "k", "data": bytes(MIB // 2 - 100)}, 2 * mib)
    return PUT.prepare({"stream_name": bench.team_a.stream, "records": records}, packed=True)


def test_requests_that_queue_up_during_a_stall_wait_for_memory_before_they_are_unpacked(bench):
    request, process = large_put(bench, 4), bench.node.nodes[0]
    with ExitStack() as stack:
        calls = open_producers(bench, stack)
        process.send_signal(signal.SIGSTOP)
        try:
            for call in calls:
                call.write(2 * request)
            time.sleep(6)
        finally:
            process.send_signal(signal.SIGCONT)
        with ThreadPoolExecutor(PRODUCERS) as threads:
            responses = list(threads.map(lambda call: len(call.messages(3)) - 1, calls))
    print(f"{bench.node.most_mib} MiB, {sum(responses)} responses")
    assert bench.node.most_mib < MEMORY_MIB
    assert sum(responses) > 0
    bench.assert_serves_team_b()


def test_an_idle_producer_does_not_keep_the_buffer_of_its_last_request(bench):
    request = large_put(bench, 2)
    with ExitStack() as stack:
        for call in open_producers(bench, stack):
            call.write(request)
            assert PUT.decode(call.messages(2)[1]).results[0].sequence_number
        print(f"{bench.node.most_mib} MiB")
        assert bench.node.most_mib < MEMORY_MIB
        bench.assert_serves_team_b()
