"""Backups, restores and standbys carry encrypted batches without a key, and report the keys that the records need."""

import hashlib
import json
import os
import random
import re
import shlex
import subprocess
from functools import partial
from pathlib import Path

import grpc
import pytest
from thalweg._proto.record_pb2 import ReadRequest, ReadResponse

import compacted
from brokers import NAMES, Topic
from cluster import BINARY, KEY, PATIENCE_SECONDS, eventually
from keyed import crc32c, key_line
from search import Snapshot

SECRET = "card-4929-7731-0058"
PUBLIC = "weather-in-lisbon"
ENVELOPE = b"TWEN"
CONFLICT = 4
RELEASES = Path(os.environ.get("THALWEG_CACHE", Path.home() / ".cache/thalweg")) / "releases"


def encrypting(start):
    cluster = start(keys=[key_line()], retention_interval="1s", **compacted.NODE_SETTINGS)
    cluster.run("admin", "encryption", "enable")
    return cluster


@pytest.fixture(scope="module")
def source(start_shared_cluster):
    return encrypting(start_shared_cluster)


@pytest.fixture(scope="module")
def target(start_shared_cluster):
    """Has other keys than the source, and never runs `admin encryption enable`."""
    return start_shared_cluster(keys=[key_line()])


@pytest.fixture(params=["4960dafa", "4c5cea38", "542d423f"])
def release(request):
    """The program of each release that has backups but no encryption."""
    program = RELEASES / request.param / "thalweg"
    if not program.exists():
        pytest.skip(f"{program} is missing; tests/system/upgrades builds it")
    return program


def set_keys(cluster, lines):
    def is_loaded():
        keys = cluster.report("admin", "encryption", "status")["keys"]
        return len([key for key in keys if key["source"] == "file" and not key["missing_on"]]) == len(lines)

    cluster.keys = lines
    cluster.write_keys(lines)
    eventually(is_loaded)


def current_key(cluster, name):
    keys = cluster.report("admin", "encryption", "status")["keys"]
    return next((key["fingerprint"] for key in keys if key["name"] == name and key["current"]), None)


def rotate(cluster, name):
    """Adds a line to the key file, and returns it with its fingerprint."""
    before, line = current_key(cluster, name), key_line(name)
    set_keys(cluster, [*cluster.keys, line])
    eventually(lambda: current_key(cluster, name) != before)
    return line, current_key(cluster, name)


def state(cluster, stream):
    return cluster.report("stream", "describe", stream)["encryption"]["state"]


def encrypt(cluster, stream):
    cluster.run("stream", "change", stream, "--encryption-key", "default")
    eventually(lambda: state(cluster, stream) == "encrypted")


def create(cluster, key=None):
    """A stream with one record."""
    stream = next(NAMES)
    cluster.run("stream", "create", stream, *(["--encryption-key", key] if key else []))
    cluster.put(stream, [("first", SECRET if key else PUBLIC)])
    return stream


def back_up(cluster, folder, *arguments):
    return cluster.run("backup", "create", str(folder), *arguments)[0]


def restore_copy(cluster, folder, stream, *arguments):
    copy = next(NAMES)
    return copy, cluster.run("backup", "restore", str(folder), *arguments, "--stream", stream, "--as", copy)[0]


def content(cluster, stream):
    return [(record["sequence_number"], record["data"]) for record in cluster.records(stream)]


def objects(folder):
    return sorted(file.read_bytes() for file in folder.rglob("*.records"))


def conflict(cluster, *arguments):
    ended = cluster.attempt(*arguments)
    assert ended.returncode == CONFLICT, ended.stderr
    return ended.stderr


def run_program(program, cluster, *arguments, **variables):
    environment = cluster.environment | variables
    command = [program, *arguments]
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=PATIENCE_SECONDS)


