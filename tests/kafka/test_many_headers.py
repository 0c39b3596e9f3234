"""Only the size of a record limits its headers and its key, as in Kafka."""

import json

from brokers import Topic, refusal

STACK_TRACE = b"\tat org.springframework.kafka.listener.KafkaMessageListenerContainer.run(Container.java:1)\n" * 2_000


def retried(attempts):
    """The headers of a record that Spring's `@RetryableTopic` has forwarded so many times."""
    names = ("retry_topic-original-timestamp", "retry_topic-attempts", "retry_topic-backoff-timestamp")
    repeated = [(name, str(nth).encode()) for nth in range(attempts) for name in names]
    return [("__TypeId__", b"Order"), *repeated, ("kafka_dlt-exception-stacktrace", STACK_TRACE)]


def test_a_retried_record_keeps_all_its_headers_for_every_kind_of_reader(topic):
    sent = [retried(60), retried(600), [("n" * 30_000, b"long name")]]
    topic.send({"key": "k", "value": "order", "headers": headers, "partition": 0} for headers in sent)
    assert [message.headers() for message in topic.messages()] == sent
    assert [record["Data"] for record in topic.by_kinesis()] == [b"order"] * len(sent)

    printed = topic.cluster.attempt("tail", topic.name, "--from", "oldest", "--no-follow", "-o", "json")
    assert printed.returncode == 0, printed.stderr
    records = [json.loads(line) for line in printed.stdout.splitlines()]
    assert [[(each["name"], each["value"].encode()) for each in record["headers"]] for record in records] == sent


def test_a_compressed_record_may_have_a_hundred_thousand_headers(topic):
    headers = [("n", b"")] * 100_000
    topic.send([{"value": "order", "headers": headers, "partition": 0}], {"compression.type": "zstd"})
    assert [message.headers() for message in topic.messages()] == [headers]


def test_a_key_may_be_nearly_as_large_as_a_record(topic):
    key = bytes(range(256)) * 3_000
    topic.send([{"key": key, "value": "order", "partition": 0}])
    assert topic.read() == [(0, 0, key, b"order")]


def test_headers_that_exceed_the_record_size_are_refused_as_too_large(cluster):
    topic = Topic(cluster, settings={"message.max.bytes": 4 * 2**20}).create()
    with refusal("MSG_SIZE_TOO_LARGE"):
        topic.send([{"value": "order", "headers": [("trace", bytes(2 * 2**20))]}])
    assert sum(topic.ends().values()) == 0
