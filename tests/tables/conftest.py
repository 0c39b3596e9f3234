"""The clusters and the PostgreSQL that the tests share."""

from contextlib import closing

import pytest

import database
from cluster import KEY, Cluster


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    """One node that demands access keys."""
    with closing(Cluster(tmp_path_factory.mktemp("cluster"), 1, KEY)) as started:
        yield started


@pytest.fixture
def three_nodes(tmp_path_factory):
    with closing(Cluster(tmp_path_factory.mktemp("three"), 3)) as started:
        yield started


@pytest.fixture(scope="session")
def server():
    with database.running() as started:
        yield started


@pytest.fixture
def shop(cluster, server):
    with closing(database.Shop(cluster, server)) as made:
        yield made


@pytest.fixture(scope="session")
def catalog():
    # Its readers take seconds to import, and the tests of PostgreSQL need none.
    from lakehouse import running

    with running() as started:
        yield started


@pytest.fixture
def lake(cluster, catalog):
    from lakehouse import Lake

    with closing(Lake(cluster, catalog)) as made:
        yield made


@pytest.fixture
def archive(cluster):
    from destinations import Archive

    with closing(Archive(cluster)) as made:
        yield made


@pytest.fixture(params=["postgres", "iceberg", "parquet"])
def table(request):
    """Each destination that has rows."""
    return request.getfixturevalue({"postgres": "shop", "iceberg": "lake", "parquet": "archive"}[request.param])
