"""Flink's Kafka connector reads a topic, commits at its checkpoints, and writes to an undeclared topic."""

from brokers import Topic
from jvm import running


def test_a_job_copies_a_topic_and_commits_its_offsets(cluster, tmp_path):
    source = Topic(cluster, 4, "lower").create()
    values = [f"value-{nth}" for nth in range(400)]
    source.write((value, value) for value in values[:200])
    with running(tmp_path, "flink", "UpperCase", cluster.servers) as job:
        job.records(cluster, "upper", 200)
        source.write((value, value) for value in values[200:])
        copied = job.records(cluster, "upper", len(values))
        job.until(lambda: source.committed("flink") == source.ends())
    assert sorted(record.value.decode() for record in copied) == sorted(value.upper() for value in values)
