"""A large topic with a large group."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from brokers import Brokers, Topic, record_of
from cluster import eventually

PARTITIONS = 1_000
MEMBERS = 100
SHARDS = 8
RECORDS = 50_000
RECORD_BYTES = 1_000
NODE_MIB_MAX = 400


def hold(member, share):
    """Nothing is read until all members have joined, so that no rebalance makes a member read records again."""
    member.assign(share)
    member.pause(share)


def test_a_hundred_members_read_a_thousand_partitions_in_bounded_memory(tmp_path, capsys):
    with closing(Brokers(tmp_path, 3)) as cluster, ThreadPoolExecutor(MEMBERS) as pool:
        topic = Topic(cluster, PARTITIONS).create(SHARDS)
        before, read = cluster.peak_mib(), []
        each = RECORDS // PARTITIONS
        records = ({"value": str(nth).ljust(RECORD_BYTES), "partition": nth // each} for nth in range(RECORDS))
        written = topic.send(records, {"linger.ms": 1_000})
        members = [topic.consumer() for _ in range(MEMBERS)]

        def poll():
            read.extend(record_of(message) for member in members for message in member.consume(1_000, 0))

        def shares():
            return [[place.partition for place in member.assignment()] for member in members]

        try:
            for member in members:
                member.subscribe([topic.name], on_assign=hold)
            eventually(lambda: poll() or all(len(share) == PARTITIONS // MEMBERS for share in shares()))
            assert sorted(partition for share in shares() for partition in share) == list(range(PARTITIONS))
            for member in members:
                member.resume(member.assignment())
            eventually(lambda: poll() or len(read) >= RECORDS)
            list(pool.map(lambda member: member.commit(asynchronous=False), members))
        finally:
            list(pool.map(lambda member: member.close(), members))

        assert sorted(read) == sorted(written)
        assert topic.committed() == dict.fromkeys(range(PARTITIONS), each)
        peaks = cluster.peak_mib()
    with capsys.disabled():
        print(
            f"\n{PARTITIONS} partitions, {MEMBERS} members: peak RSS of the nodes {peaks} MiB, {before} without clients"
        )
    assert max(peaks) <= NODE_MIB_MAX
