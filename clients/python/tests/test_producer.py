"""A producer and nodes that fail."""

import asyncio
import socket
import threading
import time
from concurrent import futures

import grpc
import pytest
from conftest import WAIT_SECONDS, DevCluster
from fake_node import REQUEST_ID, Answer, FakeCluster, FakeNode, refuse

import thalweg
from thalweg._outbox import Outbox
from thalweg._proto.error_pb2 import Error
from thalweg._proto.plain_pb2 import PutFailure, PutRequest, PutResponse, PutResult

KEYS = 10


def producer(*nodes: FakeNode, **options: object) -> thalweg.Producer:
    return thalweg.Producer("orders", cluster=thalweg.Cluster([node.address for node in nodes]), **options)


def numbers(count: int) -> dict[str, list[bytes]]:
    """What `send_numbers` writes with each key."""
    return {f"key {key}": [b"%d" % number for number in range(key, count, KEYS)] for key in range(KEYS)}


def send_numbers(one: thalweg.Producer, count: int) -> list[futures.Future[thalweg.Position]]:
    return [one.send(f"key {number % KEYS}", str(number)) for number in range(count)]


def test_each_record_gets_its_own_position_and_they_travel_together() -> None:
    cluster = FakeCluster()
    with FakeNode(cluster) as node, producer(node) as one:
        sent = send_numbers(one, 20_000)
        positions = [delivery.result(WAIT_SECONDS) for delivery in sent]
    assert positions == [thalweg.Position(0, str(number)) for number in range(20_000)]
    assert cluster.written == numbers(20_000)
    assert max(len(request.records) for request in cluster.requests) > 100


