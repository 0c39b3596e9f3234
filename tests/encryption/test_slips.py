"""A wrong change of a key, a certificate or a credential is reported, and running work continues."""

import json
import re
import shutil
import signal
import subprocess
import time

from cluster import BINARY, KEY, eventually, is_ready
from keyed import key_line

ADMIN = ("admin", "encryption")


def encrypting(start_cluster, size=1):
    cluster = start_cluster(size, keys=[key_line()])
    cluster.run(*ADMIN, "enable", "--all")
    cluster.put("ready", [("k", "first")])
    return cluster


def data(cluster, stream="ready"):
    return [record["data"] for record in cluster.records(stream)]


def await_problem(cluster, words):
    return eventually(lambda: [text for text in cluster.report("status")["problems"] if words in text])[0]


def errors(cluster, topic):
    return cluster.metric(f'thalweg_problems{{topic="{topic}",severity="error"}}')


def await_health(cluster):
    eventually(lambda: cluster.attempt("status").returncode == 0)
    assert not re.findall(r'thalweg_problems\{.*"error"\} [^0]', cluster.get("/metrics"))


def test_the_advice_after_an_overwritten_key_file_saves_the_records(start_cluster, tmp_path):
    cluster = encrypting(start_cluster)
    new = [key_line()]
    cluster.write_keys(new)
    advice = await_problem(cluster, "encryption_key_file")
    cluster.put("ready", [("k", "second")])
    assert errors(cluster, "encryption_keys_in_memory") == 1
    assert advice in cluster.refused("stream", "check")
    assert cluster.metric('thalweg_encryption_problems{reason="key_file"}') == 1
    report = cluster.report(*ADMIN, "status")
    assert (report["problems"], [stream["name"] for stream in report["streams"]]) == ([advice], ["ready"])

    words = {"thalweg": BINARY, "STREAM": "ready", "NEW_STREAM": "saved", "NAME": "default"}
    for command in re.findall(r"`(thalweg .*?)`", advice)[1:]:
        line = " ".join(words.get(word, word) for word in command.split())
        subprocess.run(["sh", "-c", line], env=cluster.environment, cwd=tmp_path, check=True)
    cluster.run("stream", "delete", "ready", "--yes")
    await_health(cluster)
    cluster.restart_with_keys(new)
    assert data(cluster, "saved") == ["first", "second"]


def test_a_key_leaves_the_memory_with_the_last_stream_that_needs_it(start_cluster, tmp_path):
    cluster = encrypting(start_cluster)
    cluster.run("backup", "create", str(tmp_path))
    cluster.write_keys([])
    await_problem(cluster, "encryption_key_file")
    assert data(cluster) == ["first"]
    cluster.run("stream", "delete", "ready", "--yes")
    await_health(cluster)
    cluster.run("backup", "restore", str(tmp_path), "--force")
    assert "is missing" in cluster.refused("tail", "ready", "--from", "oldest", "--no-follow")


def test_a_rollout_of_an_old_key_file_stops_at_the_first_node(start_cluster):
    cluster = encrypting(start_cluster, 3)
    rotated = [*cluster.keys, key_line()]
    cluster.write_keys(rotated)
    eventually(lambda: [key["streams"] for key in cluster.report(*ADMIN, "status")["keys"]] == [["ready"]] * 2)

    # The peers have the key first in their files, and then only in memory.
    for reverted in [0], [0, 1, 2]:
        cluster.write_keys(cluster.keys, reverted)
        await_problem(cluster, f"node {reverted[-1] + 1}: ")
        cluster.restart(0)
        eventually(lambda: re.search("^ready|although node", cluster.readiness(0)))
        assert [is_ready(admin) for admin in cluster.admins] == [False, True, True]
        cluster.write_keys(rotated)
        cluster.await_all_replicas()
        await_health(cluster)

    # If no node has the key, all become ready, and stay so when one of them gets it back.
    cluster.restart_with_keys(cluster.keys)
    cluster.write_keys(rotated, [0])
    eventually(lambda: [2, 3] in [key["missing_on"] for key in cluster.report(*ADMIN, "status")["keys"]])
    assert all(map(is_ready, cluster.admins))


