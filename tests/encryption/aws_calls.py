"""Requests to the AWS APIs that several tests make."""

from contextlib import closing

import pytest
from botocore.exceptions import ClientError

from cluster import eventually

SHARD = "shardId-000000000000"
OWNED_KEY = {"DeliveryStreamEncryptionConfigurationInput": {"KeyType": "AWS_OWNED_CMK"}}


def aws_error(code, text=""):
    return pytest.raises(
        ClientError, check=lambda error: error.response["Error"]["Code"] == code and text in str(error)
    )


def active(kinesis, stream):
    """Waits until the stream is active, and returns its encryption type and key."""

    def described():
        summary = kinesis.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]
        return summary["StreamStatus"] == "ACTIVE" and (summary["EncryptionType"], summary.get("KeyId"))

    return eventually(described)


def get_records(kinesis, stream):
    start = kinesis.get_shard_iterator(StreamName=stream, ShardId=SHARD, ShardIteratorType="TRIM_HORIZON")
    return kinesis.get_records(ShardIterator=start["ShardIterator"])["Records"]


def subscribed_records(kinesis, stream):
    """The records in the first event of a new consumer."""
    arn = kinesis.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]["StreamARN"]
    consumer = kinesis.register_stream_consumer(StreamARN=arn, ConsumerName="reader")["Consumer"]["ConsumerARN"]
    response = kinesis.subscribe_to_shard(
        ConsumerARN=consumer, ShardId=SHARD, StartingPosition={"Type": "TRIM_HORIZON"}
    )
    with closing(response["EventStream"]) as events:
        return next(iter(events))["SubscribeToShardEvent"]["Records"]


def create_firehose(cluster, name, destination=None, **request):
    """The cluster must have the connection `aws`, which leads to the bucket `lake`."""
    bucket = {"BucketARN": "arn:aws:s3:::lake", "RoleARN": "arn:aws:iam::000000000000:role/aws"} | (destination or {})
    firehose = cluster.aws("firehose")
    firehose.create_delivery_stream(DeliveryStreamName=name, ExtendedS3DestinationConfiguration=bucket, **request)
    return firehose
