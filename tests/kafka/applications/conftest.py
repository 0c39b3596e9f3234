"""A cluster that creates topics on first use, as Kafka does by default, and compacts within seconds."""

from contextlib import closing

import pytest

from brokers import Brokers
from compacted import NODE_SETTINGS


@pytest.fixture
def cluster(tmp_path):
    """Three nodes, because Connect and MirrorMaker ask for three replicas."""
    with closing(Brokers(tmp_path, 3, kafka_auto_create_topics="true", **NODE_SETTINGS)) as started:
        yield started
