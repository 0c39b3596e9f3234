"""Clients log in with the tokens of an issuer, and renew their sessions on the same connection."""

import subprocess
import time
from contextlib import closing
from dataclasses import replace

import pytest
from confluent_kafka import KafkaError

from aws_clients import aws_client
from brokers import Brokers, Topic, record_of, refusal, take
from cluster import KEY, PATIENCE_SECONDS, eventually
from issuer import Issuer
from programs import java, output
from teams import batch, with_key
from test_access import AUDIT, await_refused_login
from wire import Link, code

SESSION_SECONDS = 6
HOUR_SECONDS = 3_600


@pytest.fixture(scope="module")
def issuer(tmp_path_factory):
    return Issuer(tmp_path_factory.mktemp("issuer"))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, issuer):
    settings = {"oidc_issuers": issuer.setting, "session_duration": f"{SESSION_SECONDS}s"}
    with closing(Brokers(tmp_path_factory.mktemp("roles"), 1, KEY, **settings)) as started:
        create_role(started, issuer, "another")
        yield started


@pytest.fixture
def topic(cluster, issuer):
    """A role of the same name may use it."""
    topic = Topic(cluster, 1).create(1)
    create_role(cluster, issuer, topic.name)
    return topic


def create_role(cluster, issuer, name):
    trust = ["--issuer", issuer.url, "--audience", "thalweg", "--subject", "app"]
    cluster.run("role", "create", name, *trust, "--streams", name)


def with_token(topic, issuer, role, **claims):
    def token(_):
        return issuer.token(**claims), time.time() + 600, "app", {"role": role}

    settings = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "oauth_cb": token}
    return replace(topic, settings=settings)


def across_two_expiries():
    for nth in range(5 * SESSION_SECONDS):
        yield str(nth)
        time.sleep(0.5)


def test_librdkafka_keeps_its_records_and_its_membership_across_two_expiries(topic, issuer):
    own = with_token(topic, issuer, topic.name)
    producer, ids = own.producer(), set()
    with own.consumer(settings={"heartbeat.interval.ms": 500}) as member:
        member.subscribe([topic.name])
        for value in across_two_expiries():
            producer.produce(topic.name, value)
            assert producer.flush(PATIENCE_SECONDS) == 0
            assert record_of(*take(member, 1)).value == value.encode()
            ids.add(member.memberid())
        member.commit(asynchronous=False)
    assert len(ids) == 1
    assert topic.cluster.has_logged(AUDIT, "kafka:SaslAuthenticate", topic.name)
    with refusal("TOPIC_AUTHORIZATION_FAILED"):
        with_token(topic, issuer, "another").write([("key", "value")])


