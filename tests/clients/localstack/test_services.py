"""boto3 with one endpoint for all services."""

import json
import os
import sys

import pytest
from botocore.exceptions import ClientError
from botocore.parsers import create_parser
from urllib3 import request

from container import HERE, eventually, running
from resources import MAPPING, TABLE


def test_any_key_and_region_find_the_account_and_its_streams(localstack):
    sts = localstack.client("sts", "ap-south-1", ("foo", "bar"))
    caller = sts.get_caller_identity()
    assert (caller["Account"], caller["Arn"]) == ("000000000000", "arn:aws:iam::000000000000:root")
    presigned = sts.generate_presigned_url("get_caller_identity", HttpMethod="GET")
    assert caller["Arn"] in request("GET", presigned).data.decode()
    kinesis = localstack.client("kinesis", "ap-south-1", ("foo", "bar"))
    kinesis.get_waiter("stream_exists").wait(StreamName="orders", WaiterConfig={"MaxAttempts": 1})
    kinesis.put_record(StreamName="orders", PartitionKey="k", Data=b"one")
    assert localstack.records("orders") == [b"one"]


def test_a_table_keeps_checkpoints(localstack):
    dynamodb = localstack.client("dynamodb")
    dynamodb.create_table(TableName="checkpoints", **TABLE)
    dynamodb.get_waiter("table_exists").wait(TableName="checkpoints", WaiterConfig={"MaxAttempts": 1})
    dynamodb.update_time_to_live(
        TableName="checkpoints", TimeToLiveSpecification={"Enabled": True, "AttributeName": "ttl"}
    )
    item = {"id": {"S": "shard-0"}, "at": {"N": "7"}}
    dynamodb.put_item(TableName="checkpoints", Item=item)
    assert dynamodb.scan(TableName="checkpoints")["Items"] == [item]


def test_one_runtime_serves_the_mappings_of_several_tests(localstack):
    env = os.environ | {"AWS_ENDPOINT_URL": localstack.url}
    env["AWS_LAMBDA_RUNTIME_API"] = f"{localstack.address}/functions/mail"
    api = localstack.client("lambda")
    with running([sys.executable, "-Bm", "awslambdaric", "app.handler"], cwd=HERE, env=env):
        for data in (b"first test", b"second test"):
            api.create_event_source_mapping(FunctionName="mail", **MAPPING)
            localstack.client("kinesis").put_record(StreamName="orders", PartitionKey="k", Data=data)
            assert eventually("the function is called", lambda: localstack.records("audit")) == [data]
            localstack.reset()
        assert json.load(api.invoke(FunctionName="mail", Payload='{"a":1}')["Payload"]) == {"a": 1}


ROLE = {"RoleArn": "arn:aws:iam::000000000000:role/any", "RoleSessionName": "test"}


@pytest.mark.parametrize(
    ("service", "operation", "arguments", "named"),
    [
        ("sqs", "list_queues", {}, "sqs"),
        ("secretsmanager", "list_secrets", {}, "secretsmanager"),
        ("dynamodbstreams", "list_streams", {}, "DynamoDBStreams_20120810"),
        ("sns", "list_topics", {}, "sns"),
        ("iam", "get_user", {}, "iam"),
        ("ec2", "describe_vpcs", {}, "ec2"),
        ("s3", "list_buckets", {}, "s3"),
        ("s3", "put_object", {"Bucket": "lake", "Key": "k", "Body": bytes(4 << 20)}, "s3"),
        ("route53", "list_hosted_zones", {}, "route53"),
        ("apigateway", "get_rest_apis", {}, "apigateway"),
        ("efs", "describe_file_systems", {}, "elasticfilesystem"),
        ("sts", "assume_role", ROLE, "AssumeRole"),
    ],
)
def test_other_services_are_told_what_this_server_is(started, service, operation, arguments, named):
    with pytest.raises(ClientError) as refused:
        getattr(started.client(service), operation)(**arguments)
    error = refused.value.response["Error"]
    assert error["Code"] in ("UnknownOperationException", "InvalidAction", "NotImplemented")
    assert error["Message"].startswith("This server is Thalweg")
    assert f"`{named}`" in error["Message"]


@pytest.mark.parametrize(
    ("protocol", "headers"),
    [
        ("smithy-rpc-v2-cbor", {"smithy-protocol": "rpc-v2-cbor", "content-type": "application/cbor"}),
        ("query", {"content-type": "application/x-www-form-urlencoded"}),
        ("rest-json", {}),
    ],
)
def test_the_name_of_a_service_stays_text(started, protocol, headers):
    signature = {"authorization": 'AWS4-HMAC-SHA256 Credential=test/20260101/us-east-1/<a&"b>/aws4_request'}
    answer = request("POST", started.url, headers=headers | signature)
    response = {"status_code": answer.status, "headers": answer.headers, "body": answer.data}
    assert '`<a&"b>`' in create_parser(protocol).parse(response, None)["Error"]["Message"]
