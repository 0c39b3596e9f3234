"""boto3 through the life of a channel of Kinesis."""

import base64
import gzip
import json
import re

import boto3
from cluster import BUCKET, FOLDER, NAME, ROLE, objects, refused, thalweg

kinesis = boto3.client("kinesis")

STORAGE = {"BucketARN": BUCKET, "ExpectedBucketOwner": "000000000000", "CompressionType": "GZIP"}


def stream(name, **members):
    kinesis.create_stream(StreamName=name, **members)
    kinesis.get_waiter("stream_exists").wait(StreamName=name, WaiterConfig={"Delay": 1, "MaxAttempts": 120})
    return summary(name)["StreamARN"]


def summary(name):
    return kinesis.describe_stream_summary(StreamName=name)["StreamDescriptionSummary"]


def create(name, source, storage=None, client=kinesis, **members):
    return client.create_channel(
        ChannelName=name,
        ServiceExecutionRoleARN=ROLE,
        StreamConfigurationList=[{"StreamARN": source, "RecordConfiguration": {"RecordFormatType": "JSON"}}],
        S3DestinationConfiguration={"StorageConfiguration": {**STORAGE, **(storage or {})}},
        **members,
    )["ChannelDescription"]


def write(*records):
    for record in records:
        kinesis.put_record(StreamName=NAME, PartitionKey="k", Data=record)


on_demand = {"StreamModeDetails": {"StreamMode": "ON_DEMAND"}}
source, other = stream(NAME, **on_demand), stream(f"{NAME}-other", **on_demand)
write(b'"before"')
template = "!{stream-name}/year=!{yyyy}/!{channel-name}!{extension:.json.gz}"
created = create(NAME, source, {"OutputKeyTemplate": template}, Tags={"team": "river"})
named = {"ChannelARN": created["ChannelARN"]}
assert created["ChannelStatus"] == "ACTIVE" and created["ChannelARN"].endswith(f":channel/{created['ChannelId']}")
assert kinesis.describe_channel(**named)["ChannelDescription"] == created
assert summary(NAME)["ChannelCount"] == 1

write(b'{"n": 1}', b"no JSON", b'{"n": 2}')
thalweg("deliver", "flush", f"channel.{NAME}")
[name] = objects(NAME)
assert re.fullmatch(NAME + r"/year=\d{4}/" + NAME + r"-[0-9a-f-]{36}\.json\.gz", name), name
assert gzip.decompress((FOLDER / name).read_bytes()) == b'{"n": 1}\n{"n": 2}\n'
[name] = objects(created["S3DestinationConfiguration"]["DeadLetterQueueS3Configuration"]["ErrorOutputPrefix"])
assert base64.b64decode(json.loads((FOLDER / name).read_text())["rawData"]) == b"no JSON"

# --- changes and tags

kinesis.update_channel(**named, S3DestinationConfiguration={"DataFreshnessInSeconds": 600})
kinesis.tag_resource(ResourceARN=created["ChannelARN"], Tags={"stage": "test"})
kinesis.untag_resource(ResourceARN=created["ChannelARN"], TagKeys=["team"])
assert kinesis.list_tags_for_resource(ResourceARN=created["ChannelARN"])["Tags"] == [{"Key": "stage", "Value": "test"}]
changed = kinesis.describe_channel(**named)["ChannelDescription"]["S3DestinationConfiguration"]
assert changed == {**created["S3DestinationConfiguration"], "DataFreshnessInSeconds": 600}, changed

# --- wrong calls

tables = {
    "DeadLetterQueueS3Configuration": {"BucketARN": BUCKET, "ExpectedBucketOwner": "000000000000"},
    "S3TablesConfigurationList": [
        {
            "TableBucketARN": "arn:aws:s3tables:eu-central-1:000000000000:bucket/lake",
            "Namespace": "shop",
            "TableName": "orders",
            "CompressionType": "ZSTD",
        }
    ],
}
for code, text, members in [
    ("ResourceInUseException", "already exists", {"name": NAME}),
    ("LimitExceededException", "already has a channel", {"source": source}),
    ("ValidationException", "Provisioned mode", {"source": stream(f"{NAME}-provisioned", ShardCount=1)}),
    ("ResourceNotFoundException", "not found", {"source": f"{source}-nowhere"}),
    ("ValidationException", "consecutive slashes", {"storage": {"OutputKeyTemplate": "a//b"}}),
    ("InvalidArgumentException", "GLACIER_IR", {"storage": {"StorageClass": "GLACIER_IR"}}),
    ("ValidationException", "exactly one destination", {"S3TablesDestinationConfiguration": tables}),
]:
    refused(code, text, create, **{"name": "x", "source": other, **members})
soon = {"DataFreshnessInSeconds": 1}
refused("ValidationException", "300 and 900", kinesis.update_channel, **named, S3DestinationConfiguration=soon)
refused("ResourceInUseException", "has the channel", kinesis.delete_stream, StreamName=NAME)

# --- a channel is a part of its stream for access keys


def with_key(*limits):
    key = json.loads(thalweg("admin", "access-key", "create", *limits, "-o", "json").splitlines()[0])
    return boto3.client("kinesis", aws_access_key_id=key["id"], aws_secret_access_key=key["secret"])


assert with_key("--streams", NAME).describe_channel(**named)
stranger = with_key("--streams", f"{NAME}-other", "--allow", "*Channel,*Resource")
refused("AccessDeniedException", "DeleteChannel", stranger.delete_channel, **named)
refused("AccessDeniedException", "Tags", stranger.list_tags_for_resource, ResourceARN=created["ChannelARN"])
refused("AccessDeniedException", "CreateChannel", create, name="x", source=source, client=stranger)
refused("AccessDeniedException", "UsePlace", create, name="x", source=other, client=stranger)

# --- pages, and the end

longest = create(NAME.ljust(128, "x"), other)
both = [{"StreamARN": source}, {"StreamARN": other}]
first = kinesis.list_channels(StreamFilter=both, MaxResults=1)
second = kinesis.list_channels(StreamFilter=both, MaxResults=1, NextToken=first["NextToken"])
listed = [found["ChannelId"] for page in (first, second) for found in page["ChannelSummaries"]]
assert listed == [created["ChannelId"], longest["ChannelId"]] and "NextToken" not in second, (first, second)
assert len(kinesis.list_channels(StreamFilter=both[:1])["ChannelSummaries"]) == 1

kinesis.delete_channel(ChannelARN=longest["ChannelARN"])
kinesis.delete_channel(**named)
refused("ResourceNotFoundException", created["ChannelId"], kinesis.describe_channel, **named)
for name in (NAME, f"{NAME}-other", f"{NAME}-provisioned"):
    kinesis.delete_stream(StreamName=name)
