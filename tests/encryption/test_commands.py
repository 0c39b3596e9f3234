"""What the commands, the definitions file and the console report about encryption, and how they change it."""

import subprocess
from contextlib import closing
from http.client import HTTPConnection

import pytest

from cluster import BINARY, PATIENCE_SECONDS, eventually
from keyed import key_line

ADMIN = ("admin", "encryption")
MARKED = "marked, not encrypted"
BENCH = ("bench", "encryption", "--shards", "1", "--backlog", "1MiB", "--turns", "2", "--no-host", "--settle", "10ms")


@pytest.fixture(scope="module")
def shared(start_shared_cluster):
    return start_shared_cluster(keys=[key_line(), key_line("payments")])


@pytest.fixture
def cluster(shared):
    shared.run(*ADMIN, "enable", "--yes")
    return shared


def encryption(cluster, stream):
    return cluster.report("stream", "describe", stream)["encryption"]


def keys(cluster):
    return {key["fingerprint"]: key for key in cluster.report(*ADMIN, "status")["keys"]}


def text(cluster, *arguments):
    return cluster.attempt(*arguments, "-o", "table").stdout


def console(cluster, page):
    with closing(HTTPConnection(cluster.servers.split(",")[0], timeout=PATIENCE_SECONDS)) as connection:
        connection.request("GET", f"/console/{page}")
        return connection.getresponse().read().decode()


def await_health(cluster):
    eventually(lambda: cluster.attempt("status").returncode == 0)


def test_a_cluster_without_keys_admits_that_it_encrypts_nothing(start_cluster):
    cluster = start_cluster()
    assert "encrypt" not in text(cluster, "status") + cluster.attempt("export").stdout
    assert MARKED in cluster.attempt("stream", "create", "orders", "--encryption-key", "alias/a").stderr
    assert MARKED in cluster.attempt("apply", "-", given="streams: {applied: {encryption_key: a}}").stderr
    cluster.aws("kinesisvideo").create_stream(StreamName="camera", KmsKeyId="alias/a", DataRetentionInHours=24)
    cluster.aws("dynamodb").create_table(
        TableName="billing",
        AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
        KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        BillingMode="PAY_PER_REQUEST",
        SSESpecification={"Enabled": True},
    )

    await_health(cluster)
    notices = cluster.report("status")["notices"]
    for name in ("orders", "applied", "camera", "billing"):
        assert any(name in notice and MARKED in notice for notice in notices), notices
    assert encryption(cluster, "orders")["state"] == "marked"
    for command in (["status"], ["stream", "describe", "orders"], [*ADMIN, "status"]):
        assert MARKED in text(cluster, *command), command
    for page in ("", "stream?stream=orders", "cluster"):
        assert MARKED in console(cluster, page), page
    assert "encryption_key_file" in cluster.refused(*ADMIN, "enable")
    assert "admin encryption enable" in cluster.refused(*BENCH)


def test_a_stream_shows_its_real_key_and_what_its_earlier_records_need(cluster):
    cluster.run("stream", "create", "orders")
    cluster.put("orders", [("k", "plain")])
    changed = cluster.report("stream", "change", "orders", "--encryption-key", "alias/payments")["encryption"]
    assert (changed["state"], changed["key"], changed["earlier_records_plain"]) == ("encrypted", "payments", True)
    for shown in (text(cluster, "stream", "describe", "orders"), console(cluster, "stream?stream=orders")):
        assert changed["fingerprint"] in shown
        assert "earlier records are not encrypted" in shown

    cluster.run("stream", "trim", "orders", "--before", "now", "--yes")
    eventually(lambda: not encryption(cluster, "orders")["earlier_records_plain"])
    cluster.put("orders", [("k", "secret")])
    assert "empty" in cluster.refused("stream", "change", "orders", "--encryption-key", "")
    stopped = cluster.report("stream", "change", "orders", "--no-encryption-key")["encryption"]
    assert (stopped["state"], stopped["needs_keys"]) == ("plain", ["payments"])
    assert "earlier records need key `payments`" in text(cluster, "stream", "describe", "orders")
    assert "orders" in cluster.refused(*ADMIN, "remove-key", "payments")


def test_a_misspelt_key_causes_a_warning(cluster):
    assert "uses the key `default`" in cluster.attempt("stream", "create", "typo", "--encryption-key", "pay").stderr


