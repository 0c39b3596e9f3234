"""What `status` and the log tell whom, and what a team may change of the whole account."""

import json
import os
import re
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from threading import Event

import pytest
from botocore.exceptions import ClientError

from account import client
from cluster import eventually
from methods import KafkaMethod, filled
from put_media import RefusedError
from resources import PLAUSIBLE, by_name
from teams import Node
from wire import Kafka


@pytest.fixture
def node(tmp_path):
    with closing(Node(tmp_path)) as started:
        yield started


def status_of(node, team):
    return node.attempt_as(team, "status", "--output", "table").stdout


def test_a_lone_client_that_keeps_a_pool_full_is_only_a_warning(node):
    team, done = node.add_team("team-a"), Event()
    for _ in range(24):
        team.aws("kinesis").put_record(StreamName=team.stream, PartitionKey="k", Data=os.urandom(500_000))

    def read_backlog():
        consumer = Kafka(team.address, team.key)
        with consumer.socket:
            while not done.is_set():
                consumer.fetch(team.stream, 50 << 20)
                length = consumer.length()
                # Together, the readers wait for more than a second.
                time.sleep(0.7)
                assert len(consumer.answers.read(length)) == length

    with ThreadPoolExecutor(8) as threads:
        readers = [threads.submit(read_backlog) for _ in range(8)]
        try:
            eventually(lambda: "fair share" in node.status())
            status = node.attempt("status")
        finally:
            done.set()
    for reader in readers:
        reader.result()
    assert status.returncode == 0, status.stdout
    assert "`team-a` has used up" in json.loads(status.stdout)["warnings"][0]


def test_refusals_need_attention_and_name_their_team_to_no_other(node):
    team_a, team_b = node.add_team("team-a"), node.add_team("team-b")
    with ExitStack() as uploads:
        with suppress(RefusedError):
            for _ in range(500):
                uploads.enter_context(team_a.upload())
        eventually(lambda: "`team-a` has used up" in status_of(node, team_a))
        assert "`team-a` has used up" in json.loads(node.attempt("status").stdout)["problems"][0]
        shown = status_of(node, team_b)
        assert "team-a" not in shown
        assert "another client has used up" in shown


def test_a_full_stream_is_a_problem_only_for_its_own_team(node):
    team_a, team_b = node.add_team("team-a"), node.add_team("team-b")
    node.run("stream", "change", team_b.stream, "--max-size", "1MiB", "--when-full", "refuse", "--yes")
    with suppress(ClientError):
        for _ in range(8):
            team_b.aws("kinesis").put_record(StreamName=team_b.stream, PartitionKey="k", Data=os.urandom(300_000))
    eventually(lambda: node.attempt_as(team_b, "status").returncode == 1)
    assert node.attempt("status").returncode == 1
    status = node.attempt_as(team_a, "status")
    assert status.returncode == 0, status.stdout
    assert "team-b" not in status.stdout


def test_control_characters_from_a_client_are_escaped_in_the_log(tmp_path):
    with closing(Node(tmp_path, zone="here")) as node:
        team, fetch = node.add_team("team-a"), KafkaMethod("Fetch", 11)
        names = PLAUSIBLE | by_name(team.stream) | {"RackId": "before\n\r\x1b[2J\x9b2J\x7f\0after"}
        fetch.send(team.address, team.key, fetch.prepare(filled(fetch.fields, names)))
        eventually(lambda: b"client.rack" in (tmp_path / "log").read_bytes())
    log = (tmp_path / "log").read_bytes().decode()
    assert re.search("before.*after", log)
    assert re.findall(r".*[\0-\x09\x0b-\x1f\x7f-\x9f].*", log) == []


def test_a_team_changes_the_account_only_if_its_key_names_the_action(node):
    def commit(key):
        kinesis = client("kinesis", node.addresses[0], key)
        kinesis.update_account_settings(MinimumThroughputBillingCommitment={"Status": "ENABLED"})

    # This key needs feature level 5, which a new cluster reaches after a moment.
    eventually(lambda: node.attempt("access-key", "create", "--expires", "1d").returncode == 0)
    [narrowed] = node.run("access-key", "create", "--allow", "*")
    node.run("access-key", "update", narrowed["id"], "--streams", "a-*")
    for key in node.new_key("a-*", "*"), (narrowed["id"], narrowed["secret"]):
        with pytest.raises(ClientError, match="AccessDenied"):
            commit(key)
    commit(node.new_key("a-*", "*,UpdateAccountSettings"))
    commit(node.new_key("*", "*"))
