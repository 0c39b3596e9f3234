"""TLS, SASL with access keys, their rights, and the audit log."""

import subprocess
from contextlib import closing
from dataclasses import replace

import pytest
from confluent_kafka import KafkaError
from confluent_kafka.admin import NewTopic

from brokers import Brokers, Topic, grouped, numbered, record_of, refusal, take, texts
from cluster import KEY, PATIENCE_SECONDS, eventually
from programs import java, lines, output
from test_groups import join_as_worker

AUDIT = "thalweg::audit"
RECORDS = numbered(range(30))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """One node that requires access keys, and answers with and without TLS."""
    folder = tmp_path_factory.mktemp("guarded")
    request = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=node"
    request += " -addext subjectAltName=IP:127.0.0.77 -out node.crt -keyout node.key"
    subprocess.run(request.split(), cwd=folder, check=True, capture_output=True)
    with closing(Brokers(folder, 1, KEY, tls_certificate=folder / "node.crt", tls_key=folder / "node.key")) as started:
        yield started


def login(topic, key=KEY, mechanism="SCRAM-SHA-256", protocol="SASL_SSL"):
    settings = {"security.protocol": protocol, "ssl.ca.location": str(topic.cluster.folder / "node.crt")}
    settings |= {"sasl.mechanism": mechanism, "sasl.username": key[0], "sasl.password": key[1]}
    return replace(topic, settings=settings)


def new_key(topic, allowed):
    [key] = topic.cluster.run("admin", "access-key", "create", "--streams", topic.name, "--allow", allowed)
    return key["id"], key["secret"]


def read_in_group(topic, count):
    with topic.consumer() as member:
        member.subscribe([topic.name])
        read = [record_of(message) for message in take(member, count)]
        member.commit(asynchronous=False)
    return read


def await_refused_login(producer, errors):
    """Returns its text."""

    def refused():
        producer.poll(0)
        return [error.str() for error in errors if error.name() == "_AUTHENTICATION"]

    return eventually(refused)[0]


def audited(topic, provoke, *parts):
    """A node logs only ten refusals a second, so the request is repeated."""
    eventually(lambda: provoke() or topic.cluster.has_logged(AUDIT, *parts))