def test_a_backup_of_plain_streams_keeps_its_format(source, tmp_path):
    assert back_up(source, tmp_path, create(source))["encryption_keys"] == []
    manifests = [json.loads(file.read_text().splitlines()[0]) for file in tmp_path.rglob("*.json")]
    assert [manifest["format"] for manifest in manifests] == [1, 1]
    assert not re.search(r'"(encryption|encryption_keys|kms_keys)"', json.dumps(manifests))
    assert Snapshot(tmp_path).find(PUBLIC)


def test_backups_are_made_verified_and_pruned_without_the_key(source, tmp_path):
    line, fingerprint = rotate(source, "absent")
    stream = create(source, "absent")
    first = back_up(source, tmp_path / "all", stream)
    source.put(stream, [(SECRET, SECRET)])
    written = content(source, stream)
    set_keys(source, source.keys[:-1])
    source.restart_with_keys(source.keys)
    second = back_up(source, tmp_path / "all", stream, "--keep-last", "1")
    assert (second["deleted"], second["new_bytes"]) == ([first["id"]], second["bytes"] - first["bytes"])
    source.run("backup", "delete", str(tmp_path / "all"), "--free-now", "--yes")
    back_up(source, tmp_path / "survivor", stream, "--without-majority")
    assert not Snapshot(tmp_path).find(SECRET)

    set_keys(source, [*source.keys, line])
    for folder in tmp_path.iterdir():
        [verified] = source.run("backup", "verify", str(folder))
        assert (verified["records"], [key["fingerprint"] for key in verified["encryption_keys"]]) == (2, [fingerprint])
        assert content(source, restore_copy(source, folder, stream)[0]) == written


def test_a_restore_needs_each_key_of_its_backup_and_the_stream_stays_encrypted(source, target, tmp_path):
    old_line, old = rotate(source, "rotated")
    plain, stream = create(source), create(source, "rotated")
    earlier = back_up(source, tmp_path, stream)
    new_line, new = rotate(source, "rotated")
    source.put(stream, [("second", SECRET)])
    later = back_up(source, tmp_path, plain, stream)

    set_keys(target, [*target.keys, old_line])
    errors = conflict(target, "backup", "restore", str(tmp_path), later["id"])
    assert re.search(f"{old}.*{stream}.*has it", errors) and re.search(f"{new}.*{stream}.*missing", errors), errors
    target.refused("stream", "describe", plain)
    restore_copy(target, tmp_path, plain)
    assert content(target, restore_copy(target, tmp_path, stream, earlier["id"])[0]) == content(source, stream)[:1]

    set_keys(target, [*target.keys, new_line])
    target.run("backup", "restore", str(tmp_path), later["id"])
    assert (content(target, stream), state(target, stream)) == (content(source, stream), "encrypted")
    target.put(stream, [("third", SECRET)])
    assert back_up(target, tmp_path / "again", stream)["records"] == 3
    assert not Snapshot(tmp_path).find(SECRET)


def test_a_forced_restore_loads_the_same_bytes_and_works_once_the_key_arrives(source, target, tmp_path):
    line, fingerprint = rotate(source, "late")
    stream = create(source, "late")
    back_up(source, tmp_path / "original", stream)
    copy, _ = restore_copy(target, tmp_path / "original", stream, "--force")
    assert fingerprint in target.refused("tail", copy, "--from", "oldest", "--no-follow")
    assert fingerprint in target.refused("put", copy, SECRET, "--key", "refused")
    back_up(target, tmp_path / "copy", copy)
    assert objects(tmp_path / "copy") == objects(tmp_path / "original")
    set_keys(target, [*target.keys, line])
    assert content(target, copy) == content(source, stream)
    target.put(copy, [("second", SECRET)])


def test_a_damaged_envelope_is_found_and_can_be_skipped(source, tmp_path):
    stream = create(source, "default")
    source.put(stream, [("second", SECRET)])
    back_up(source, tmp_path, stream)
    damage(tmp_path, lambda stored: stored.index(ENVELOPE) + 120)
    assert "damaged" in source.refused("backup", "verify", str(tmp_path))
    copy, report = restore_copy(source, tmp_path, stream, "--skip-damaged")
    assert (report["damaged_records"], content(source, copy)) == (1, content(source, stream)[1:])