def test_kms_credentials_wait_until_they_are_valid_and_do_not_delay_a_revocation(start_cluster, moto, monkeypatch):
    cluster = start_cluster(encryption_kms_recheck="1s")
    moto.connect(cluster)
    cluster.run(*ADMIN, "add-kms-key", "default", "--connection", "aws", "--key-id", moto.create_key())
    cluster.run(*ADMIN, "enable", "--all")
    cluster.put("ready", [("k", "first")])

    def change_to_unknown(key_id):
        monkeypatch.setattr(moto, "unknown_ids", {key_id, *moto.unknown_ids})
        cluster.run("connection", "change", "aws", "--key-id", key_id, given="secret")
        await_problem(cluster, "UnrecognizedClientException")
        cluster.put("ready", [("k", key_id)])

    change_to_unknown("EARLY")
    moto.unknown_ids = set()
    await_health(cluster)
    moto.unknown_ids = {KEY[0]}
    change_to_unknown("MISTYPED")
    assert data(cluster) == ["first", "EARLY", "MISTYPED"]
    monkeypatch.setattr(moto, "failure", (400, "DisabledException"))
    eventually(lambda: cluster.metric('thalweg_encryption_problems{reason="kms_refused"}'))
    assert "KMS refused" in cluster.refused("tail", "ready", "--from", "oldest", "--no-follow")


def test_tiering_continues_until_new_credentials_are_valid(start_cluster, moto, monkeypatch):
    cluster = start_cluster()
    moto.client("s3").create_bucket(Bucket="cold")
    moto.connect(cluster, "default")
    cluster.run("tiering", "create", "s3://cold/records")

    def tier(stream):
        cluster.run("stream", "create", stream, "--shards", "1", "--keep-local", "1s")
        cluster.put(stream, [("k", "first")])
        eventually(lambda: cluster.report("stream", "describe", stream)["tiered_bytes"])

    tier("before")
    monkeypatch.setattr(moto, "unknown_ids", {"EARLY"})
    cluster.run("connection", "change", "default", "--key-id", "EARLY", given="secret")
    assert data(cluster, "before") == ["first"]
    await_problem(cluster, "rejects the changed settings")
    tier("meanwhile")
    # Until the node has switched, a request with revoked credentials would rightly be reported as a problem.
    moto.unknown_ids = set()
    await_health(cluster)
    moto.unknown_ids = {KEY[0]}
    assert data(cluster, "meanwhile") == ["first"]
    cluster.run("connection", "put", "default", "--url", moto.url)
    cluster.put("meanwhile", [("k", "second")])
    await_problem(cluster, "no credentials")


def test_removing_the_credentials_lets_rejected_ones_revoke_a_kms_key(start_cluster, moto, monkeypatch):
    cluster = start_cluster()
    moto.connect(cluster)
    cluster.run(*ADMIN, "add-kms-key", "default", "--connection", "aws", "--key-id", moto.create_key())
    cluster.run(*ADMIN, "enable", "--all")
    cluster.put("ready", [("k", "first")])
    cluster.run("connection", "put", "aws", "--url", moto.url)
    assert "previous settings" not in await_problem(cluster, "no credentials")
    monkeypatch.setattr(moto, "failure", (400, "AccessDeniedException"))
    cluster.run("connection", "change", "aws", "--key-id", "POWERLESS", given="secret")
    eventually(lambda: cluster.metric('thalweg_encryption_problems{reason="kms_refused"}'))
    assert "KMS refused" in cluster.refused("tail", "ready", "--from", "oldest", "--no-follow")


