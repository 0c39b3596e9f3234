"""The cluster that most tests share."""

from contextlib import closing

import pytest

pytest.register_assert_rewrite("brokers", "compacted", "programs")

from brokers import Brokers, Topic  # noqa: E402


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    """Three nodes, so that clients reach leaders, other nodes and the coordinator."""
    with closing(Brokers(tmp_path_factory.mktemp("cluster"), 3)) as started:
        yield started


@pytest.fixture
def topic(cluster):
    return Topic(cluster).create()
