"""The resources of a team, as values for the fields of `methods` that name them."""

from account import client
from cluster import KEY

ACCOUNT = "us-east-1:000000000000"
ROLE = "arn:aws:iam::000000000000:role/any"
# The values without which many requests would be refused before the node looks at their names.
PLAUSIBLE = {
    "trim_horizon": 1,
    "limit": 1,
    "member": "member",
    "shard_id": "shardId-000000000000",
    "ShardId": "shardId-000000000000",
    "ShardToSplit": "shardId-000000000000",
    "ShardIteratorType": "TRIM_HORIZON",
    "BucketARN": "arn:aws:s3:::lake",
    "RoleARN": ROLE,
    "ServiceExecutionRoleARN": ROLE,
    "Acks": 1,
    "TimeoutMs": 10_000,
    "timeoutMs": 10_000,
    "MaxBytes": 1 << 20,
    "PartitionMaxBytes": 1 << 20,
    "ReplicaId": -1,
    "SessionEpoch": -1,
    "CurrentLeaderEpoch": -1,
    "GenerationIdOrMemberEpoch": -1,
    "SessionTimeoutMs": 10_000,
    "ProtocolType": "consumer",
    "ResourceType": 2,
}


def stream_arn(stream):
    return f"arn:aws:kinesis:{ACCOUNT}:stream/{stream}"


def by_name(stream):
    fields = ["stream_name", "streams", "StreamName", "topicName", "ResourceName", "TableName", "Namespace"]
    return dict.fromkeys([*fields, "DeliveryStreamName"], stream)


def by_arn(stream):
    fields = ["StreamARN", "ResourceARN", "EventSourceArn", "KinesisStreamARN"]
    others = {"ConsumerARN": f"{stream_arn(stream)}/consumer/job:1"}
    return dict.fromkeys(fields, stream_arn(stream)) | others


def by_id(stream_id):
    return dict.fromkeys(["stream_id", "stream_ids", "source_stream_id"], stream_id)


def by_job(job):
    grpc = ["name", "queue", "group", "groups", "consumer_name", "subscriber", "reader_name", "application"]
    grpc += ["delivery", "trigger", "continue_from"]
    return dict.fromkeys([*grpc, "groupId", "Key", "QueueName", "ConsumerName", "ChannelName", "FunctionName"], job)


def add_queue(node, stream, name):
    """Returns its ARN."""
    source = [{"StreamARN": stream_arn(stream), "StartingPosition": {"Type": "LATEST"}}]
    created = client("kinesis", node.addresses[0], KEY).create_queue(QueueName=name, StreamConfigurationList=source)
    return created["QueueDescription"]["QueueARN"]


def add_consumer(node, stream, name):
    """Returns its ARN."""
    kinesis = client("kinesis", node.addresses[0], KEY)
    return kinesis.register_stream_consumer(StreamARN=stream_arn(stream), ConsumerName=name)["Consumer"]["ConsumerARN"]


def add_jobs(node, team, job):
    """Creates a job of each kind with this name. Returns the identifiers that do not contain the stream's name."""
    node.run("group", "create", job, "--stream", team.stream)
    node.run("function", "create", job)
    node.run("deliver", "create", job, "--stream", team.stream, "--to", "s3://lake/")
    node.run("trigger", "create", job, "--stream", team.stream, "--function", job)
    add_consumer(node, team.stream, job)
    node.run("stream", "change", team.stream, "--mode", "on-demand")
    source = {"StreamARN": stream_arn(team.stream), "RecordConfiguration": {"RecordFormatType": "JSON"}}
    bucket = {"BucketARN": "arn:aws:s3:::lake", "ExpectedBucketOwner": "000000000000", "CompressionType": "GZIP"}
    channel = client("kinesis", team.address, KEY).create_channel(
        ChannelName=job,
        ServiceExecutionRoleARN=ROLE,
        StreamConfigurationList=[source],
        S3DestinationConfiguration={"StorageConfiguration": bucket},
    )
    mapping = client("lambda", team.address, KEY).create_event_source_mapping(
        EventSourceArn=stream_arn(team.stream), FunctionName=job, StartingPosition="LATEST"
    )
    client("firehose", team.address, KEY).create_delivery_stream(
        DeliveryStreamName=f"{job}-hose",
        DeliveryStreamType="KinesisStreamAsSource",
        KinesisStreamSourceConfiguration={"KinesisStreamARN": stream_arn(team.stream), "RoleARN": ROLE},
        S3DestinationConfiguration={"RoleARN": ROLE, "BucketARN": bucket["BucketARN"]},
    )
    return {
        "DeliveryStreamName": f"{job}-hose",
        "ShardIterator": team.iterator(),
        "QueueARN": add_queue(node, team.stream, job),
        "ChannelARN": channel["ChannelDescription"]["ChannelARN"],
        "UUID": mapping["UUID"],
        "Resource": mapping["EventSourceMappingArn"],
    }