def test_a_delivery_keeps_its_credentials_until_new_ones_work_or_they_are_removed(start_cluster, moto, monkeypatch):
    cluster = start_cluster()
    moto.client("s3").create_bucket(Bucket="lake")
    moto.connect(cluster, "default")
    cluster.run("deliver", "create", "copy", "--stream", "ready", "--to", "s3://lake/", "--every", "1s")

    def deliver():
        cluster.put("ready", [("k", "record")])
        cluster.run("deliver", "flush", "copy")
        return str(cluster.report("deliver", "describe", "copy")["nodes"])

    deliver()
    monkeypatch.setattr(moto, "unknown_ids", {"EARLY"})
    cluster.run("connection", "change", "default", "--key-id", "EARLY", given="secret")
    eventually(lambda: "previous settings" in deliver())
    eventually(lambda: "previous settings" in str(cluster.report("status")))
    moto.unknown_ids = {"POWERLESS"}
    eventually(lambda: "previous settings" not in deliver())

    objects = moto.client("s3").list_objects_v2(Bucket="lake")["KeyCount"]
    failures = cluster.metric("thalweg_delivery_failures_total")
    cluster.run("connection", "put", "default", "--url", moto.url)
    cluster.run("connection", "change", "default", "--key-id", "POWERLESS", given="secret")
    cluster.put("ready", [("k", "record")])
    eventually(lambda: cluster.metric("thalweg_delivery_failures_total") >= failures + 2)
    assert moto.client("s3").list_objects_v2(Bucket="lake")["KeyCount"] == objects


def test_a_change_that_would_refuse_the_records_of_a_delivery_is_noticed_beforehand(start_cluster):
    cluster = start_cluster()
    cluster.put("ready", [("k", {"name": "first"})])
    cluster.run("schema", "create", "shop/orders", "-", given="name string")
    options = ["--stream", "ready", "--to", "file:///copy/", "--format", "parquet", "--schema", "shop/orders"]
    cluster.run("deliver", "create", "copy", *options)
    schema = ("schema", "change", "shop/orders", "-")
    assert "`copy` has new problems" in cluster.refused(*schema, "--check", given="name int")
    assert "`copy` has new problems" in cluster.refused("deliver", "change", "copy", "--decompress", "gzip", "--check")
    assert cluster.run("schema", "ls")[0]["columns"] == "name string"
    cluster.run(*schema, "--check", given="name string, total int")

    warned = cluster.attempt(*schema, given="name int")
    assert warned.returncode == 0
    assert "`copy` has new problems" in warned.stderr
    cluster.run("deliver", "change", "copy", "--every", "1min", "--check")


def test_a_damaged_credentials_file_changes_nothing_but_removed_keys_do(start_cluster, moto, tmp_path):
    file = tmp_path / "credentials"
    key = f"aws_access_key_id={KEY[0]}\naws_secret_access_key={KEY[1]}\n"
    file.write_text(f"[lake]\n{key}")
    cluster = start_cluster(outgoing_credentials_file=file)
    cluster.run("connection", "create", "aws", "--url", moto.url, "--profile", "lake")
    use = (*ADMIN, "add-kms-key", "default", "--connection", "aws", "--key-id", moto.create_key())
    cluster.run(*use)
    file.write_text("<html>502 Bad Gateway</html>")
    cluster.run(*use)
    await_problem(cluster, "outgoing_credentials_file")
    for remainder in f"[other]\n{key}", "[lake]\n", "# revoked\n", "", None:
        file.write_text(f"[lake]\n{key}")
        cluster.run(*use)
        file.unlink()
        if remainder is not None:
            file.write_text(remainder)
        assert "no credentials for the profile `lake`" in cluster.refused(*use)
    eventually(lambda: errors(cluster, "credentials_file") == 0)


def test_a_certificate_that_peers_or_clients_would_reject_is_not_used(start_cluster, tmp_path):
    for authority, node in ("ours", "good,127.0.0.77"), ("ours", "elsewhere"), ("other", "foreign,127.0.0.77"):
        subprocess.run([BINARY, "certs", "create", "--dir", tmp_path / authority, "--node", node], check=True)

    def install(name):
        shutil.copy(tmp_path / f"{name}.pem", tmp_path / "certificate")
        shutil.copy(tmp_path / f"{name}-key.pem", tmp_path / "key")

    install("ours/good")
    authority = str(tmp_path / "ours/authority.pem")
    cluster = start_cluster(tls_certificate=tmp_path / "certificate", tls_key=tmp_path / "key", tls_authority=authority)
    cluster.environment["THALWEG_TLS_AUTHORITY"] = authority
    for name, cause in ("other/foreign", "no valid chain"), ("ours/elsewhere", "advertised host"):
        install(name)
        await_problem(cluster, cause)
        assert errors(cluster, "tls_files") == 1
    install("ours/good")
    await_health(cluster)


