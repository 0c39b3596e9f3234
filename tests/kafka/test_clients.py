"""Seven clients as their registries have them, with their default settings but for `earliest`."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from brokers import Record, Topic, grouped, numbered, offsets, texts
from programs import CLIENTS, PINNED, client, lines, output

FIRST = numbered(range(300))
SECOND = numbered(range(300, 500))


def read_in_group(name, topic, group, count):
    printed = output(client(name, "read", topic.cluster.servers, topic.name, group, str(count)))
    rows = [line.split("\t") for line in printed.splitlines()]
    return [Record(int(partition), int(offset), key.encode(), value.encode()) for partition, offset, key, value in rows]


def write_and_read(name, topic, records):
    """Returns what a new member of the group has read, and the commits of the group after it has left."""
    output(client(name, "write", topic.cluster.servers, topic.name), lines(records))
    return read_in_group(name, topic, topic.name, len(records)), topic.committed()


def two_runs(name, cluster):
    topic = Topic(cluster, name=f"of-{name.replace('@', '-')}").create()
    return topic, write_and_read(name, topic, FIRST), write_and_read(name, topic, SECOND)


@pytest.fixture(scope="module")
def runs(request, cluster):
    """The chosen clients run side by side, because they mostly wait for their own timers."""
    chosen = [item.callspec.params["name"] for item in request.session.items if item.module is request.module]
    with ThreadPoolExecutor(len(chosen)) as pool:
        yield {name: pool.submit(two_runs, name, cluster) for name in chosen}


def ends_of(records):
    return {partition: len(each) for partition, each in offsets(records).items()}


@pytest.mark.parametrize("name", CLIENTS + PINNED)
def test_a_client_writes_reads_in_a_group_commits_and_goes_on_there(runs, name):
    topic, (first, first_commits), (second, second_commits) = runs[name].result()

    assert grouped(texts(first)) == grouped(FIRST)
    assert grouped(texts(second)) == grouped(SECOND)
    assert {partition: end for partition, end in first_commits.items() if end} == ends_of(first)
    assert {partition: end for partition, end in second_commits.items() if end} == ends_of(first + second)
    assert all(each == list(range(len(each))) for each in offsets(first + second).values())
    assert sorted(first + second) == sorted(topic.read())