def test_an_unexpected_failure_does_not_stop_the_producer(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail_once(*_: object) -> None:
        monkeypatch.undo()
        raise ZeroDivisionError

    cluster = FakeCluster()
    with FakeNode(cluster) as node, producer(node) as one:
        monkeypatch.setattr(Outbox, "receive", fail_once)
        one.send("key", "a").result(10)
        one.send("key", "b").result(10)
    assert cluster.written == {"key": [b"a", b"b"]}


def test_nothing_is_written_twice_or_out_of_order_when_calls_break_and_answers_are_lost() -> None:
    cluster = FakeCluster()

    def answer(cluster: FakeCluster, request: PutRequest) -> PutResponse | None:
        turn = len(cluster.requests)
        if turn % 7 == 3:
            return None
        response = cluster.write(request)
        return None if turn % 7 == 5 else response

    with FakeNode(cluster, answer) as first, FakeNode(cluster, answer) as second, producer(first, second) as one:
        for _ in range(10):
            futures.wait(send_numbers(one, 500), WAIT_SECONDS)
        futures.wait(sent := send_numbers(one, 10_000), WAIT_SECONDS)
        assert all(delivery.exception() is None for delivery in sent)
    assert any(request.is_retry for request in cluster.requests)
    for key, texts in numbers(10_000).items():
        assert cluster.written[key] == numbers(500)[key] * 10 + texts


def test_a_record_that_never_left_is_not_applied_at_its_deadline() -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{unused.getsockname()[1]}"
        one = thalweg.Producer("orders", cluster=thalweg.Cluster(address), timeout=5)
        error = one.send("key", "a").exception(WAIT_SECONDS)
        assert isinstance(error, thalweg.UnavailableError)
        assert (error.reason, error.perhaps_applied) == ("TIMEOUT", False)
        assert "not written" in str(error)
        assert address in str(error)
        one.close()


def test_a_record_without_an_answer_is_perhaps_applied_and_the_next_goes_to_another_node() -> None:
    cluster, is_over = FakeCluster(), threading.Event()

    def hang(cluster: FakeCluster, request: PutRequest) -> PutResponse | None:
        is_over.wait(WAIT_SECONDS)
        return None

    with FakeNode(cluster, hang) as hanging, producer(hanging, timeout=5) as one:
        error = one.send("key", "a").exception(WAIT_SECONDS)
        assert isinstance(error, thalweg.UnavailableError)
        assert (error.reason, error.perhaps_applied) == ("TIMEOUT", True)
        hanging.answer = FakeCluster.write
        assert one.send("key", "b").result(WAIT_SECONDS) == thalweg.Position(0, "0")
        is_over.set()
    assert 0 < cluster.requests[0].timeout_ms < 5000


def test_a_node_that_does_not_answer_is_left_while_its_records_have_time() -> None:
    cluster, is_over = FakeCluster(), threading.Event()

    def hang_once(cluster: FakeCluster, request: PutRequest) -> PutResponse | None:
        if not request.is_retry:
            is_over.wait(WAIT_SECONDS)
        return cluster.write(request)

    with FakeNode(cluster, hang_once) as one, FakeNode(cluster, hang_once) as two:
        with producer(one, two, timeout=15) as writer:
            writer.send("key", "a").result(WAIT_SECONDS)
        assert [request.is_retry for request in cluster.requests] == [False, True]
        is_over.set()


def test_a_node_that_is_cut_off_and_gives_up_on_all_records_is_left() -> None:
    cluster, cut_off = FakeCluster(), set()

    def answer_of(name: str) -> Answer:
        def answer(cluster: FakeCluster, request: PutRequest) -> PutResponse:
            # The first node that gets a request is the one.
            if name not in (cut_off or {name}):
                return cluster.write(request)
            cut_off.add(name)
            failure = PutFailure(reason=Error.UNAVAILABLE, message="the shard has no leader")
            return PutResponse(number=request.number, results=[PutResult(failure=failure)] * len(request.records))

        return answer

    nodes = FakeNode(cluster, answer_of("one")), FakeNode(cluster, answer_of("two"))
    with nodes[0], nodes[1], producer(*nodes, timeout=6) as writer:
        deadline = time.monotonic() + WAIT_SECONDS
        while writer.send("key", "a").exception(WAIT_SECONDS) is not None:
            assert time.monotonic() < deadline
            time.sleep(0.05)


def test_a_stream_that_one_node_does_not_know_yet_is_found_at_another() -> None:
    cluster = FakeCluster()

    def missing(cluster: FakeCluster, request: PutRequest) -> PutResponse:
        return refuse(request, Error.STREAM_NOT_FOUND, "stream `orders` does not exist")

    with FakeNode(cluster, missing) as behind, FakeNode(cluster) as node, producer(behind, node) as one:
        send_numbers(one, 100)
    assert cluster.written == numbers(100)
    with FakeNode(cluster, missing) as node, producer(node) as one:
        error = one.send("key", "a").exception(WAIT_SECONDS)
        assert isinstance(error, thalweg.StreamNotFoundError)
        assert not error.perhaps_applied


def test_a_node_that_refuses_the_whole_call_has_written_nothing() -> None:
    with FakeNode(FakeCluster(), lambda *_: None, grpc.StatusCode.UNAUTHENTICATED) as node, producer(node) as one:
        for _ in range(2):
            error = one.send("key", "a").exception(WAIT_SECONDS)
            assert isinstance(error, thalweg.AuthenticationError)
            assert not error.perhaps_applied


def test_one_record_may_fail_beside_others() -> None:
    cluster = FakeCluster()

    def answer(cluster: FakeCluster, request: PutRequest) -> PutResponse:
        response = cluster.write(request)
        for record, result in zip(request.records, response.results, strict=True):
            if record.partition_key == "large":
                result.CopyFrom(PutResult())
                result.failure.reason = Error.INVALID_ARGUMENT
                result.failure.message = "the record is too large"
        return response

    with FakeNode(cluster, answer) as node, producer(node) as one:
        sent = [one.send(key, "a") for key in ("small", "large", "small")]
        errors = [delivery.exception(WAIT_SECONDS) for delivery in sent]
        assert [type(error) for error in errors] == [type(None), thalweg.InvalidRequestError, type(None)]
        assert isinstance(errors[1], thalweg.ThalwegError)
        assert errors[1].request_id == REQUEST_ID


def test_a_stream_that_was_missing_may_be_new_when_the_next_record_is_sent() -> None:
    cluster, refusals = FakeCluster(), iter(range(1))

    def missing(cluster: FakeCluster, request: PutRequest) -> PutResponse:
        return refuse(request, Error.STREAM_NOT_FOUND, "stream `orders` does not exist")

    def outdated_once(cluster: FakeCluster, request: PutRequest) -> PutResponse:
        return cluster.write(request) if next(refusals, None) is None else missing(cluster, request)

    with FakeNode(cluster, missing) as node, producer(node) as one:
        error = one.send("key", "a").exception(WAIT_SECONDS)
        assert isinstance(error, thalweg.StreamNotFoundError)
        assert error.request_id == REQUEST_ID
        node.answer = outdated_once
        assert one.send("key", "b").result(WAIT_SECONDS) == thalweg.Position(0, "0")


def test_a_failure_of_which_the_program_did_not_hear_is_raised_at_the_end() -> None:
    cluster = FakeCluster()
    with FakeNode(cluster, lambda _, request: refuse(request, Error.IN_USE, "the stream is being deleted")) as node:
        with pytest.raises(thalweg.InUseError, match="being deleted"), producer(node) as one:
            one.send("key", "a")
        with producer(node) as one:
            assert one.send("key", "a").exception(WAIT_SECONDS) is not None
        with pytest.raises(ZeroDivisionError), producer(node) as one:
            one.send("key", "a")
            raise ZeroDivisionError


def test_a_full_buffer_makes_send_wait_or_fail() -> None:
    cluster, may_go_on = FakeCluster(), threading.Event()

    def answer(cluster: FakeCluster, request: PutRequest) -> PutResponse:
        may_go_on.wait(WAIT_SECONDS)
        return cluster.write(request)

    with FakeNode(cluster, answer) as node, producer(node, max_buffered_bytes=5_000) as one:
        for _ in range(4):
            one.send("key", bytes(1_000))
        with pytest.raises(thalweg.BufferFullError, match="buffer of 5000 bytes is full"):
            one.send("key", bytes(1_000), wait=False)
        waiting = threading.Thread(target=one.send, args=("key", bytes(1_000)))
        waiting.start()
        waiting.join(0.2)
        assert waiting.is_alive()
        may_go_on.set()
        waiting.join(WAIT_SECONDS)
        assert not waiting.is_alive()


def test_a_record_that_no_stream_takes_is_refused_at_once() -> None:
    one = thalweg.Producer("orders", cluster=thalweg.Cluster("127.0.0.1:1"))
    for key, data, message in [
        ("", "a", "has 0 characters, but must have 1 to 256"),
        ("k" * 257, "a", "has 257 characters"),
        ("k", bytes(10 * 1024 * 1024), "exceeds the maximum of 10485760"),
    ]:
        with pytest.raises(thalweg.InvalidRequestError, match=message):
            one.send(key, data)
    with pytest.raises(thalweg.InvalidRequestError, match="from 0 to"):
        one.send("k", "a", explicit_hash_key=2**128)
    with pytest.raises(TypeError, match=r"json\.dumps"):
        one.send("k", {"total": 12})  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="must be a string"):
        one.send(7, "a")  # type: ignore[arg-type]
    one.close()
    with pytest.raises(thalweg.InvalidRequestError, match="the producer is closed"):
        one.send("k", "a")
    for timeout in (0, 86_401):
        with pytest.raises(ValueError, match="at most 86400 seconds"):
            thalweg.Producer("orders", timeout=timeout)


