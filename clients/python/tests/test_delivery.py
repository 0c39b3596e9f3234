"""A delivery behaves as any `Future`, whenever the program first looks at it."""

import itertools
import sys
import threading
from concurrent import futures

import pytest
from conftest import WAIT_SECONDS

import thalweg
from thalweg._delivery import Delivery, Position, keep, settle, wait_for_all

WRITTEN = Position(3, "7")
FAILED = thalweg.UnavailableError("no node", reason="TIMEOUT")


def delivery():
    return Delivery(("key", b"data", ""), 7, deadline=0, sent_by=None)


def seen(future):
    outcome = (future.exception() or future.result()) if future.done() and not future.cancelled() else None
    return future.running(), future.done(), future.cancelled(), outcome


@pytest.mark.parametrize(
    ("outcome", "steps", "cancels"), list(itertools.product([WRITTEN, FAILED], range(3), [False, True]))
)
def test_the_first_look_finds_what_a_future_would_show(outcome, steps, cancels):
    ours, plain = delivery(), futures.Future()
    if steps >= 1:
        assert bool(keep([ours])) == plain.set_running_or_notify_cancel()
    if steps >= 2:
        settle([(ours, outcome)])
        (plain.set_result if outcome is WRITTEN else plain.set_exception)(outcome)
    if cancels:
        assert ours.cancel() == plain.cancel()
    assert seen(ours) == seen(plain)
    if steps == 0:
        assert bool(keep([ours])) == plain.set_running_or_notify_cancel()


def test_each_function_is_called_once_while_outcomes_arrive():
    deliveries, called = [delivery() for _ in range(20_000)], []

    def settle_all():
        for at in range(0, len(deliveries), 10):
            request = deliveries[at : at + 10]
            assert keep(request) == request
            settle([(one, WRITTEN) for one in request])

    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    try:
        settling = threading.Thread(target=settle_all)
        settling.start()
        for one in reversed(deliveries):
            one.add_done_callback(called.append)
        wait_for_all(deliveries)
        settling.join(WAIT_SECONDS)
    finally:
        sys.setswitchinterval(interval)
    assert sorted(map(id, called)) == sorted(map(id, deliveries))


def test_a_function_is_called_before_later_records_have_their_outcome():
    deliveries, done = [delivery() for _ in range(4)], []
    deliveries[1].cancel()
    deliveries[2].add_done_callback(lambda _: done.extend(one.done() for one in deliveries))
    settle([(one, WRITTEN) for one in keep(deliveries)])
    assert done == [True, True, True, False]
    assert [seen(one)[3] for one in deliveries] == [WRITTEN, None, WRITTEN, WRITTEN]


def test_an_unknown_attribute_is_an_error():
    with pytest.raises(AttributeError, match="no attribute 'position'"):
        _ = delivery().position
