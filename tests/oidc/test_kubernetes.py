"""With a real kube-apiserver as the issuer, clients lose no record across expiries, an outage and a key rotation."""

import os
import sys
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from apiserver import ISSUER, ApiServer
from brokers import Brokers, Topic, grouped
from cluster import KEY, eventually
from issuer import Issuer
from sessions import assume, create_role, environment, outlast_sessions, project, refused, running


@pytest.fixture
def kubernetes(tmp_path):
    with closing(ApiServer(tmp_path / "kubernetes")) as server:
        server.add_key("genrsa 2048")
        server.start()
        project_tokens(server)
        yield server


def project_tokens(server):
    project(server.folder / "token", server.token("thalweg"))
    project(server.folder / "app-token", server.token("app", "thalweg"))


@pytest.fixture
def cluster(tmp_path, kubernetes):
    settings = {"oidc_kubernetes_dir": kubernetes.folder, "oidc_kubernetes_url": f"https://{kubernetes.address}"}
    with closing(Brokers(tmp_path, 3, KEY, session_duration="15s", **settings)) as started:
        trust = ["--issuer", "kubernetes", "--audience", "thalweg", "--subject", "system:serviceaccount:default:app"]
        create_role(started, "app", *trust, "--claim", "kubernetes.io.namespace=default", "--streams", "orders*")
        Topic(started, 1, "orders").create(shards=1)
        yield started


def kcl_worker(folder):
    built = Path(os.environ["KCL_WORKER"])
    # Java resolves no other name, so an SDK that ignored the endpoint could not reach AWS.
    (folder / "hosts").write_text("127.0.0.1 localhost\n")
    return [
        *["java", "-Xmx192m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", f"-Djdk.net.hosts.file={folder}/hosts"],
        *["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", f"{built}:{(built / 'libraries').read_text()}"],
        *["Worker", "orders-billing", "worker", folder / "kcl"],
    ]


class Workload:
    """boto3 and a Kafka producer write to one stream, which boto3, a Kafka consumer and the KCL read."""

    def __init__(self, stack, cluster, token_file):
        variables = environment(cluster, token_file) | {"STREAM": "orders"}

        def start(name, command=None):
            command = command or [sys.executable, "applications.py", name]
            return stack.enter_context(running(command, variables, cluster.folder / name))

        self.writers = [start("boto3_writer"), start("kafka_writer")]
        self.readers = [start("boto3_reader"), start("kafka_reader")]
        self.kcl = start("kcl", kcl_worker(cluster.folder))

    def written(self):
        return [record for writer in self.writers for record in writer.lines()]

    def read(self):
        # The KCL delivers at least once.
        by_kcl = dict.fromkeys(line.split()[2] for line in self.kcl.lines() if line)
        return [*(reader.lines() for reader in self.readers), list(by_kcl)]

    def await_readers(self):
        written = set(self.written())
        eventually(lambda: all(written <= set(records) for records in self.read()))

    def await_progress(self):
        before = {writer: len(writer.lines()) for writer in self.writers}
        eventually(lambda: all(len(writer.lines()) > count + 5 for writer, count in before.items()))
        self.await_readers()

    def finish(self):
        for writer in self.writers:
            writer.send(["stop"])
        eventually(lambda: all("done\n" in writer.errors() for writer in self.writers))
        self.await_readers()
        for records in self.read():
            assert by_writer(records) == by_writer(self.written())
        print(f"{len(self.written())} records arrived at each reader")


def by_writer(records):
    return grouped(record.split("-") for record in records)


def issuer_is_up(cluster):
    with closing(HTTPConnection(cluster.admins[0])) as connection:
        connection.request("GET", "/metrics")
        return f'thalweg_oidc_issuer_up{{issuer="{ISSUER}"}} 1' in connection.getresponse().read().decode()


def status_names_issuer(cluster):
    return ISSUER in cluster.attempt("status", "-o", "table").stdout


def test_clients_lose_no_record_across_expiries_an_outage_and_a_key_rotation(kubernetes, cluster, tmp_path):
    token_file = kubernetes.folder / "app-token"
    first_token = token_file.read_text()
    of_other_cluster = Issuer(tmp_path / "other", ISSUER).token()
    with refused("AccessDenied", "`system:serviceaccount:default:other`"):
        assume(cluster, kubernetes.token("other", "thalweg"))
    with refused("InvalidIdentityToken", "(`aud`)"):
        assume(cluster, kubernetes.token("app"))
    assert issuer_is_up(cluster)

    def make_nodes_fetch(code):
        """An unknown key makes a node fetch the keys at once, rather than within a minute."""
        for node in range(3):
            with refused(code):
                assume(cluster, of_other_cluster, node=node)

    with ExitStack() as stack:
        workload = Workload(stack, cluster, token_file)

        def cross_expiry():
            outlast_sessions(cluster, token_file.read_text())
            workload.await_progress()

        workload.await_progress()
        cross_expiry()

        kubernetes.stop()
        make_nodes_fetch("IDPCommunicationError")
        eventually(lambda: status_names_issuer(cluster))
        assert not issuer_is_up(cluster)
        cross_expiry()

        kubernetes.add_key("ecparam -genkey -noout -name prime256v1")
        kubernetes.start()
        project_tokens(kubernetes)
        eventually(lambda: not status_names_issuer(cluster))
        cross_expiry()

        # Without the first key, only clients and nodes that have read their new tokens can continue.
        kubernetes.stop()
        make_nodes_fetch("IDPCommunicationError")
        eventually(lambda: status_names_issuer(cluster))
        del kubernetes.keys[0]
        kubernetes.start()
        eventually(lambda: not status_names_issuer(cluster))
        with refused("InvalidIdentityToken", "(`kid`)"):
            assume(cluster, first_token)
        cross_expiry()
        workload.finish()
    assert "eyJ" not in cluster.log()