def damage(folder, position):
    [file] = folder.rglob("*.records")
    stored = bytearray(file.read_bytes())
    stored[position(stored)] ^= 1
    file.write_bytes(stored)


def compacted_topic(cluster):
    topic = compacted.create(cluster, 2)
    encrypt(cluster, topic.name)
    return topic


def compact(topic, written):
    eventually(lambda: compacted.survivors(topic) == compacted.newest(written))
    return compacted.newest(written)


def test_a_compacted_topic_is_restored_whole_or_up_to_the_damage(source, tmp_path):
    topic = compacted_topic(source)
    written = topic.write((f"{SECRET}-{key}", random.randbytes(100_000)) for key in range(20))
    records = compact(topic, written + topic.write((f"{SECRET}-{key}", SECRET) for key in range(4)))
    assert back_up(source, tmp_path, topic.name)["records"] == len(records)
    source.run("backup", "verify", str(tmp_path))
    assert not Snapshot(tmp_path).find(SECRET)
    for options in ([], ["--skip-damaged"]):
        assert compacted.survivors(Topic(source, 2, restore_copy(source, tmp_path, topic.name, *options)[0])) == records
    damage(tmp_path, lambda stored: stored.rindex(ENVELOPE) + 120)
    copy, report = restore_copy(source, tmp_path, topic.name, "--skip-damaged")
    restored = Topic(source, 2, copy)
    saved = set(compacted.survivors(restored))
    assert set() < saved < set(records)
    assert report["damaged_records"] == len(records) - len(saved)
    later = restored.send({"key": "later", "value": "later", "partition": partition} for partition in range(2))
    assert set(compacted.survivors(restored)) == saved | set(later)


def test_a_kms_key_is_recovered_with_the_commands_that_a_restore_prints(source, target, moto, tmp_path):
    moto.connect(source)
    arn = moto.create_key()
    source.run("admin", "encryption", "add-kms-key", "vault", "--connection", "aws", "--key-id", arn)
    stream = create(source, "vault")
    source.run("tiering", "create", "file:///cold")
    source.run("stream", "change", stream, "--keep-local", "1s")
    eventually(lambda: source.report("stream", "describe", stream)["tiered_bytes"])
    cold = source.delivered / "cold"
    [key] = back_up(source, tmp_path, stream)["encryption_keys"]
    assert (key["name"], key["source"], key["connection"], key["key_id"]) == ("vault", "kms", "aws", arn)
    assert back_up(source, cold, stream)["new_bytes"] == 0
    assert not Snapshot(tmp_path, cold).find(SECRET) and not Snapshot(tmp_path, cold).find(KEY[1])

    from_objects = ["tiering", "restore", str(cold), "--stream", stream]
    assert arn in conflict(target, *from_objects)
    target.run(*from_objects, "--as", "forced", "--force")
    errors = conflict(target, "backup", "restore", str(tmp_path))
    for command in re.findall(r": thalweg ((?:connection|admin) .*)", errors):
        target.run(*shlex.split(command.removesuffix("< SECRET_FILE")), given=KEY[1])
    target.run(*from_objects)
    for copy in [stream, "forced", *(restore_copy(target, folder, stream)[0] for folder in (tmp_path, cold))]:
        assert (content(target, copy), state(target, copy)) == (content(source, stream), "encrypted")
        target.put(copy, [("second", SECRET)])


@pytest.mark.old_release
def test_an_earlier_release_neither_saves_nor_restores_encrypted_records(source, release, tmp_path):
    earlier = partial(run_program, release, source, "backup")
    stream = create(source, "default")
    assert earlier("create", tmp_path / "old", create(source)).returncode == 0
    has_option = "--without-majority" in earlier("create", "--help").stdout
    for _ in ("while it is encrypted", "after encryption has stopped"):
        for options in [[], ["--without-majority"]] if has_option else [[]]:
            ended = earlier("create", tmp_path / "old", stream, *options)
            assert ended.returncode != 0 and "encrypted records" in ended.stderr, ended.stderr
        backup = back_up(source, tmp_path / "new", stream)
        ended = earlier("restore", tmp_path / "new", backup["id"], "--stream", stream, "--as", "never")
        assert ended.returncode != 0 and "format 6" in ended.stderr, ended.stderr
        source.run("stream", "change", stream, "--no-encryption-key")
        assert state(source, stream) == "plain"
    assert not Snapshot(tmp_path).find(SECRET)


