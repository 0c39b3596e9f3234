"""A cluster that creates topics on first use, as Kafka does by default."""

from contextlib import closing

import pytest

from brokers import Brokers


@pytest.fixture
def cluster(tmp_path):
    """Three nodes, because Connect and MirrorMaker ask for three replicas."""
    with closing(Brokers(tmp_path, 3, kafka_auto_create_topics="true")) as started:
        yield started