def test_coroutines_write_in_order_and_wait_for_room() -> None:
    cluster = FakeCluster()

    async def main(node: FakeNode) -> list[thalweg.Position]:
        async with producer(node, max_buffered_bytes=5_000) as one:
            sent = [await one.send_async(f"key {number % KEYS}", str(number)) for number in range(1_000)]
            return await asyncio.gather(*sent)

    with FakeNode(cluster) as node:
        positions = asyncio.run(main(node))
    assert [int(position.sequence_number) for position in positions] == list(range(1_000))
    assert cluster.written == numbers(1_000)


def test_a_function_that_a_future_calls_may_send() -> None:
    cluster = FakeCluster()
    with FakeNode(cluster) as node, producer(node, max_buffered_bytes=1) as one:
        answered: futures.Future[thalweg.Position] = futures.Future()
        first = one.send("key", "a")
        first.add_done_callback(
            lambda _: one.send("key", "b").add_done_callback(lambda b: answered.set_result(b.result()))
        )
        answered.result(WAIT_SECONDS)
    assert cluster.written == {"key": [b"a", b"b"]}


def test_a_producer_writes_what_a_worker_reads(cluster: DevCluster) -> None:
    stream = cluster.stream(shards=2)
    with thalweg.Producer(stream, cluster=cluster.client()) as producer:
        low = producer.send("key", "grüße", explicit_hash_key=0).result()
        high = producer.send("key", b"\x00\xff", explicit_hash_key=str(2**128 - 1)).result()
        assert (low.shard, high.shard) == (0, 1)
        too_large = producer.send("key", bytes(1024 * 1024)).exception()
        assert isinstance(too_large, thalweg.InvalidRequestError)
        assert not too_large.perhaps_applied
    with cluster.worker(stream, member="one") as worker:
        found = {record.sequence_number: record for record in (next(worker), next(worker))}
    assert found[low.sequence_number].data.decode() == "grüße"
    assert found[high.sequence_number].data == b"\x00\xff"
    assert found[high.sequence_number].explicit_hash_key == str(2**128 - 1)


def test_put_returns_when_the_record_is_written_and_raises_if_it_is_not() -> None:
    cluster, refused = FakeCluster(), {"bad"}

    def answer(cluster: FakeCluster, request: PutRequest) -> PutResponse:
        if request.records[0].partition_key in refused:
            return refuse(request, Error.IN_USE, "the stream is being deleted")
        return cluster.write(request)

    async def main(node: FakeNode) -> None:
        async with producer(node) as one:
            assert await one.put("good", "a") == thalweg.Position(0, "0")
            assert cluster.written == {"good": [b"a"]}
            with pytest.raises(thalweg.InUseError, match="being deleted"):
                await one.put("bad", "b")

    with FakeNode(cluster, answer) as node:
        asyncio.run(main(node))
