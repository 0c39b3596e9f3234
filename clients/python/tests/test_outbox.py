"""How records become requests."""

from types import SimpleNamespace

import pytest

from thalweg import ThalwegError, _errors, _outbox, _put_record
from thalweg._http2 import Sending
from thalweg._outbox import Outbox
from thalweg._proto.error_pb2 import Error
from thalweg._proto.plain_pb2 import PutFailure, PutRequest, PutResponse, PutResult, PutSize, StalledRange


class Working:
    """An outbox with a call that has worked."""

    def __init__(self, timeout=60):
        self.outbox = Outbox("orders", timeout, 2**30)
        self.outbox._admission.rate = 2**30
        self.call = self.outbox.begin_call()
        self.outbox.connected(self.call)
        self.call.has_worked = True

    def add(self, count, size=1):
        for _ in range(count):
            self.outbox.add(_put_record.encode(b"k", bytes(size)), 1 + size, only_if_room=False)

    def expect(self, count):
        """Takes the next request, which must have so many records. With 0, there must be none."""
        message = self.outbox.next_request(self.call)
        request = PutRequest() if message is Sending.NONE_YET else PutRequest.FromString(message)
        assert len(request.records) == count
        return request

    def answer(self, request, advised=None):
        results = [PutResult(sequence_number="1")] * len(request.records)
        self.outbox.receive(self.call, PutResponse(number=request.number, results=results, advised=advised), "")


def test_an_unanswered_request_is_followed_by_as_many_as_a_shard_remembers():
    working = Working()
    working.add(1)
    working.expect(1)
    for _ in range(15):
        working.add(1)
        working.answer(working.expect(1))
    working.add(1)
    working.expect(0)


def test_requests_have_the_size_that_the_latest_response_advises():
    working = Working()
    working.add(1)
    working.answer(working.expect(1), PutSize(records=3000, bytes=8 * 2**20))
    working.add(6000, 1500)
    working.answer(working.expect(3000))
    working.expect(2000)


def test_a_busy_node_gets_only_full_requests():
    working = Working()
    working.add(4001)
    first, second = working.expect(2000), working.expect(2000)
    working.expect(0)
    working.add(2000)
    working.expect(2000)
    working.answer(first)
    working.expect(0)
    working.answer(second)
    working.expect(1)
    working.add(1, 4 * 2**20)
    working.expect(1)


def test_a_sent_record_fails_as_perhaps_applied_when_duplicate_detection_ends(monkeypatch):
    clock = SimpleNamespace(monotonic=lambda: 0)
    monkeypatch.setattr(_outbox, "time", clock)
    working = Working(timeout=3600)
    working.add(1)
    working.expect(1)
    working.add(1)
    for seconds, expected in [(599, []), (600, [True]), (3599, []), (3600, [False])]:
        clock.monotonic = lambda seconds=seconds: seconds
        assert [error.perhaps_applied for _, error in working.outbox.expire()[0]] == expected


def test_a_stalled_request_keeps_only_its_open_records_and_holds_back_only_their_range():
    def add_both():
        working.outbox.add(_put_record.encode(b"k", b"", b"0"), 1, only_if_room=False)
        working.add(1)

    working = Working()
    add_both()
    partial = PutResponse(number=working.expect(2).number, results=[PutResult(), PutResult(sequence_number="1")])
    partial.stalled.append(StalledRange(first=bytes(16), last=bytes(16)))
    assert len(working.outbox.receive(working.call, partial, "")) == 1
    for _ in range(20):
        add_both()
        working.answer(working.expect(1))
    assert len(working.outbox.begin_flush()) == 21
    working.call = working.outbox.begin_call()
    working.outbox.connected(working.call)
    working.answer(working.expect(1))
    working.answer(working.expect(20))
    assert working.outbox.stats().buffered_bytes == 0


def after_failed_attempt(monkeypatch, refusal):
    """An outbox whose only request has records that are due after 60 and 70 s. Without `refusal`, its call broke."""
    clock = SimpleNamespace(now=0, monotonic=lambda: clock.now)
    monkeypatch.setattr(_outbox, "time", clock)
    working = Working()
    working.call.has_worked = False
    working.add(1, size=1)
    clock.now = 10
    working.add(1, size=2)
    working.expect(2)
    error = _errors.from_reason("OUTCOME_UNKNOWN", "", perhaps_applied=True)
    if refusal is not None:
        with pytest.raises(ThalwegError) as refused:
            working.outbox.receive(working.call, PutResponse(number=1, refused=refusal), "")
        error = refused.value
    working.outbox.end_call(working.call, error, is_final=False)
    working.call = working.outbox.begin_call()
    working.outbox.connected(working.call)
    clock.now = 60
    return working


@pytest.mark.parametrize(
    ("refusal", "perhaps_applied", "sizes"),
    [
        (PutFailure(reason=Error.THROTTLED), False, [2]),
        (PutFailure(reason=Error.TIMEOUT, perhaps_applied=True), True, [1, 2]),
        (None, True, [1, 2]),
    ],
)
def test_a_retry_leaves_out_the_records_that_have_failed_as_not_written(monkeypatch, refusal, perhaps_applied, sizes):
    working = after_failed_attempt(monkeypatch, refusal)
    assert [error.perhaps_applied for _, error in working.outbox.expire()[0]] == [perhaps_applied]
    retry = working.expect(len(sizes))
    assert [len(record.data) for record in retry.records] == sizes
    working.answer(retry)
    stats = working.outbox.stats()
    assert (stats.records, stats.failures, stats.buffered_bytes) == (1, 1, 0)


@pytest.mark.parametrize(("refusal", "perhaps_applied"), [(PutFailure(reason=Error.THROTTLED), False), (None, True)])
def test_a_record_that_a_retry_fails_keeps_an_earlier_unknown_outcome(monkeypatch, refusal, perhaps_applied):
    working = after_failed_attempt(monkeypatch, refusal)
    working.expect(2)
    results = [PutResult(failure=PutFailure(reason=Error.INVALID_ARGUMENT))] * 2
    outcomes = working.outbox.receive(working.call, PutResponse(number=1, results=results), "")
    assert [error.perhaps_applied for _, error in outcomes] == [perhaps_applied] * 2
