"""A shell for each test. Most tests share two clusters, and use streams of their own."""

import random
import re
from contextlib import closing

import pytest

from sites import Shell, Site


def pytest_addoption(parser):
    parser.addoption("--seed", type=int, default=1, help="chooses the kills and the reshards")


@pytest.fixture
def draw(request):
    return random.Random(request.config.getoption("--seed"))


@pytest.fixture(scope="session")
def sites(tmp_path_factory):
    with closing(Shell(tmp_path_factory.mktemp("sites"))) as shell:
        yield Site(shell, "source"), Site(shell, "target")


@pytest.fixture
def source(sites):
    return sites[0]


@pytest.fixture
def target(sites):
    return sites[1]


@pytest.fixture
def shell(tmp_path, source, target):
    with closing(Shell(tmp_path)) as shell:
        shell.connect(source.url, target)
        yield shell


@pytest.fixture
def stream(request):
    return re.sub(r"\W+", "-", request.node.name)[5:].strip("-")[-60:]