@pytest.mark.parametrize(("project", "handler"), [("java", None), ("java-3.9", "TokenFileLogin")])
def test_java_reads_its_token_file_again_and_writes_across_two_expiries(topic, issuer, tmp_path, project, handler):
    file, package = tmp_path / "token", "org.apache.kafka.common.security.oauthbearer"
    # The client reads the file again when four fifths of the token's life are over, so the token is old rather than
    # short-lived. If a token expires before a slow JVM has logged in, the client never reads the file again.
    now = int(time.time())
    file.write_text(issuer.token(iat=now - 10 * HOUR_SECONDS, exp=now + HOUR_SECONDS))
    settings = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "OAUTHBEARER",
        "sasl.login.callback.handler.class": handler or f"{package}.OAuthBearerLoginCallbackHandler",
        "sasl.login.refresh.min.period.seconds": 1,
        "sasl.oauthbearer.token.endpoint.url": f"file:{file}",
        "sasl.jaas.config": f'{package}.OAuthBearerLoginModule required extension_role="{topic.name}";',
    }
    program, *options = java("Client", settings, project)
    client = [program, f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file:{file}", *options]
    place, values = [topic.cluster.servers, topic.name], []
    with subprocess.Popen([*client, "write", *place], stdin=subprocess.PIPE, text=True, bufsize=1) as writer:

        def write():
            assert writer.poll() is None
            values.append(str(len(values)))
            writer.stdin.write(f"key\t{values[-1]}\n")

        def logs_in_as(subject):
            # The client renews a session only when it has a request to send.
            write()
            return topic.cluster.has_logged(AUDIT, f'"key":"{topic.name}"', f"subject {subject}")

        eventually(lambda: logs_in_as("app"))
        topic.cluster.run("role", "change", topic.name, "--subject", "app", "--subject", "renewed")
        replacement = tmp_path / "replacement"
        replacement.write_text(issuer.token(sub="renewed"))
        replacement.replace(file)
        eventually(lambda: logs_in_as("renewed"))
        topic.cluster.run("role", "change", topic.name, "--subject", "renewed")
        for _ in across_two_expiries():
            write()
    assert writer.returncode == 0
    printed = output([*client, "read", *place, "java", str(len(values))])
    assert [line.split("\t")[-1] for line in printed.splitlines()] == values


@pytest.mark.parametrize(("claims", "check"), [({"exp": 1}, "expired"), ({"aud": "elsewhere"}, "audience")])
def test_a_refusal_names_the_failed_check(topic, issuer, claims, check):
    errors = []
    producer = with_token(topic, issuer, topic.name, **claims).producer({"error_cb": errors.append})
    assert check in await_refused_login(producer, errors)


def test_an_expired_session_can_only_be_renewed_and_only_as_the_same_role(cluster, topic, issuer):
    def log_in(link, role):
        return link.log_in("OAUTHBEARER", f"n,,\1auth=Bearer {issuer.token()}\1role={role}\1\1")

    with Link(cluster.servers) as renewed, Link(cluster.servers) as late, Link(cluster.servers) as changed:
        lifetimes = [int.from_bytes(log_in(link, topic.name)[-8:]) / 1_000 for link in (renewed, late, changed)]
        assert all(0 < seconds <= SESSION_SECONDS + 1 for seconds in lifetimes)
        time.sleep(max(lifetimes) + 2.5)
        assert code(log_in(changed, "another")) == KafkaError.SASL_AUTHENTICATION_FAILED
        with pytest.raises(ConnectionError):
            late.produce(topic, [batch(b"late")])
        assert code(log_in(renewed, topic.name)) == 0
        assert renewed.produce(topic, [batch(b"renewed")]) == [0]
        cluster.run("role", "delete", topic.name, "--yes")
        assert renewed.recv(1) == b""


@pytest.mark.parametrize("mechanism", ["SCRAM-SHA-256", "PLAIN"])
def test_the_credentials_of_a_session_work_until_it_expires(cluster, topic, issuer, mechanism):
    sts = aws_client("sts", f"http://{cluster.servers}", ("unused", "unused"), retries=True)
    session = sts.assume_role_with_web_identity(
        RoleArn=f"arn:aws:iam::000000000000:role/{topic.name}", RoleSessionName="test", WebIdentityToken=issuer.token()
    )["Credentials"]
    own, errors = with_key(topic, (session["AccessKeyId"], session["SecretAccessKey"]), mechanism), []
    own.write([("key", "value")], {"enable.idempotence": False})
    eventually(lambda: time.time() > session["Expiration"].timestamp() + 1)
    assert "expired" in await_refused_login(own.producer({"error_cb": errors.append}), errors)


def test_status_names_a_missing_topic_while_a_producer_waits_for_it(cluster):
    missing = Topic(cluster, 1)
    producer = with_key(missing, KEY).producer({"topic.metadata.propagation.max.ms": 120_000})
    producer.produce(missing.name, "waiting")
    eventually(lambda: f"(topic {missing.name})" in cluster.attempt("status").stdout)
    missing.create(1)
    assert producer.flush(PATIENCE_SECONDS) == 0
    eventually(lambda: "keeps asking" not in cluster.attempt("status").stdout)
