"""boto3 with its default settings, as a program of tests/clients/retries.rs."""

import json
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import boto3
from botocore.exceptions import BotoCoreError, ClientError

STREAM = os.environ["STREAM"]
kinesis = boto3.client("kinesis")
input_ended = threading.Event()
written, failed = [], []


def put(records):
    try:
        if len(records) == 1:
            return [kinesis.put_record(StreamName=STREAM, **records[0])]
        return kinesis.put_records(StreamName=STREAM, Records=records)["Records"]
    except (BotoCoreError, ClientError):
        return [{}] * len(records)


def write(writer):
    serial = 0
    while not input_ended.wait(0.1):
        serial += 1
        keys = range(writer * 5, writer * 5 + (1 if serial % 2 else 5))
        results = put([{"PartitionKey": f"key-{key}", "Data": f"{key}:{serial}:"} for key in keys])
        for key, result in zip(keys, results, strict=True):
            if "ShardId" in result:
                written.append((f"key-{key}", f"{key}:{serial}:", result["ShardId"], result["SequenceNumber"]))
            else:
                failed.append((key, serial))


with ThreadPoolExecutor(6) as pool:
    writers = pool.map(write, range(6))
    for _ in sys.stdin:
        print(len(written), flush=True)
    input_ended.set()
    list(writers)
print(json.dumps({"written": written, "failed": failed}))
