"""Clients of boto3 that use only the given endpoint and key."""

from collections.abc import Sequence
from typing import Any

import boto3
from botocore.config import Config

from cluster import KEY

REGION = "us-east-1"


def aws_client(service: str, url: str, key: Sequence[str] = KEY, *, retries: bool = False, **settings: Any) -> Any:
    """Without `retries`, tests see the first error. A third part of `key` is a session token."""
    login = dict(zip(("aws_access_key_id", "aws_secret_access_key", "aws_session_token"), key, strict=False))
    config = Config(retries=None if retries else {"total_max_attempts": 1}, proxies={}, **settings)
    return boto3.client(service, REGION, endpoint_url=url, config=config, **login)