@pytest.mark.parametrize("protocol", ["SASL_SSL", "SASL_PLAINTEXT"])
@pytest.mark.parametrize("mechanism", ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"])
def test_librdkafka_logs_in_with_an_access_key(topic, mechanism, protocol):
    topic = login(topic, KEY, mechanism, protocol)
    topic.write(RECORDS)
    assert grouped(texts(read_in_group(topic, len(RECORDS)))) == grouped(RECORDS)


def test_java_logs_in_over_tls(topic):
    def client(mechanism, module):
        account = f'org.apache.kafka.common.security.{module} required username="{KEY[0]}" password="{KEY[1]}";'
        settings = {"security.protocol": "SASL_SSL", "sasl.mechanism": mechanism, "sasl.jaas.config": account}
        trust = {"ssl.truststore.type": "PEM", "ssl.truststore.location": topic.cluster.folder / "node.crt"}
        return java("Client", settings | trust)

    place = [topic.cluster.servers, topic.name]
    output([*client("SCRAM-SHA-512", "scram.ScramLoginModule"), "write", *place], lines(RECORDS))
    printed = output([*client("PLAIN", "plain.PlainLoginModule"), "read", *place, "java", str(len(RECORDS))])
    assert grouped(line.split("\t")[2:] for line in printed.splitlines()) == grouped(RECORDS)


@pytest.mark.parametrize("mechanism", ["SCRAM-SHA-512", "PLAIN"])
def test_a_wrong_secret_is_refused(topic, mechanism):
    key, errors = new_key(topic, "*"), []
    producer = login(topic, (key[0], "not-the-secret"), mechanism).producer({"error_cb": errors.append})
    assert "the secret is wrong" in await_refused_login(producer, errors)
    eventually(lambda: topic.cluster.has_logged(AUDIT, "kafka:SaslAuthenticate", key[0]))
    assert "not-the-secret" not in topic.cluster.log()


@pytest.mark.parametrize("mechanism", ["SCRAM-SHA-512", "PLAIN"])
def test_a_login_is_audited_and_counts_as_a_use_of_the_key(topic, mechanism):
    key = new_key(topic, "*")
    admin = login(topic, key, mechanism).admin()
    admin.describe_cluster().result()
    eventually(lambda: topic.cluster.has_logged(AUDIT, "done", "kafka:SaslAuthenticate", key[0]))
    listing = ("admin", "access-key", "ls")
    eventually(lambda: any(each["id"] == key[0] and each["last_used"] for each in topic.cluster.run(*listing)))


def test_a_client_without_a_login_sees_and_writes_nothing(topic):
    admin = topic.admin()
    assert admin.list_topics(timeout=PATIENCE_SECONDS).topics == {}
    with refusal("TOPIC_AUTHORIZATION_FAILED"):
        topic.write(RECORDS, {"enable.idempotence": False})
    with refusal("TOPIC_AUTHORIZATION_FAILED", "log in with SASL"):
        admin.create_topics([NewTopic("anonymous", 1)])["anonymous"].result()
    assert login(topic).read() == []


def test_a_key_reaches_only_its_own_streams(topic):
    own = Topic(topic.cluster).create()
    key = new_key(own, "*")
    login(topic).write(RECORDS)
    own, other = login(own, key), login(topic, key)
    own.write(RECORDS)
    assert len(read_in_group(own, len(RECORDS))) == len(RECORDS)
    admin = own.admin()
    assert list(admin.list_topics(timeout=PATIENCE_SECONDS).topics) == [own.name]

    def write():
        with refusal("TOPIC_AUTHORIZATION_FAILED"):
            other.write(RECORDS)

    audited(topic, write, key[0], topic.name, "kafka:")
    with refusal("TOPIC_AUTHORIZATION_FAILED"):
        read_in_group(other, 1)
    with refusal("TOPIC_AUTHORIZATION_FAILED"):
        admin.delete_topics([topic.name])[topic.name].result()
    assert len(login(topic).read()) == len(RECORDS)


def test_a_key_that_may_write_may_not_read_and_the_reverse(topic):
    writer, reader = new_key(topic, "PutRecords"), new_key(topic, "GetShardIterator,GetRecords")
    written = login(topic, writer).write(RECORDS)
    assert sorted(login(topic, reader).read()) == sorted(written)

    def write():
        with refusal("TOPIC_AUTHORIZATION_FAILED"):
            login(topic, reader).write(RECORDS[:1])

    def read():
        with login(topic, writer).consumer() as consumer, refusal("TOPIC_AUTHORIZATION_FAILED"):
            consumer.assign(topic.each_partition(0)[:1])
            take(consumer, 1)

    audited(topic, write, reader[0], topic.name, "kafka:Produce")
    audited(topic, read, writer[0], topic.name, "kafka:Fetch")


def test_a_worker_group_needs_its_own_right_and_a_name_within_the_streams_of_the_key(topic):
    def error(allowed, group):
        worker = login(topic, new_key(topic, allowed), "PLAIN", "SASL_PLAINTEXT")
        return int.from_bytes(join_as_worker(worker, group, 1_000)[:2])

    denied = KafkaError.GROUP_AUTHORIZATION_FAILED
    assert error("read,consume,CreateGroup", topic.name) == denied
    assert error("*", "another-team") == denied
    assert error("JoinWorkerGroup", topic.name) == 0


def test_a_connection_ends_with_its_key(topic):
    key, errors = new_key(topic, "*"), []
    producer = login(topic, key).producer({"error_cb": errors.append})
    producer.produce(topic.name, "before", partition=0)
    assert producer.flush(PATIENCE_SECONDS) == 0
    topic.cluster.run("admin", "access-key", "delete", key[0], "--yes")
    producer.produce(topic.name, "after", partition=0)
    assert "does not exist" in await_refused_login(producer, errors)
    assert login(topic).read() == [(0, 0, None, b"before")]


def test_changes_are_in_the_audit_log_with_their_key(cluster):
    topic = Topic(cluster, partitions=1)
    key = new_key(topic, "*")
    topic = login(topic, key)
    admin = topic.admin()
    admin.create_topics([NewTopic(topic.name, 1)])[topic.name].result()
    read_in_group(topic, len(topic.write(RECORDS)))
    admin.delete_topics([topic.name])[topic.name].result()
    changes = ("kafka:CreateTopics", "kafka:OffsetCommit", "kafka:DeleteTopics")
    eventually(lambda: all(cluster.has_logged(AUDIT, change, key[0], topic.name) for change in changes))
    assert key[1] not in cluster.log()
