"""What a worker has of its shards, without a network."""

import copy
import pickle
import random
import threading
import time

import pytest

from thalweg._http2 import Sending
from thalweg._pace import PAUSE_SECONDS, Pace
from thalweg._proto.groups_pb2 import Batch, Heartbeat, Join, Leased, Revoking, WorkRecord, WorkRequest, WorkResponse
from thalweg._session import Record, Session
from thalweg._shards import Shards


def session_with(keys: str) -> Session:
    """A session with one lease, and a record for each letter, which is its partition key."""
    session = Session(Join(), threading.RLock(), lambda: None, by_key=True)
    session.receive(WorkResponse(leased=Leased(lease=1, shard=0, token=1)))
    records = [WorkRecord(sequence_number=str(number), partition_key=key) for number, key in enumerate(keys)]
    session.receive(WorkResponse(batch=Batch(lease=1, records=records)))
    return session


def take(session: Session, busy: str = "") -> Record:
    (record,) = session.take({(0, key) for key in busy}, 1)
    return record


def sent(session: Session) -> list[WorkRequest]:
    """The messages after the first. Ends the work."""
    session.leave()
    return list(iter(session.next_request, Sending.FINISHED))[1:]


def test_records_that_overtake_others_are_acknowledged_when_those_are_handled() -> None:
    session = session_with("aabc")
    first, third = take(session), take(session, busy="a")
    assert (first.sequence_number, third.sequence_number) == ("0", "2")
    third.ack()
    first.ack()
    first.ack()
    assert [request.ack.up_to for request in sent(session)] == ["0"]


def test_a_record_can_be_sent_to_another_process_without_its_neighbours():
    record = take(session_with("a" * 1_000))
    pickled = pickle.dumps(record)
    other = pickle.loads(pickled)
    assert (other.partition_key, other.sequence_number, other.millis_behind_latest) == ("a", "0", 1)
    assert len(pickled) < 200
    assert copy.copy(record).token == 1


def test_a_record_that_was_packed_with_others_is_acknowledged_by_its_place() -> None:
    session = session_with("")
    packed = [WorkRecord(sequence_number="7", sub_sequence_number=place) for place in (0, 2)]
    session.receive(WorkResponse(batch=Batch(lease=1, records=[*packed, WorkRecord(sequence_number="8")])))
    first, second, alone = session.take(set(), 3)
    assert [first.sub_sequence_number, second.sub_sequence_number, alone.sub_sequence_number] == [0, 2, None]
    first.ack()
    second.ack()
    (request,) = sent(session)
    assert (request.ack.up_to, request.ack.sub_sequence_number) == ("7", 2)


def test_a_shard_is_given_back_when_the_records_in_hand_are_handled() -> None:
    session = session_with("ab")
    first = take(session)
    session.receive(WorkResponse(revoking=Revoking(lease=1)))
    assert session.take(set(), 1) == []
    first.ack()
    assert [request.WhichOneof("what") for request in sent(session)] == ["ack", "release"]


def test_records_before_one_that_is_handled_are_handled_too_when_another_member_gets_the_shard() -> None:
    session = session_with("aabbc")
    first, third = take(session), take(session, busy="a")
    third.ack()
    session.receive(WorkResponse(revoking=Revoking(lease=1)))
    first.ack()
    second = take(session)
    assert second.sequence_number == "1"
    assert session.take(set(), 1) == []
    second.ack()
    ack, release = sent(session)
    assert (ack.ack.up_to, release.release.lease) == ("2", 1)


def test_records_before_one_that_is_handled_are_handled_too_when_the_worker_stops() -> None:
    session = session_with("aabbc")
    first, third = take(session), take(session, busy="a")
    third.ack()
    session.stop()
    session.receive(WorkResponse(batch=Batch(lease=1, records=[WorkRecord(sequence_number="5", partition_key="d")])))
    first.ack()
    second = take(session)
    assert second.sequence_number == "1"
    assert not session.has_waiting()
    second.ack()
    assert [request.ack.up_to for request in sent(session)] == ["2"]


def test_a_record_tells_how_far_the_worker_is_behind() -> None:
    session = session_with("")
    session.receive(WorkResponse(batch=Batch(lease=1, records=[WorkRecord()], millis_behind_latest=1500)))
    assert take(session).millis_behind_latest == 1500


