"""Clusters and moto. A fixture with the scope `module` is shared by the tests of one file."""

from contextlib import ExitStack, closing

import pytest

pytest.register_assert_rewrite("brokers", "cluster", "keyed")

from keyed import KeyedCluster  # noqa: E402


def clusters(folders):
    with ExitStack() as stack:

        def start(*arguments, **settings):
            return stack.enter_context(closing(KeyedCluster(folders.mktemp("cluster"), *arguments, **settings)))

        yield start


@pytest.fixture
def start_cluster(tmp_path_factory):
    """Starts a `KeyedCluster` that stops after the test."""
    yield from clusters(tmp_path_factory)


@pytest.fixture(scope="module")
def start_shared_cluster(tmp_path_factory):
    """Starts a `KeyedCluster` that stops after the last test of the file."""
    yield from clusters(tmp_path_factory)


@pytest.fixture(scope="module")
def moto():
    # The import takes seconds, and most files do not need it.
    from emulator import Moto

    with closing(Moto()) as started:
        yield started
