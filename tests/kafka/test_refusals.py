"""What Thalweg does not do is refused at once, and the client or the node's log has the remedy."""

import socket
import struct
from contextlib import closing, suppress

from confluent_kafka.admin import ConfigResource, NewPartitions, NewTopic

from brokers import Brokers, Topic, refusal, take
from cluster import PATIENCE_SECONDS, eventually
from programs import attempt, client, java


def logged(cluster, provoke, *parts):
    """A node logs only some failures a second, so the request is repeated."""
    eventually(lambda: provoke() or cluster.has_logged(*parts))


def test_a_topic_is_created_described_and_deleted(cluster):
    topic = Topic(cluster, partitions=5)
    admin = topic.admin()
    wanted = NewTopic(topic.name, 5, 3, config={"retention.ms": "172800000", "cleanup.policy": "delete"})
    admin.create_topics([wanted])[topic.name].result()
    with refusal("TOPIC_ALREADY_EXISTS"):
        admin.create_topics([wanted])[topic.name].result()
    assert topic.send([{"value": "first", "partition": 4}]) == [(4, 0, None, b"first")]
    [settings] = admin.describe_configs([ConfigResource("topic", topic.name)]).values()
    assert settings.result()["retention.ms"].value == "172800000"
    with refusal("INVALID_PARTITIONS"):
        admin.create_partitions([NewPartitions(topic.name, 4)])[topic.name].result()
    admin.delete_topics([topic.name])[topic.name].result()
    eventually(lambda: topic.name not in admin.list_topics(timeout=PATIENCE_SECONDS).topics)


def test_by_default_no_topic_is_created_by_writing_to_it(cluster):
    topic = Topic(cluster)
    with refusal("UNKNOWN_TOPIC_OR_PART"):
        topic.write([("key", "value")], {"topic.metadata.propagation.max.ms": 0})
    assert cluster.attempt("stream", "describe", topic.name).returncode != 0


def test_an_unknown_setting_is_refused(cluster):
    topic = Topic(cluster)
    admin = topic.admin()
    with refusal("INVALID_CONFIG", "retention.millis"):
        admin.create_topics([NewTopic(topic.name, 1, config={"retention.millis": "1"})])[topic.name].result()
    assert cluster.attempt("stream", "describe", topic.name).returncode != 0


def test_transactions_are_refused(topic):
    def begin():
        with refusal("TRANSACTIONAL_ID_AUTHORIZATION_FAILED", "does not support transactions"):
            topic.producer({"transactional.id": "once"}).init_transactions(PATIENCE_SECONDS)

    logged(topic.cluster, begin, "remove `transactional.id`")
    ended = attempt(
        [*java("Client", {"transactional.id": "once"}), "write", topic.cluster.servers, topic.name], "k\tv\n"
    )
    assert "TransactionalIdAuthorizationException" in ended.stderr
    assert topic.read() == []


def test_reading_a_plain_stream_is_refused(cluster):
    stream = Topic(cluster, partitions=None).create()
    stream.write([("key", "value")])

    def read():
        with stream.consumer() as consumer, refusal("TOPIC_EXCEPTION"):
            consumer.subscribe([stream.name])
            take(consumer, 1)

    logged(cluster, read, f"`{stream.name}`", "--partitions")
    ended = attempt(client("java", "read", cluster.servers, stream.name, "java", "1"))
    assert ended.returncode != 0
    assert "invalid topic" in ended.stderr.lower()


def test_a_front_that_is_switched_off_answers_nothing_and_the_other_apis_work(tmp_path):
    api_versions = struct.pack(">ihhih", 10, 18, 0, 1, -1)
    with closing(Brokers(tmp_path, 1, kafka="false")) as cluster:
        topic = Topic(cluster).create()
        host, port = cluster.servers.split(":")
        with socket.create_connection((host, int(port)), PATIENCE_SECONDS) as connection:
            connection.sendall(api_versions)
            with suppress(ConnectionResetError):
                assert connection.recv(1) == b""
        assert attempt(["kcat", "-L", "-b", cluster.servers, "-m", "1"]).returncode != 0
        cluster.put(topic.name, [("key", "value")])
        assert [record["Data"] for record in topic.by_kinesis()] == [b"value"]


def test_a_group_that_could_not_commit_cannot_join(cluster):
    topic = Topic(cluster).create()
    cluster.run("apply", "-", given=f"groups:\n  {topic.name}/workers: {{}}\n")
    with topic.consumer("workers") as consumer, refusal("INCONSISTENT_GROUP_PROTOCOL"):
        consumer.subscribe([topic.name])
        take(consumer, 1)