def test_a_record_with_later_ones_is_behind() -> None:
    session = session_with("")
    records = [
        WorkRecord(sequence_number=str(place), arrived_ms=arrived) for place, arrived in enumerate((700, 900, 900))
    ]
    session.receive(WorkResponse(batch=Batch(lease=1, records=records)))
    session.receive(WorkResponse(batch=Batch(lease=1, records=records, millis_behind_latest=50)))
    assert [record.millis_behind_latest for record in session.take(set(), 6)] == [200, 1, 0, 250, 50, 50]


@pytest.mark.parametrize("seed", range(50))
def test_a_step_does_the_same_as_acknowledging_and_taking(seed: int) -> None:
    def story(step):
        chance, told = random.Random(seed), []
        session = Session(Join(), threading.RLock(), lambda: None, by_key=seed % 2 == 0)
        for lease in (1, 2):
            session.receive(WorkResponse(leased=Leased(lease=lease, shard=lease)))
            records = [WorkRecord(sequence_number=str(n), partition_key=chance.choice("abc")) for n in range(20)]
            session.receive(WorkResponse(batch=Batch(lease=lease, records=records)))
        (record,) = session.take(set(), 1)
        while record is not None:
            told.append((record.shard, record.sequence_number))
            if chance.random() < 0.2:
                told += iter(session.next_request, Sending.NONE_YET)
            if chance.random() < 0.03:
                session.receive(WorkResponse(revoking=Revoking(lease=1)))
            record = step(session, record)
        return told + list(iter(session.next_request, Sending.NONE_YET))

    def in_two_calls(session, record):
        record.ack()
        return next(iter(session.take(set(), 1)), None)

    assert story(Session.step) == story(in_two_calls)


def test_acknowledgements_are_gathered_only_while_records_wait() -> None:
    session, now = session_with("aaaa"), 100.0
    pace = Pace(session, lambda: now)

    def acknowledged() -> list[str]:
        return [WorkRequest.FromString(message).ack.up_to for message in iter(pace.next_message, Sending.NONE_YET)]

    assert len(acknowledged()) == 1, "the worker joins"
    take(session).ack()
    take(session).ack()
    assert (acknowledged(), pace.due()) == ([], now + PAUSE_SECONDS)
    now += PAUSE_SECONDS
    assert (acknowledged(), pace.due()) == (["1"], None)
    take(session).ack()
    take(session).ack()
    assert acknowledged() == ["3"]


def test_a_heartbeat_is_answered_while_a_record_is_handled() -> None:
    session = session_with("a")
    take(session)
    session.receive(WorkResponse(heartbeat=Heartbeat()))
    assert sent(session) == [WorkRequest(heartbeat=Heartbeat())]


def test_a_heartbeat_reports_the_batch_wait_and_the_paused_leases() -> None:
    # The first event of each lease is still pending, which is not a pause.
    shards = Shards(has_listener=True)
    session = Session(Join(), threading.RLock(), lambda: None, by_key=False, shards=shards)
    session.next_request()
    session.receive(WorkResponse(leased=Leased(lease=7, shard=1)))
    session.receive(WorkResponse(leased=Leased(lease=8, shard=2, ancestors=[0])))

    def answer() -> Heartbeat:
        session.receive(WorkResponse(heartbeat=Heartbeat()))
        return session.next_request().heartbeat

    shards.max_wait = 0.0015
    assert answer() == Heartbeat(batch_wait_ms=2)
    shards.set_paused((0,), is_paused=True)
    assert answer().paused_leases == [8]
    shards.set_paused((), is_paused=True)
    assert answer().paused_leases == [7, 8]


def test_the_batch_wait_is_not_reported_while_the_program_is_stuck() -> None:
    shards = Shards(has_listener=True)
    shards.max_wait = 3600
    session = Session(Join(), threading.RLock(), lambda: None, by_key=False, shards=shards)
    session.receive(WorkResponse(leased=Leased(lease=7, shard=1)))

    def waits() -> list[float]:
        return [shards.reported_wait(time.monotonic() + seconds) for seconds in (5, 11)]

    assert shards.begin_event(set())
    assert waits() == [3600, 0]
    shards.end_event()
    assert waits() == [3600, 3600]

    shards.begin_call((1, "stuck"))
    shards.begin_call((1, "quick"))
    shards.end_call((1, "quick"))
    assert waits() == [3600, 0]
    shards.end_call((1, "stuck"))
    assert waits() == [3600, 3600]
