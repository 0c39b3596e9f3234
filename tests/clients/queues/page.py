"""Runs the program of the page for users of SQS, until it has acknowledged its record."""

import re
import sys
from pathlib import Path

import boto3

PAGE = Path(__file__).parents[3] / "docs/coming-from/sqs.md"


def end(parsed, **_):
    sys.exit(0 if parsed.get("Successful") else f"not acknowledged: {parsed}")


boto3.setup_default_session()
boto3.DEFAULT_SESSION.events.register("after-call.kinesis.AcknowledgeQueueRecords", end)
exec(re.search(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL)[1], {})
