"""The copy shares the source's read limit, and its memory does not depend on the size of the stream."""

import time
from concurrent.futures import ThreadPoolExecutor

from aws_clients import aws_client
from measure import fill, measured_copy


def test_a_consumer_of_the_source_is_not_throttled_while_a_backlog_is_copied(shell, source, stream):
    fill(source, stream, shards=1, mib_per_shard=16)
    kinesis = aws_client("kinesis", source.url)
    start = {"StreamName": stream, "ShardId": "shardId-000000000000", "ShardIteratorType": "TRIM_HORIZON"}
    iterator = kinesis.get_shard_iterator(**start)["ShardIterator"]
    with ThreadPoolExecutor() as pool:
        copy = pool.submit(measured_copy, shell, stream)
        # This consumer uses 40% of the calls and of the bytes. Throttling would raise an exception.
        while not copy.done():
            iterator = kinesis.get_records(ShardIterator=iterator, Limit=100)["NextShardIterator"]
            time.sleep(0.5)
    assert copy.result().seconds > 15, "the copy reads at most 1 MiB per second"


def test_memory_stays_flat_at_ten_times_the_shards_and_bytes(shell, source, stream):
    # Four shards do not always keep several pages in flight, which would make the smaller peak too low.
    # By default, jemalloc keeps freed memory for ten seconds. That is more than the copy uses, and varies between runs.
    allocator = {"_RJEM_MALLOC_CONF": "dirty_decay_ms:0"}
    peaks = []
    for shards in (4, 40):
        fill(source, f"{stream}-{shards}", shards, mib_per_shard=3)
        peaks.append(measured_copy(shell, f"{stream}-{shards}", "--parallel 1", **allocator).peak_bytes)
        source.run(f"stream delete {stream}-{shards} --yes")
    assert peaks[1] < 1.25 * peaks[0]