def back_up_while_encryption_starts(program, cluster, moto, monkeypatch):
    """The storage holds the program's first listing of records until the stream has an encrypted record."""
    stream, s3, services = create(cluster), moto.client("s3"), moto.services

    def serve(request, respond):
        if "prefix=records" in request["QUERY_STRING"] and state(cluster, stream) == "plain":
            encrypt(cluster, stream)
            cluster.put(stream, [("second", SECRET)])
        return services(request, respond)

    s3.create_bucket(Bucket=stream)
    monkeypatch.setattr(moto, "services", serve)
    login = {"AWS_ACCESS_KEY_ID": KEY[0], "AWS_SECRET_ACCESS_KEY": KEY[1], "AWS_EC2_METADATA_DISABLED": "true"}
    command = ["backup", "create", f"s3://{stream}", stream]
    ended = run_program(program, cluster, *command, AWS_ENDPOINT_URL=moto.url, **login)
    names = [found["Key"] for found in s3.list_objects_v2(Bucket=stream)["Contents"]]
    stored = b"".join(s3.get_object(Bucket=stream, Key=name)["Body"].read() for name in names)
    assert PUBLIC.encode() in stored
    return ended, SECRET.encode() in stored


@pytest.mark.old_release
def test_a_running_backup_of_an_earlier_release_fails_when_encryption_starts(source, release, moto, monkeypatch):
    ended, is_exposed = back_up_while_encryption_starts(release, source, moto, monkeypatch)
    assert ended.returncode != 0 and "encrypted records" in ended.stderr, ended.stderr
    assert not is_exposed


def test_a_shard_tells_the_oldest_backup_programs_from_their_consumers(source, tmp_path):
    stream = create(source)
    back_up(source, tmp_path, stream)
    [folder] = tmp_path.glob("records/*/*")
    with grpc.insecure_channel(source.servers.removeprefix("http://")) as channel:
        call = channel.unary_unary("/thalweg.v1.RecordService/Read")

        def read(max_bytes, **position):
            shard = {"stream_id": int(folder.name)}
            request = ReadRequest(shard=shard, position=position, max_bytes=max_bytes, accepts_compressed=True)
            return ReadResponse.FromString(call(request.SerializeToString(), timeout=PATIENCE_SECONDS))

        [first] = read(1, trim_horizon=True).batches
        assert read(0, latest=True).next_index > first.index
        encrypt(source, stream)
        source.put(stream, [("second", SECRET)])
        with pytest.raises(grpc.RpcError, match="encrypted records"):
            read(0, latest=True)
        assert read(1, latest=True).next_index > first.index
        page = read(8 << 20, at_index=first.index)
        assert list(page.batches) == [first] and page.millis_behind_latest
        [second] = read(8 << 20, at_index=page.next_index).batches
        assert list(read(1 << 20, at_index=first.index).batches) == [first, second]


def add_plain_copy(file, batch):
    """Writes what an earlier program would have saved instead of an object with one encrypted batch."""
    stored = file.read_bytes()
    frame = stored[8:24] + len(batch).to_bytes(4, "little")
    plain = stored[:8] + frame + crc32c(frame) + batch
    name = f"{file.name.rsplit('-', 2)[0]}-{len(plain)}-{hashlib.sha256(plain).hexdigest()}.records"
    file.with_name(name).write_bytes(plain)


