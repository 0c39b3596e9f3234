"""What `status` tells whom about a full pool, and what a team may change of the whole account."""

import json
import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from threading import Event
from unittest.mock import patch

import pytest
from botocore.exceptions import ClientError

from account import client
from cluster import eventually
from put_media import RefusedError
from teams import Node
from wire import Kafka


@pytest.fixture
def node(tmp_path):
    with closing(Node(tmp_path)) as started:
        yield started


def status_of(node, team):
    with patch.dict(node.environment, AWS_ACCESS_KEY_ID=team.key[0], AWS_SECRET_ACCESS_KEY=team.key[1]):
        del node.environment["THALWEG_CREDENTIALS"]
        return node.status()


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
                time.sleep(0.2)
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
