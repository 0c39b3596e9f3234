"""Without a key, requests fail with an error that names it, and consumers wait until it returns."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
import thalweg

import matroska
from aws_calls import aws_error, create_firehose, get_records, subscribed_records
from brokers import Topic, refusal, take
from cluster import KEY, PATIENCE_SECONDS, eventually
from keyed import key_line
from put_media import Upload, errors_in
from webhook import Webhook

DEFAULT, VAULT = key_line(), key_line("vault")
NAMED = "`vault`"
FILM = Path(__file__).parents[1] / "chart/helm/camera.mkv"


@pytest.fixture(scope="module")
def cluster(start_shared_cluster):
    started = start_shared_cluster(keys=[DEFAULT, VAULT])
    started.run("admin", "encryption", "enable")
    return started


@contextmanager
def without_key(cluster, nodes=(0,)):
    cluster.restart_with_keys([DEFAULT], nodes)
    try:
        yield
    finally:
        cluster.write_keys([DEFAULT, VAULT], nodes)
        eventually(lambda: all(cluster.metric("thalweg_encryption_keys", nth) == 2 for nth in nodes))


def filled(cluster, stream, *options):
    cluster.run("stream", "create", stream, "--shards", "1", "--encryption-key", "vault", *options)
    cluster.put(stream, [("k", "one"), ("k", "two")])


def data(cluster, stream):
    return [record["data"] for record in cluster.records(stream)]


def health(cluster, kind, *names):
    return cluster.report(kind, "describe", *names)["health"]


def waits_for_key(cluster, *reader):
    seen = health(cluster, *reader)
    return seen["state"].lower() == "failing" and NAMED in seen["reason"]


def test_kinesis_and_firehose_return_their_kms_exceptions(cluster, moto):
    filled(cluster, "aws")
    moto.client("s3").create_bucket(Bucket="lake")
    moto.connect(cluster, "aws")
    key = {"KeyType": "CUSTOMER_MANAGED_CMK", "KeyARN": "arn:aws:kms:us-east-1:000000000000:key/vault"}
    firehose = create_firehose(cluster, "clicks", DeliveryStreamEncryptionConfigurationInput=key)
    kinesis = cluster.aws("kinesis")
    record = {"Data": b"refused", "PartitionKey": "k"}
    with without_key(cluster):
        for request in (
            lambda: kinesis.put_record(StreamName="aws", **record),
            lambda: kinesis.put_records(StreamName="aws", Records=[record] * 2),
            lambda: get_records(kinesis, "aws"),
            lambda: subscribed_records(kinesis, "aws"),
        ):
            with aws_error("KMSNotFoundException", NAMED):
                request()
        with aws_error("InvalidKMSResourceException", NAMED):
            firehose.put_record(DeliveryStreamName="clicks", Record={"Data": b"refused"})
        with aws_error("InvalidKMSResourceException", NAMED):
            firehose.put_record_batch(DeliveryStreamName="clicks", Records=[{"Data": b"refused"}] * 8)
    kinesis.put_record(StreamName="aws", Data=b"three", PartitionKey="k")
    assert data(cluster, "aws") == ["one", "two", "three"]
    assert data(cluster, "firehose.clicks") == []


def test_video_reports_the_missing_key(cluster):
    cluster.aws("kinesisvideo").create_stream(StreamName="door", DataRetentionInHours=24, KmsKeyId="vault")
    header, _ = matroska.split(FILM.read_bytes())
    headers = {"x-amzn-stream-name": "door", "x-amzn-fragment-timecode-type": "ABSOLUTE"}
    with Upload(cluster.servers, headers, KEY) as upload:
        upload.persist(header + matroska.cluster(1_000, matroska.block(b"frame")))
    with without_key(cluster), Upload(cluster.servers, headers, KEY) as upload:
        upload.send(header + matroska.cluster(2_000, matroska.block(b"frame")))
        assert errors_in(upload.finish()) == [(4506, "KMS_KEY_NOT_FOUND")]
        with aws_error("KMSNotFoundException", NAMED):
            cluster.aws("kinesis-video-archived-media").list_fragments(StreamName="door")


def test_kafka_clients_get_a_storage_error_and_continue_when_the_key_returns(cluster):
    topic = Topic(cluster, 1)
    filled(cluster, topic.name, "--partitions", "1")
    producer = topic.producer()
    with topic.consumer() as consumer:
        with without_key(cluster):
            consumer.assign(topic.each_partition())
            producer.produce(topic.name, "three")
            with refusal("KAFKA_STORAGE_ERROR"):
                topic.write([("k", "refused")], {"enable.idempotence": False, "retries": 0})
            assert consumer.poll(1) is None
        assert [message.value() for message in take(consumer, 3)] == [b"one", b"two", b"three"]


def test_commands_and_libraries_fail_with_the_name_of_the_key(cluster):
    filled(cluster, "open")
    filled(cluster, "closed")
    cluster.run("stream", "scale", "closed", "--shards", "2", "--wait", "3min")
    with thalweg.Producer("open", cluster=thalweg.Cluster(cluster.servers)) as producer:
        with without_key(cluster):
            assert NAMED in cluster.refused("put", "open", "--key", "k", "--deadline", "1h", given="refused\n")
            for stream in "open", "closed":
                for options in ["--no-follow"], ["--until", "now"], ["--no-follow", "--key", "k"]:
                    assert NAMED in cluster.refused("tail", stream, "--from", "oldest", *options)
            with pytest.raises(thalweg.UnavailableError, match=NAMED) as raised:
                producer.send("k", "refused").result()
            assert (raised.value.reason, raised.value.perhaps_applied) == ("KEY_UNAVAILABLE", False)
        producer.send("k", "three").result()
    assert data(cluster, "open") == ["one", "two", "three"]


def test_workers_and_tails_say_why_they_wait_and_continue(cluster):
    for stream in "grouped", "queued", "tailed", "filtered":
        filled(cluster, stream)
    cluster.run("queue", "create", "jobs", "--stream", "queued", "--from", "oldest", "--max-receives", "1")
    cluster.run("group", "create", "grouped", "billing", "--from", "oldest")
    readers = [("queue", "jobs"), ("group", "grouped", "billing")]
    with without_key(cluster):
        cluster.start("work", "grouped", "--group", "billing", "--each", "--", "cat")
        cluster.start("work", "queued", "--queue", "jobs", "--each", "--", "cat")
        tails = [
            cluster.start("tail", "tailed", "--from", "oldest", "--limit", "2"),
            cluster.start("tail", "filtered", "--from", "oldest", "--limit", "2", "--key", "k"),
        ]
        waiting = ["working on `grouped`", "working on `queued`", "`tailed`", "`filtered`"]
        eventually(lambda: all(cluster.has_logged(doing, NAMED, "trying again") for doing in waiting))
        eventually(lambda: all(waits_for_key(cluster, *reader) for reader in readers))
    eventually(lambda: [tail.poll() for tail in tails] == [0, 0])
    eventually(lambda: all(health(cluster, *reader)["records_done"] == 2 for reader in readers))
    eventually(lambda: all(health(cluster, *reader)["state"].lower() == "active" for reader in readers))


def test_the_worker_of_a_library_logs_why_it_waits_and_continues(cluster, caplog):
    filled(cluster, "library")
    cluster.run("group", "create", "library", "audit", "--from", "oldest")
    with ThreadPoolExecutor() as threads, ExitStack() as stack:
        with without_key(cluster):
            worker = stack.enter_context(thalweg.Worker("library", "audit", cluster=thalweg.Cluster(cluster.servers)))
            first = threads.submit(next, iter(worker))
            eventually(lambda: NAMED in caplog.text)
        assert first.result(PATIENCE_SECONDS).data == b"one"


def test_jobs_wait_without_using_their_retries(cluster):
    filled(cluster, "source")
    source = ["--stream", "source", "--from", "oldest"]
    jobs = [("trigger", "hook"), ("deliver", "files")]
    with Webhook() as webhook:
        with without_key(cluster):
            cluster.run(
                "trigger", "create", "hook", *source, "--url", webhook.url, "--dead-letters", "ready", "--retries", "0"
            )
            cluster.run("deliver", "create", "files", *source, "--to", "file:///files/", "--every", "1s")
            eventually(lambda: all(waits_for_key(cluster, *job) for job in jobs))
        eventually(lambda: all(health(cluster, *job)["records_done"] == 2 for job in jobs))
        eventually(lambda: all(health(cluster, *job)["state"].lower() == "active" for job in jobs))
        assert webhook.received == ["one", "two"]
    assert data(cluster, "ready") == []


def test_a_trigger_waits_for_the_key_of_its_dead_letter_stream(cluster):
    cluster.run("stream", "create", "plain", "--shards", "1")
    cluster.run("stream", "create", "letters", "--encryption-key", "vault")
    with Webhook() as webhook:
        webhook.refused.add("bad")
        options = ["--url", webhook.url, "--dead-letters", "letters", "--retries", "0"]
        cluster.run("trigger", "create", "picky", "--stream", "plain", "--from", "oldest", *options)
        with without_key(cluster):
            cluster.put("plain", [("k", "bad"), ("k", "good")])
            eventually(lambda: waits_for_key(cluster, "trigger", "picky"))
        eventually(lambda: "good" in webhook.received and len(cluster.records("letters")) == 1)


def test_one_replica_with_the_key_suffices_for_reading(start_cluster):
    cluster = start_cluster(3, [DEFAULT, VAULT])
    cluster.run("admin", "encryption", "enable")
    filled(cluster, "orders")
    cluster.await_all_replicas()
    # The leader lacks the key in at least one of these rounds.
    for nodes in [0, 1], [0, 2]:
        with without_key(cluster, nodes):
            assert data(cluster, "orders") == ["one", "two"]
            assert len(get_records(cluster.aws("kinesis"), "orders")) == 2
            assert len(cluster.run("tail", "orders", "--from", "oldest", "--limit", "2")) == 2
            name = f"files-{nodes[1]}"
            destination = ["--to", f"file:///{name}/", "--every", "1s"]
            cluster.run("deliver", "create", name, "--stream", "orders", "--from", "oldest", *destination)
            eventually(lambda name=name: health(cluster, "deliver", name)["records_done"] == 2)