@pytest.mark.parametrize("options", [[], ["--without-majority"]])
@pytest.mark.parametrize("is_overtaken", [False, True])
def test_a_plain_copy_of_an_encrypted_batch_is_not_reused_and_gets_pruned(source, tmp_path, options, is_overtaken):
    def new_object(stream, folder):
        before = set(folder.rglob("*.records"))
        source.put(stream, [("next", SECRET)])
        back_up(source, folder, stream)
        [file] = set(folder.rglob("*.records")) - before
        return file

    plain, stream, folder = next(NAMES), create(source), tmp_path / "backups"
    source.run("stream", "create", plain)
    batch = new_object(plain, tmp_path / "plain").read_bytes()[32:]
    back_up(source, folder, stream)
    encrypt(source, stream)
    file = new_object(stream, folder)
    if is_overtaken:
        new_object(stream, folder)
    add_plain_copy(file, batch)
    if not is_overtaken:
        file.unlink()
    assert Snapshot(folder).find(SECRET)
    back_up(source, folder, stream, *options)
    assert len(list(folder.rglob("*.foreign"))) == 1
    back_up(source, folder, stream, "--keep-last", "1")
    source.run("backup", "delete", str(folder), "--free-now", "--yes")
    assert not Snapshot(folder).find(SECRET) and not (folder / "set-backs").exists()
    assert content(source, restore_copy(source, folder, stream)[0]) == content(source, stream)


def test_a_running_backup_lists_a_key_that_the_stream_gets_meanwhile(source, moto, monkeypatch):
    ended, is_exposed = back_up_while_encryption_starts(BINARY, source, moto, monkeypatch)
    assert not is_exposed
    assert [key["name"] for key in json.loads(ended.stdout)["encryption_keys"]] == ["default"]


def test_a_standby_follows_without_the_key_alerts_and_receives_the_remainder_encrypted(start_cluster, tmp_path):
    source, standby = encrypting(start_cluster), start_cluster(keys=[])
    stream, bound_later, topic = create(source, "default"), create(source), compacted_topic(source)
    records = compact(topic, topic.write([("early", SECRET)] * 2))
    standby.run("stream", "delete", "ready", "--yes")
    source.run("backup", "schedule", "create", "file:///backups", "--every", "1s")
    eventually(lambda: len(list(source.delivered.glob("backups/backups/*.json"))) > 1)
    source.run("backup", "schedule", "delete", "--yes")
    (source.delivered / "backups").rename(standby.delivered / "backups")
    standby.run("standby", "follow", "file:///backups")
    eventually(lambda: standby.report("standby", "status")["loaded_backup"])

    fingerprint = current_key(source, "default")
    alert = partial(standby.metric, 'thalweg_encryption_problems{reason="key_missing"}')
    eventually(alert)
    eventually(lambda: fingerprint in standby.attempt("status").stdout)
    assert fingerprint in standby.attempt("standby", "status").stderr
    opened = standby.attempt("standby", "open")
    assert opened.returncode == 0 and fingerprint in opened.stderr, opened.stderr
    set_keys(standby, source.keys)
    eventually(lambda: not alert())
    assert content(standby, stream) == content(source, stream)

    encrypt(source, bound_later)
    for name in (stream, bound_later):
        source.put(name, [("second", SECRET)])
    created_later = create(source, "default")
    records = compact(topic, records + topic.write([("late", SECRET)] * 2))
    put = ["standby", "remainder", "--source-endpoint", source.servers, "--put"]
    errors = conflict(standby, *put)
    assert f"`{bound_later}` is encrypted" in errors and f"`{created_later}` is encrypted" in errors
    standby.run("admin", "encryption", "enable")
    encrypt(standby, bound_later)
    assert {shard["stream"] for shard in standby.run(*put)} == {bound_later, created_later}
    for name in (stream, bound_later, created_later):
        assert [data for _, data in content(standby, name)] == [data for _, data in content(source, name)]
    assert compacted.table(compacted.survivors(Topic(standby, 2, topic.name))) == compacted.table(records)
    back_up(standby, tmp_path)
    stored = Snapshot(tmp_path, standby.delivered, *standby.data_dirs)
    assert stored.find(PUBLIC) and not stored.find(SECRET)
