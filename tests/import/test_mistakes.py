"""What can go wrong on either side is an error with a remedy, and following the remedy helps."""

import json
import signal
import time

import pytest

from cluster import KEY, eventually
from sites import ACCOUNT, numbered

MIB = 1024 * 1024


@pytest.fixture
def copy(shell, source, stream):
    """The command of an import that has copied ten records."""
    source.create(stream, 1)
    source.put(stream, numbered(range(10)))
    line = f"thalweg import copy {stream} --no-follow"
    assert shell.run(line)[0]["copied_records"] == 10
    return line


@pytest.mark.parametrize(
    ("change", "cause"),
    [("put {} stray", "did not write"), ("stream split {} 0", "by something other than the import")],
    ids=["write", "reshard"],
)
def test_a_foreign_change_stops_every_step(shell, source, target, stream, copy, change, cause):
    running = shell.start(f"thalweg import copy {stream}")
    eventually(lambda: "caught up" in shell.read("log"))
    target.run(change.format(stream))
    source.put(stream, numbered([10]))
    assert running.wait(60) == 1 and cause in shell.read("log")
    for line in (copy, f"thalweg import compare {stream}", f"thalweg import finish {stream}"):
        shell.refused(line, 1, cause, f"thalweg stream delete {stream}")
    target.run(f"stream delete {stream} --yes")
    shell.run(copy)
    assert target.contents(stream) == source.contents(stream)


def test_a_recreated_source_is_not_appended_to_the_copy(shell, source, target, stream, copy):
    running = shell.start(f"thalweg import copy {stream}")
    eventually(lambda: "caught up" in shell.read("log"))
    before = target.contents(stream)
    running.send_signal(signal.SIGSTOP)
    source.run(f"stream delete {stream} --yes")
    time.sleep(1)  # AWS reports creation times in whole seconds.
    source.create(stream, 1)
    source.put(stream, numbered(range(20)))
    running.send_signal(signal.SIGCONT)
    assert running.wait(60) == 4 and "created again" in shell.read("log")
    shell.refused(copy, 4, "created again")
    assert target.contents(stream) == before


def test_expired_records_stop_the_copy_until_the_loss_is_accepted(shell, source, target, stream, copy):
    source.put(stream, numbered(range(10, 20)))
    source.run(f"stream trim {stream} --before now --yes")
    source.put(stream, numbered(range(20, 30)))
    shell.refused(copy, 1, "may have expired", "--accept-loss")
    shell.run(f"{copy} --accept-loss")
    assert list(target.contents(stream).values()) == [numbered([*range(10), *range(20, 30)])]
    finished = shell.attempt(f"thalweg import finish {stream}")
    assert json.loads(finished.stdout)["has_gap"] and "records may be missing" in finished.stderr
    assert "10 records are equal on both sides; 10 more have expired" in finished.stderr


def test_an_accepted_loss_is_remembered_although_no_record_follows_it(shell, source, stream, copy):
    source.put(stream, numbered(range(10, 20)))
    source.run(f"stream trim {stream} --before now --yes")
    shell.refused(copy, 1, "may have expired")
    shell.run(f"{copy} --accept-loss")
    shell.run(copy)
    source.kinesis.update_max_record_size(
        StreamARN=f"arn:aws:kinesis:us-east-1:{ACCOUNT}:stream/{stream}", MaxRecordSizeInKiB=10_240
    )
    source.put(stream, [("k", bytes(10 * MIB - 1))])
    shell.run(f"{copy} --accept-loss --shard-rate 64MiB")
    assert shell.run(f"thalweg import finish {stream} --shard-rate 64MiB")[0]["has_gap"]


def test_a_target_that_is_deleted_under_a_running_copy_is_not_to_be_created_by_hand(shell, target, stream, copy):
    running = shell.start(f"thalweg import copy {stream}")
    eventually(lambda: "caught up" in shell.read("log"))
    target.run(f"stream delete {stream} --yes")
    assert running.wait(60) == 4 and "deleted during the import" in shell.read("log")
    assert "stream create" not in shell.read("log")


def test_a_target_that_has_forgotten_its_records_gets_none_of_them_again(shell, source, target, stream, copy):
    target.run(f"stream trim {stream} --before now --yes")
    source.put(stream, numbered(range(10, 15)))
    assert shell.run(copy)[0]["copied_records"] == 15
    assert list(target.contents(stream).values()) == [numbered(range(10, 15))]
    assert shell.run(f"thalweg import compare {stream}")[0]["compared_records"] == 5
    shell.refused(f"thalweg import finish {stream}", 0, "no longer contains 10 of the 15 copied records")


