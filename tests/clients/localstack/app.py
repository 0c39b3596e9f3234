"""A Lambda function that answers with its event, and copies the records of a stream to `audit`."""

import base64

import boto3

kinesis = boto3.client("kinesis")


def handler(event, _context):
    for record in event.get("Records", []):
        kinesis.put_record(StreamName="audit", PartitionKey="k", Data=base64.b64decode(record["kinesis"]["data"]))
    return event