def certify(folder):
    subprocess.run([BINARY, "certs", "create", "--dir", folder, "--node", "node,127.0.0.77"], check=True)
    files = {"TLS_CERTIFICATE": "node.pem", "TLS_KEY": "node-key.pem", "TLS_AUTHORITY": "authority.pem"}
    return {setting: str(folder / file) for setting, file in files.items()}


def test_commands_use_the_view_of_a_cut_off_node_only_if_no_other_responds(start_cluster, tmp_path):
    ours = certify(tmp_path / "ours")
    cluster = start_cluster(3, **ours)
    cluster.await_all_replicas()
    # The first node's certificate is revoked, which cuts it off when its peers restart with new ones.
    other = certify(tmp_path / "other")
    cluster.settings = {f"THALWEG_{setting}": file for setting, file in other.items()}
    shutil.copy(other["TLS_AUTHORITY"], ours["TLS_AUTHORITY"])
    await_problem(cluster, "new connections between nodes fail")
    cluster.restart(1)
    cluster.restart(2)
    eventually(lambda: [is_ready(admin) for admin in cluster.admins] == [False, True, True])

    cluster.environment["THALWEG_ENDPOINT"] = cluster.servers.split(",")[0]
    cluster.run("stream", "create", "new", "--shards", "1")
    assert [stream["stream"] for stream in cluster.run("stream", "ls")] == ["new", "ready"]
    described = cluster.attempt("stream", "describe", "new")
    assert (described.returncode, described.stderr) == (0, "")
    cluster.put("new", [("k", "first")])
    assert data(cluster, "new") == ["first"]

    for node in cluster.nodes[1:]:
        node.send_signal(signal.SIGSTOP)
    listed = cluster.attempt("stream", "ls")
    assert json.loads(listed.stdout)["stream"] == "ready"
    assert "may be outdated" in listed.stderr
    began = time.monotonic()
    status = subprocess.run([BINARY, "status"], env=cluster.environment, capture_output=True)
    assert time.monotonic() - began < 12
    assert json.loads(status.stdout)["problems"][0].startswith("node 1 is cut off")


def test_the_status_through_a_node_that_its_peers_reject_does_not_blame_them(start_cluster, tmp_path):
    cluster = start_cluster(3, **certify(tmp_path / "ours"))
    cluster.await_all_replicas()
    cluster.settings = {f"THALWEG_{setting}": file for setting, file in certify(tmp_path / "other").items()}
    cluster.restart(0)
    cluster.environment["THALWEG_ENDPOINT"] = cluster.servers.split(",")[0]

    def check(report, connected):
        assert report["nodes_connected"] == connected
        assert report["problems"][0].startswith("node 1 is cut off")
        assert not re.search("node [23] is out of contact", str(report))

    report = cluster.report("status")
    check(report, connected=2)
    assert "cannot list" not in str(report)
    for node in cluster.nodes[1:]:
        node.kill()
        node.wait()
    # Without a majority, the command uses up its timeout.
    alone = subprocess.run([BINARY, "status", "--timeout", "10s"], env=cluster.environment, capture_output=True)
    check(json.loads(alone.stdout), connected=1)


def test_unreadable_files_reach_the_status_and_the_metric(start_cluster, tmp_path):
    sealing = tmp_path / "sealing"
    sealing.write_text("k" * 32)
    cluster = start_cluster(access_key=KEY, sealing_key_file=sealing)
    cluster.environment["THALWEG_CREDENTIALS"] = str((cluster.folder / "key").rename(tmp_path / "key"))
    sealing.unlink()
    for topic, words in ("access_key_file", "`access_key_file`"), ("sealing_key_file", "would fail to restart"):
        await_problem(cluster, words)
        assert errors(cluster, topic) == 1
    cluster.put("ready", [("k", "first")])
