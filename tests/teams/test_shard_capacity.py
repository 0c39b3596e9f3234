"""Nodes accept only the shards that their memory holds, and survive having more."""

from contextlib import closing

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic

from account import Stream, client, refusal
from cluster import KEY, eventually, is_ready
from teams import MEMORY_MIB, Node

REMEDY = "256 MiB of memory allow 512.*memory_bytes"


def test_every_api_refuses_shards_that_do_not_fit(tmp_path):
    with closing(Node(tmp_path)) as node:
        team = node.add_team("team-a")
        kinesis, kafka = client("kinesis", team.address, KEY), AdminClient(team.kafka)
        assert "at least 2504 MiB" in node.attempt("stream", "create", "huge", "--shards", "5000").stderr
        node.run("stream", "create", "large", "--shards", "200")
        with refusal("LimitExceeded", REMEDY):
            kinesis.update_shard_count(StreamName="large", TargetShardCount=400, ScalingType="UNIFORM_SCALING")
        node.run("stream", "create", "rest", "--shards", "305")

        with refusal("LimitExceeded", REMEDY):
            kinesis.create_stream(StreamName="one-more", ShardCount=1)
        with refusal("LimitExceeded", REMEDY):
            kinesis.split_shard(StreamName="ready", ShardToSplit="shardId-000000000000", NewStartingHashKey="1000")
        with refusal(r"\w*LimitExceeded", REMEDY):
            Stream(node).create()
        with refusal("LimitExceeded", REMEDY):
            node.add_delivery_stream("one-more")
        with pytest.raises(KafkaException, match=REMEDY):
            kafka.create_topics([NewTopic("team-a-more", 1)])["team-a-more"].result()
        with pytest.raises(KafkaException, match=REMEDY):
            kafka.create_partitions([NewPartitions(team.stream, 2)])[team.stream].result()
        eventually(lambda: "new shards and splits are refused" in node.status())
        print(f"\n{node.most_mib} MiB")
        assert node.most_mib < MEMORY_MIB

        kinesis.delete_stream(StreamName="rest")
        eventually(lambda: node.attempt("stream", "create", "one-more").returncode == 0)


def test_a_node_with_too_many_shards_starts_and_can_delete_them(tmp_path):
    with closing(Node(tmp_path, memory_mib=4_096)) as node:
        kinesis = client("kinesis", node.addresses[0], KEY)
        kinesis.create_stream(StreamName="huge", ShardCount=5_000)
        eventually(lambda: "ACTIVE" in str(kinesis.describe_stream_summary(StreamName="huge")))
        node.run("stream", "create", "small")
        node.put("small", [("k", "before")])
        node.settings["THALWEG_MEMORY_BYTES"] = f"{MEMORY_MIB}MiB"
        node.restart(0)
        node.most_mib = 0

        eventually(lambda: is_ready(node.admins[0]))
        eventually(lambda: "3978 replicas of the largest streams stay closed" in node.status())
        node.put("small", [("k", "after")])
        assert len(node.records("small")) == 2
        node.run("stream", "delete", "huge", "--yes")
        eventually(lambda: "all is well" in node.status())
        print(f"\n{node.most_mib} MiB")
        assert node.most_mib < MEMORY_MIB