def test_records_of_the_largest_size_are_copied_or_reported(shell, source, target, stream, copy):
    source.put(stream, [("k", bytes(MIB - 1))])
    source.kinesis.update_max_record_size(
        StreamARN=f"arn:aws:kinesis:us-east-1:{ACCOUNT}:stream/{stream}", MaxRecordSizeInKiB=10_240
    )
    source.put(stream, [("k", bytes(3 * MIB))])
    shell.run(f"{copy} --shard-rate 64MiB")
    assert target.contents(stream) == source.contents(stream)
    source.put(stream, [("k", bytes(10 * MIB - 1))])
    source.put(stream, numbered([10]))
    shell.refused(f"{copy} --shard-rate 64MiB", 1, "has 10485760 bytes", "--accept-loss")
    [shard] = shell.run(f"thalweg import finish {stream} --accept-loss --shard-rate 64MiB")
    assert (shard["copied_records"], shard["compared_records"], shard["has_gap"]) == (13, 13, True)


def test_an_existing_stream_must_be_empty_and_must_not_scale(shell, source, target, stream):
    source.create(stream, 3)
    source.put(stream, numbered(range(100)))
    target.kinesis.create_stream(StreamName=stream)
    target.await_active(stream)
    line = f"thalweg import copy {stream} --no-follow"
    shell.refused(line, 4, "scales automatically", "--mode provisioned")
    target.run(f"stream change {stream} --mode provisioned")
    shell.run(line)
    assert target.contents(stream) == source.contents(stream)
    target.create(f"{stream}-used", 1)
    target.put(f"{stream}-used", numbered([0]))
    shell.refused(f"thalweg import copy {stream}-used --source {stream}", 4, "already contains records")


def test_a_producer_that_was_forgotten_is_found_after_the_finish(shell, source, target, stream, copy):
    shell.run(f"thalweg import finish {stream}")
    target.put(stream, numbered([10]))
    shell.refused(copy, 4, "is finished")
    shell.run(f"thalweg import compare {stream}")
    source.put(stream, numbered([11]))
    shell.refused(f"thalweg import compare {stream}", 4, "has received records since")


def test_a_wrong_source_creates_nothing(shell, target, stream):
    shell.refused(f"thalweg import copy {stream}", 3, "ResourceNotFoundException", "region")
    shell.refused(f"thalweg import copy {stream} --source-profile prod", 2, "no AWS profile `prod`")
    shell.refused(f"thalweg import copy {stream} --region us-east-1 --profile prod", 2, "no AWS profile `prod`")
    shell.refused(f"AWS_DEFAULT_PROFILE=prod thalweg import copy {stream}", 2, "no AWS profile `prod`")
    shell.refused(f"thalweg import copy {stream} --source-endpoint {target.endpoint}", 2, "http:// or https://")
    shell.refused(f"thalweg import finish {stream}", 3, "not the target of an import")
    assert stream not in [it["stream"] for it in target.run("stream ls")]
    target.create(stream, 1)
    shell.refused(f"thalweg import copy {stream} --source-endpoint {target.url}", 2, "is the target itself")


def test_a_running_copy_appends_nothing_after_the_finish(shell, source, target, stream, copy):
    running = shell.start(f"thalweg import copy {stream}")
    eventually(lambda: "caught up" in shell.read("log"))
    assert f"stream/{stream} at {source.url}" in shell.read("log")
    shell.run(f"thalweg import finish {stream}")
    source.put(stream, numbered([10]))
    assert running.wait(60) == 0
    assert list(target.contents(stream).values()) == [numbered(range(10))]
    shell.refused(f"thalweg import compare {stream}", 4, "has received records since")


def test_later_steps_find_the_source_although_the_shell_points_at_the_target(shell, target, stream, copy):
    (shell.folder / ".aws/credentials").unlink()
    key = json.dumps({"Version": 1, "AccessKeyId": KEY[0], "SecretAccessKey": KEY[1]})
    (shell.folder / ".aws/config").write_text(f"[profile vault]\ncredential_process = echo '{key}'\n")
    [shard] = shell.run(f"thalweg import compare {stream}", AWS_PROFILE="vault", AWS_ENDPOINT_URL=target.url)
    assert shard["compared_records"] == 10
