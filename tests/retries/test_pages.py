"""The ids of calls make log entries larger, which must not make a page more expensive."""

import os
from contextlib import closing

from account import Account
from aws_clients import aws_client


def test_a_page_of_single_records_takes_one_read_of_its_shard(tmp_path):
    with closing(Account(tmp_path, 1)) as node:
        node.run("stream", "create", "orders", "--shards", "1")
        kinesis = aws_client("kinesis", "http://" + node.environment["THALWEG_ENDPOINT"])
        for _ in range(150):
            kinesis.put_record(StreamName="orders", PartitionKey="k", Data=os.urandom(200))
        start = {"StreamName": "orders", "ShardId": "shardId-000000000000", "ShardIteratorType": "TRIM_HORIZON"}
        page = kinesis.get_shard_iterator(**start)["ShardIterator"]
        # The node learns the size of the records from its first page.
        kinesis.get_records(ShardIterator=page, Limit=100)
        before = node.metric("thalweg_read_pages_total")
        assert len(kinesis.get_records(ShardIterator=page, Limit=100)["Records"]) == 100
        assert node.metric("thalweg_read_pages_total") == before + 1
