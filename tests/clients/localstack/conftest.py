"""One container for all tests, which is reset before each."""

import os

import pytest

from container import HERE, Container

os.environ.update(
    AWS_ACCESS_KEY_ID="test",
    AWS_SECRET_ACCESS_KEY="test",
    AWS_DEFAULT_REGION="us-east-1",
    AWS_EC2_METADATA_DISABLED="true",
    AWS_CONFIG_FILE=os.devnull,
    AWS_SHARED_CREDENTIALS_FILE=os.devnull,
    no_proxy="*",
)


@pytest.fixture(scope="session")
def variables():
    return {"THALWEG_DEV": 1, "THALWEG_DEV_STREAM": "orders:4,audit", "THALWEG_DEV_APPLY": HERE / "set-up.yaml"}


@pytest.fixture(scope="session")
def started(variables):
    with Container(variables) as container:
        yield container


@pytest.fixture
def localstack(started):
    started.reset()
    return started
