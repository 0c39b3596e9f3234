"""The ledger reports each kind of anomaly, and nothing else."""

import pytest

from ledger import Ledger, Offset, Position, Stored


def stored(write, nth):
    return Stored(Position(0, nth, 0), Offset(0, nth), 1_000 + nth, write.key, write.value)


def acknowledged(ledger, record_count):
    """Records of one key, whose producer learns neither positions nor offsets."""
    writes = [ledger.add("key") for _ in range(record_count)]
    for write in writes:
        write.acknowledge()
    return writes, [stored(write, nth) for nth, write in enumerate(writes)]


def kinds(ledger, records):
    return set(ledger.anomalies(records, ledger.required()))


@pytest.mark.parametrize(
    ("damage", "expected"),
    [
        (lambda a, b: [a, b], set()),
        (lambda a, b: [a], {"missing"}),
        (lambda a, b: [a, b, stored(b, 2)], {"duplicated"}),
        (lambda a, b: [b, stored(a, 2)], {"reordered"}),
        (lambda a, b: [a, b._replace(offset=a.offset)], {"offset reused"}),
        (lambda a, b: [a, b, stored(b._replace(value="other"), 2)], {"never sent"}),
    ],
)
def test_damage_to_acknowledged_records_is_reported(damage, expected):
    ledger = Ledger("s")
    _, records = acknowledged(ledger, 2)
    assert kinds(ledger, damage(*records)) == expected


@pytest.mark.parametrize("answer", [{"position": Position(0, 1, 0)}, {"offset": Offset(0, 1)}])
def test_a_record_must_be_where_it_was_acknowledged(answer):
    ledger = Ledger("s")
    write = ledger.add("key")
    write.acknowledge(**answer)
    assert (kinds(ledger, [stored(write, 1)]), kinds(ledger, [stored(write, 2)])) == (set(), {"moved"})


def test_a_refused_record_must_never_be_read():
    ledger = Ledger("s")
    write = ledger.add("key")
    ledger.note_read([stored(write, 0)])
    write.fail("refused", perhaps_applied=False)
    assert kinds(ledger, [stored(write, 0)]) == {"reported as not written"}
    ledger.note_trim(2_000)
    assert kinds(ledger, []) == {"reported as not written"}


def test_a_doubtful_record_is_optional_until_it_is_read_but_not_on_one_replica():
    ledger = Ledger("s")
    write = ledger.add("key")
    write.fail("timeout", perhaps_applied=True)
    record = stored(write, 0)
    assert kinds(ledger, []) == kinds(ledger, [record]) == set()
    assert "second: 1 only on other replicas" in ledger.report({"first": [record], "second": []}, [])
    ledger.note_read([record])
    assert kinds(ledger, []) == {"missing"}


def test_a_trim_deletes_exactly_the_records_before_its_time():
    ledger = Ledger("s")
    _, records = acknowledged(ledger, 3)
    ledger.note_read(records[:2])
    ledger.note_trim(records[1].arrived_ms)
    assert kinds(ledger, records[1:]) == set()
    assert kinds(ledger, records) == {"trimmed"}
    # The last record was never read, but it follows one that the trim has kept.
    assert kinds(ledger, records[1:2]) == {"missing"}


def test_a_trim_excuses_only_unread_records_that_were_sent_before_it():
    ledger = Ledger("s")
    acknowledged(ledger, 1)
    ledger.note_trim(2_000)
    later, _ = acknowledged(ledger, 1)
    assert ledger.required() == later
