"""The node that most tests share."""

from contextlib import closing

import pytest

pytest.register_assert_rewrite("account", "films")

from account import Account, Stream  # noqa: E402


@pytest.fixture(scope="session")
def node(tmp_path_factory):
    with closing(Account(tmp_path_factory.mktemp("node"), 1)) as started:
        yield started


@pytest.fixture
def stream(node):
    return Stream(node).create()
