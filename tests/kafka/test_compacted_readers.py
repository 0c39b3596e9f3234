"""What the commands, native readers, Kinesis clients and the console see of a compacted topic."""

import json
import socket
import subprocess
from contextlib import closing
from unittest.mock import patch
from urllib.request import urlopen

import pytest
from botocore.exceptions import ClientError

from aws_clients import aws_client
from brokers import Brokers, Topic, numbered, record_of, take
from cluster import BINARY, KEY, PATIENCE_SECONDS, eventually

EAGER = {"compaction_window": "1s", "compaction_min_bytes": "1KiB"}
KEYS = 23
INVALID = 2


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with closing(Brokers(tmp_path_factory.mktemp("compacting"), 1, **EAGER)) as started:
        yield started


@pytest.fixture
def hook():
    """The address of a webhook that never answers."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"http://127.0.0.1:{server.getsockname()[1]}"


def compacted(cluster, *settings, partitions=3):
    topic = Topic(cluster, partitions)
    options = [f"--kafka-setting={each}" for each in ("cleanup.policy=compact", "max.compaction.lag.ms=1", *settings)]
    cluster.run("stream", "create", topic.name, "--partitions", str(partitions), *options)
    return topic


def put_and_compact(topic, records):
    topic.cluster.put(topic.name, records)
    eventually(lambda: not topic.by_kinesis())


def tail(topic, *options):
    return topic.cluster.run("tail", topic.name, *options)


def pairs(records):
    return sorted((record["partition_key"], record["data"]) for record in records)


def assert_refused(cluster, line, remedy, given=""):
    ended = cluster.attempt(*line.split(), given=given)
    assert (ended.returncode, remedy in ended.stderr) == (INVALID, True), (line, ended.stderr)


@pytest.fixture(scope="module")
def table(cluster):
    """One old key and many overwritten ones, all compacted, in shards that were split."""
    topic = compacted(cluster)
    put_and_compact(topic, [("old", "kept"), *numbered(range(4_000))])
    topic.scale(2)
    put_and_compact(topic, numbered(range(4_000, 8_000)))
    return topic


def test_tail_prints_what_a_kafka_consumer_receives(table):
    printed = table.cluster.records(table.name)
    assert pairs(printed) == sorted([("old", "kept"), *numbered(range(8_000 - KEYS, 8_000))])
    assert {record["sequence_number"] for record in printed} == {None}
    with table.consumer() as consumer:
        consumer.assign(table.each_partition())
        consumed = sorted(map(record_of, take(consumer, len(printed))))
    assert consumed == [(r["partition"], r["offset"], r["partition_key"].encode(), r["data"].encode()) for r in printed]


def test_tail_selects_compacted_records_by_key_time_offset_and_count(table):
    everything = table.cluster.records(table.name)
    [old] = table.cluster.records(table.name, "--key", "old")
    assert table.cluster.records(table.name, "--where", "_key LIKE 'o%'") == [old]
    newer = [record for record in everything if record != old]
    since = min(record["arrived"] for record in newer)
    assert tail(table, "--from", since, "--no-follow") == newer
    assert tail(table, "--from", "oldest", "--until", since) == [old]
    assert tail(table, "--last", "5", "--until", since) == [old]
    assert tail(table, "--from", "oldest", "-n", "2") == everything[:2]
    assert pairs(tail(table, "--last", str(KEYS), "--no-follow")) == pairs(newer)
    assert pairs(tail(table, "--last", "100", "--no-follow")) == pairs(everything)
    beside = [record for record in newer if record["partition"] == old["partition"]]
    assert tail(table, "--partition", str(old["partition"]), "--offset", "1", "--no-follow") == beside
    by_shard = table.cluster.attempt("tail", table.name, "--shard", "1", "--from", "oldest", "--no-follow")
    assert "only its uncompacted records" in by_shard.stderr


def test_tail_follows_from_the_compacted_records_into_added_partitions(cluster):
    topic = compacted(cluster, partitions=1)
    put_and_compact(topic, numbered(range(100)))
    later = [(f"later-{nth}", "v") for nth in range(20)]
    command = [BINARY, "tail", topic.name, "--from", "oldest", "-n", str(KEYS + len(later))]
    with subprocess.Popen(command, env=cluster.environment, stdout=subprocess.PIPE) as following:
        try:
            first = [json.loads(following.stdout.readline()) for _ in range(KEYS)]
            cluster.run("stream", "change", topic.name, "--partitions", "4")
            cluster.put(topic.name, later)
            assert following.wait(PATIENCE_SECONDS) == 0
            assert pairs(first) == sorted(numbered(range(100 - KEYS, 100)))
            assert pairs(map(json.loads, following.stdout)) == sorted(later)
        finally:
            following.kill()


def test_the_log_does_not_advise_creating_a_changelog_by_hand(cluster):
    admin, name = Topic(cluster, 1).admin(), "app-changelog"
    eventually(lambda: admin.list_topics(name, PATIENCE_SECONDS) and cluster.has_logged(name, "their own topics"))
    assert not cluster.has_logged(name, "--partitions")


def grown(cluster):
    """A topic that grew from two partitions to four, with one key from a Kafka client in each."""
    topic = compacted(cluster, partitions=2)
    cluster.run("stream", "change", topic.name, "--partitions", "4")
    topic.send([{"key": f"k{nth}", "value": "v", "partition": nth} for nth in range(4)])
    return topic


def test_put_deletes_keys_in_the_partition_that_it_is_given(cluster):
    name = grown(cluster).name
    cluster.run("put", name, "--input", "json", "--partition", "1", '{"partition_key": "k1", "tombstone": true}')
    cluster.run("put", name, "--input", "json", '{"partition_key": "k2", "partition": 2, "tombstone": true}')
    eventually(lambda: pairs(cluster.records(name)) == [("k0", "v"), ("k1", ""), ("k2", ""), ("k3", "v")])
    shown = cluster.attempt("tail", name, "--from", "oldest", "--no-follow", "-o", "table")
    assert shown.stdout.count("(tombstone)") == 2
    assert_refused(cluster, f"put {name} v --key k --partition 4", "no partition 4")


@pytest.mark.parametrize("count", [None, 3, 4])
def test_put_copies_each_key_to_where_its_client_writes_it(cluster, count):
    source, native = grown(cluster).name, [(f"native-{nth}", "v") for nth in range(20)]
    cluster.put(source, native)
    copy, records = f"{source}-copy", cluster.records(source)
    cluster.run("stream", "create", copy, *(["--partitions", str(count)] if count else []))
    cluster.run("put", copy, "--input", "json", given="\n".join(map(json.dumps, records)))
    cluster.put(copy, native)
    places = {(record["partition_key"], record.get("partition")) for record in cluster.records(copy)}
    assert len(places) == len(records)
    assert places >= {(f"k{nth}", nth) for nth in range(count or 0)}


def test_tail_needs_only_the_right_to_read(tmp_path):
    with closing(Brokers(tmp_path, 1, KEY, **EAGER)) as secured:
        topic = compacted(secured)
        put_and_compact(topic, numbered(range(100)))
        [key] = secured.run("admin", "access-key", "create", "--streams", topic.name, "--allow", "read")
        (tmp_path / "reader").write_text(json.dumps(key))
        with patch.dict(secured.environment, THALWEG_CREDENTIALS=str(tmp_path / "reader")):
            assert len(secured.records(topic.name)) == KEYS


def test_describe_and_the_console_say_which_readers_see_only_the_tail(cluster, table):
    state = cluster.run("stream", "describe", table.name)[0]["compaction"]
    assert (state["window_ms"], state["compacted_bytes"] > 0) == (1_000, True)
    assert max(record["arrived"] for record in cluster.records(table.name)) < state["tail_since"] < state["last_round"]
    assert "Kinesis clients" in cluster.attempt("stream", "describe", table.name, "-o", "table").stdout
    for page, text in [("stream", "Last compaction"), ("records", "shows only its uncompacted tail")]:
        with urlopen(f"http://{cluster.servers}/console/{page}?stream={table.name}") as response:
            assert text in response.read().decode()


def test_put_invents_no_key(cluster):
    topic = compacted(cluster)
    assert_refused(cluster, f"put {topic.name} value", "--key")
    for keyless in ({"data": "v"}, {"data": "v", "partition_key": "p", "null_key": True}):
        assert_refused(cluster, f"put {topic.name} --input json", "needs a key", json.dumps(keyless))
    assert cluster.records(topic.name) == []


@pytest.mark.parametrize("reader", ["group", "queue", "trigger", "deliver"])
def test_native_readers_start_only_within_the_window(cluster, hook, reader):
    topic = compacted(cluster, "min.compaction.lag.ms=3600000")
    target = {"trigger": f"--url {hook}", "deliver": f"--to file://{cluster.delivered}/r"}.get(reader, "")
    create = f"{reader} create r --stream {topic.name} {target} --from"
    seek = f"{reader} seek r {f'--stream {topic.name}' if reader == 'group' else ''} --yes --to"
    for line in (create, seek):
        for start in ("oldest", "-2h"):
            assert_refused(cluster, f"{line} {start}", "start at `latest`")
        cluster.run(*line.split(), "-30m")


def test_a_seek_in_one_shard_is_refused_too(cluster):
    topic = compacted(cluster, partitions=1)
    [written] = cluster.run("put", topic.name, "v", "--key", "k")
    put_and_compact(topic, numbered(range(100)))
    cluster.run("group", "create", "g", "--stream", topic.name, "--from", "latest")
    for position in ("--to oldest", "--shard 0 --to oldest", f"--after {written['sequence_number']}"):
        assert_refused(cluster, f"group seek g --stream {topic.name} {position} --yes", "start at `latest`")


def test_compaction_waits_for_a_group_that_started_at_latest(cluster, tmp_path):
    topic, written = compacted(cluster), numbered(range(200))
    cluster.run("group", "create", "g", "--stream", topic.name, "--from", "latest")
    cluster.put(topic.name, written)
    put_and_compact(compacted(cluster), written)
    assert len(topic.by_kinesis()) == len(written)
    handled = tmp_path / "handled"
    worker = cluster.start("work", topic.name, "--group", "g", "--", "tee", str(handled))
    eventually(lambda: worker.poll() is not None or not topic.by_kinesis())
    worker.terminate()
    assert len(handled.read_text().splitlines()) == len(written)


def test_commands_refuse_what_would_lose_the_last_record_of_a_key(cluster, table, hook):
    for line, remedy in [
        (f"stream trim {table.name} --before now --yes", "write a tombstone"),
        (f"stream change {table.name} --partitions 9 --kafka-setting cleanup.policy=delete", "compact,delete"),
        (f"stream change {table.name} --max-size 1GiB --when-full drop-oldest", "refuse writes"),
        ("stream create plain --kafka-setting cleanup.policy=compact", "partitions"),
        (f"trigger create t --stream ready --url {hook} --dead-letters {table.name}", "not compacted"),
        (f"dead-letters ls {table.name}", "not compacted"),
    ]:
        assert_refused(cluster, line, remedy)
    assert cluster.run("stream", "describe", table.name)[0]["partitions"] == table.partitions


def test_the_aws_apis_refuse_with_the_remedy(cluster, table):
    kinesis = cluster.kinesis()
    arn = kinesis.describe_stream_summary(StreamName=table.name)["StreamDescriptionSummary"]["StreamARN"]
    with pytest.raises(ClientError, match=r"InvalidArgument.*compact,delete"):
        kinesis.decrease_stream_retention_period(StreamName=table.name, RetentionPeriodHours=48)
    with pytest.raises(ClientError, match=r"InvalidArgument.*provisioned"):
        kinesis.update_stream_mode(StreamARN=arn, StreamModeDetails={"StreamMode": "ON_DEMAND"})
    functions = aws_client("lambda", kinesis.meta.endpoint_url, retries=True)
    cluster.run("function", "create", "f")
    with pytest.raises(ClientError, match=r"InvalidParameterValue.*start at `latest`"):
        functions.create_event_source_mapping(EventSourceArn=arn, FunctionName="f", StartingPosition="TRIM_HORIZON")


def test_a_slow_tail_prints_a_key_that_is_overwritten_and_compacted_meanwhile(cluster):
    topic = compacted(cluster, partitions=2)
    cluster.run("put", topic.name, "--partition", "0", "--key", "large", given="x" * 900_000)
    cluster.run("put", topic.name, "--partition", "1", "--key", "live", "old")
    command = [BINARY, "tail", topic.name, "--from", "oldest", "--no-follow", "--format", "{data}"]
    with subprocess.Popen(command, env=cluster.environment, stdout=subprocess.PIPE, text=True) as blocked:
        assert blocked.stdout.read(1) == "x"
        cluster.run("put", topic.name, "--partition", "1", "--key", "live", "new")
        eventually(lambda: not topic.by_kinesis())
        assert blocked.stdout.read().split()[1:] == ["new"]
