"""What a reset leaves, how long it takes, and who may cause it."""

import json
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

from container import THALWEG, Container, eventually, of_image
from ports import free_port
from resources import LAKE, MAPPING, ORDERS, TABLE


def use_aws_apis(container):
    kinesis = container.client("kinesis")
    kinesis.put_record(StreamName="orders", PartitionKey="k", Data=b"old")
    kinesis.create_stream(StreamName="extra", ShardCount=2)
    kinesis.register_stream_consumer(StreamARN=ORDERS, ConsumerName="reader")
    container.client("dynamodb").create_table(TableName="leases", DeletionProtectionEnabled=True, **TABLE)
    container.client("lambda").create_event_source_mapping(FunctionName="mail", **MAPPING)
    firehose = container.client("firehose")
    firehose.create_delivery_stream(DeliveryStreamName="clicks", S3DestinationConfiguration=LAKE)
    firehose.put_record(DeliveryStreamName="clicks", Record={"Data": b"click"})


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_reset_leaves_exactly_what_the_start_made(variables, nodes):
    with Container(variables | {"THALWEG_DEV_NODES": nodes}) as container:
        at_start = container.thalweg("export")
        delivered = Path(container.ready()["data_dir"], "delivered")
        kinesis = container.client("kinesis")
        use_aws_apis(container)
        eventually("an object", lambda: any(delivered.rglob("clicks*")))
        container.client("dynamodb").create_table(TableName="thalweg-sql-schedules", **TABLE)
        container.thalweg("function put mail --call-timeout 7s")
        container.thalweg("function put other")
        container.thalweg("connection put logs --url http://127.0.0.1:1", "secret\n")
        container.thalweg("schema create shop/orders -", "id bigint")
        container.thalweg("group create billing --stream orders")
        container.thalweg("admin access-key create")
        kinesis.delete_stream(StreamName="audit")
        kinesis.add_tags_to_stream(StreamName="orders", Tags={"team": "lake"})
        kinesis.update_shard_count(StreamName="orders", TargetShardCount=8, ScalingType="UNIFORM_SCALING")

        container.thalweg("dev reset")

        assert container.is_healthy()
        assert container.streams() == {"orders": 4, "audit": 1, "jobs": 2}
        assert container.thalweg("export") == at_start
        assert container.records("orders") == []
        assert kinesis.list_stream_consumers(StreamARN=ORDERS)["Consumers"] == []
        assert container.client("dynamodb").list_tables()["TableNames"] == []
        assert container.client("lambda").list_event_source_mappings()["EventSourceMappings"] == []
        assert container.client("firehose").list_delivery_streams()["DeliveryStreamNames"] == []
        assert container.thalweg("admin access-key ls") == ""
        assert list(delivered.iterdir()) == []


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_reset_takes_less_than_a_second(variables, nodes):
    seconds = []
    with Container(variables | {"THALWEG_DEV_NODES": nodes}) as container:
        for _ in range(15):
            use_aws_apis(container)
            assert container.records("orders") == [b"old"]
            begun = time.monotonic()
            container.reset()
            seconds.append(time.monotonic() - begun)
    print(f"{nodes} nodes: median {statistics.median(seconds):.3f} s, longest {max(seconds):.3f} s")
    # The median, because other tests share the machine.
    assert statistics.median(seconds) < 1


def test_resets_at_the_same_time_all_succeed(localstack):
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda _: localstack.reset(), range(8)))
    assert localstack.streams() == {"orders": 4, "audit": 1, "jobs": 2}


def test_no_web_page_and_no_link_causes_a_reset(localstack):
    localstack.client("kinesis").put_record(StreamName="audit", PartitionKey="k", Data=b"kept")
    for path in ("/reset", "/_localstack/state/reset"):
        for origin in ("https://example.com", "null", "http://localhost:3000", localstack.url):
            assert localstack.http("POST", path, {"Origin": origin})[0] == 403
        assert localstack.http("POST", path, {"Sec-Fetch-Site": "same-origin"})[0] == 403
        assert localstack.http("GET", path) == (403, "a reset requires the POST method\n")
    assert localstack.records("audit") == [b"kept"]
    # The `fetch` of Node.js sends this.
    assert localstack.http("POST", "/reset", {"Sec-Fetch-Mode": "cors"})[0] == 200


def test_with_access_keys_only_an_administrator_resets(variables):
    with Container(variables | {"THALWEG_DEV_AUTH": 1, "THALWEG_DEV_ACCOUNT": "123456789012"}) as container:

        def reset(key):
            request = AWSRequest("POST", f"{container.url}/reset")
            SigV4Auth(Credentials(*key), "kinesis", "us-east-1").add_auth(request)
            return container.http("POST", "/reset", dict(request.headers))[0]

        lines = Path(container.ready()["credentials"]).read_text().splitlines()
        operator = [line.split("=", 1)[1].strip() for line in lines if "=" in line]
        made = json.loads(container.thalweg("admin access-key create --allow DeleteStream"))
        user = (made["id"], made["secret"])
        caller = container.client("sts", key=user).get_caller_identity()
        assert caller["Arn"] == f"arn:aws:iam::123456789012:user/{user[0]}"
        with pytest.raises(ClientError, match="SignatureDoesNotMatch"):
            container.client("sts", key=(user[0], "wrong")).get_caller_identity()
        assert container.http("POST", "/reset")[0] == 403
        assert [reset(user), reset(operator), reset(operator)] == [403, 200, 200]
        container.thalweg("dev reset")


def test_a_real_node_refuses_it_whatever_its_variables_say(variables, tmp_path):
    peer = f"127.0.0.1:{free_port()}"
    ports = ("--public-address={address}", f"--peer-address={peer}", f"--seeds={peer}", "--admin-address=127.0.0.1:0")
    with Container(variables, "server", "--node-id=1", f"--data-dir={tmp_path}", *ports) as node:
        node.thalweg("stream create real")
        assert node.http("POST", "/_localstack/state/reset")[0] == 403
        assert "only a `thalweg dev` cluster" in node.exec([THALWEG, "dev", "reset"]).stderr
        assert node.streams() == {"real": 1}
        del node.variables["THALWEG_DEV"]
        assert node.exec(of_image("HEALTHCHECK")).returncode == 0