def test_lowering_the_mode_needs_confirmation_and_leaves_streams_encrypted(cluster):
    assert {stream["state"] for stream in cluster.report(*ADMIN, "enable", "--all")["streams"]} == {"encrypted"}
    assert "--yes" in cluster.refused(*ADMIN, "enable")
    assert "--yes" in cluster.refused(*ADMIN, "disable")
    assert cluster.report(*ADMIN, "disable", "--yes")["mode"] == "off"
    assert encryption(cluster, "ready")["state"] == "encrypted"


def test_the_benchmark_reports_ratios_and_deletes_its_streams(cluster):
    report = cluster.report(*BENCH, "--duration", "4s", "--warm-up", "100ms")
    assert report["read"]["plain"]["bytes"] == report["read"]["encrypted"]["bytes"] == 2 << 20
    assert report["read"]["ratio"] > 0
    assert report["write"]["ratio"] > 0
    eventually(lambda: "bench-" not in text(cluster, "stream", "ls"))


def test_the_status_follows_a_rotation_until_the_old_key_is_removable(start_cluster):
    old_line, new_line = key_line(), key_line()
    cluster = start_cluster(3, keys=[old_line])
    cluster.run(*ADMIN, "enable", "--all")
    cluster.put("ready", [("k", "old")])
    cluster.write_keys([old_line, new_line], nodes=[0, 1])
    listed = subprocess.check_output([BINARY, *ADMIN, "fingerprints", cluster.key_files[0], "-o", "table"], text=True)
    old, new = (row.split()[-1] for row in listed.splitlines()[1:])
    eventually(lambda: keys(cluster).get(new, {}).get("missing_on") == [3])
    assert keys(cluster)[old]["current"]
    await_health(cluster)

    cluster.write_keys([old_line, new_line])
    eventually(lambda: keys(cluster)[new]["current"])
    assert (keys(cluster)[old]["streams"], keys(cluster)[old]["removable"]) == (["ready"], False)
    cluster.write_keys([new_line], nodes=[2])
    for command in (["status"], [*ADMIN, "status"]):
        eventually(lambda command=command: old in str(cluster.report(*command)["problems"]))
        assert cluster.attempt(*command).returncode == 1

    cluster.run("stream", "trim", "ready", "--before", "now", "--yes")
    eventually(lambda: keys(cluster)[old]["removable"])
    await_health(cluster)
    cluster.write_keys(["default broken"], nodes=[0])
    eventually(lambda: "encryption_key_file" in str(cluster.report(*ADMIN, "status")["problems"]))


def test_a_stream_can_be_used_again_after_its_key_is_lost(start_cluster):
    cluster = start_cluster(keys=[key_line()])
    cluster.run(*ADMIN, "enable", "--all")
    cluster.put("ready", [("k", "lost")])
    cluster.restart_with_keys([key_line()])
    eventually(lambda: "use-key default" in text(cluster, "status"))
    cluster.run(*ADMIN, "use-key", "default")
    cluster.run("stream", "trim", "ready", "--before", "now", "--now", "--yes")
    cluster.put("ready", [("k", "new")])
    assert [record["data"] for record in cluster.records("ready")] == ["new"]
    await_health(cluster)


def test_apply_settles_and_never_stops_encryption_without_confirmation(start_cluster, moto):
    cluster = start_cluster()
    moto.connect(cluster)
    file = f"""
        kms_keys: {{vault: {{connection: aws, key_id: '{moto.create_key()}'}}}}
        encryption: {{default: {{mode: marked}}}}
        streams: {{orders: {{encryption_key: vault}}}}
    """
    assert [step["kind"] for step in cluster.run("apply", "-", given=file)] == ["KMS key", "encryption", "stream"]
    assert not encryption(cluster, "orders")["earlier_records_plain"]
    assert cluster.run("apply", "-", given=file) == []
    exported = cluster.attempt("export").stdout
    assert "kms_keys:\n  vault:" in exported
    assert cluster.run("apply", "-", "--prune", given=exported) == []
    silent = exported.replace("encryption:\n  default:\n    mode: marked\n", "")
    assert silent != exported
    assert cluster.run("apply", "-", "--prune", given=silent) == []

    for weaker in ("streams: {orders: {}}", "encryption: {default: {mode: off}}"):
        assert "--yes" in cluster.refused("apply", "-", given=weaker)
        assert [step["action"] for step in cluster.run("apply", "-", "--no-loss", given=weaker)] == ["drift"]
    assert encryption(cluster, "orders")["state"] == "encrypted"
    assert "encryption" in cluster.run("apply", "-", "--yes", given="streams: {orders: {}}")[0]["lost"]
    assert encryption(cluster, "orders")["state"] == "plain"
