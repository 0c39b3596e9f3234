"""Delivery streams of Firehose and channels of Kinesis append to Iceberg tables."""

import json
from datetime import UTC, datetime

import pytest
from pyarrow import parquet

from aws import ACCOUNT, DENIED, RESOURCE, DeliveryStream, arn, bucket, needs_terraform, refusal, role, started
from database import succeed
from lakehouse import CLOUD

TABLES = "S3TablesDestinationConfiguration"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with started(tmp_path_factory) as account:
        succeed(account, "schema", "create", "shop/orders", "-", given="id int, ts timestamp")
        yield account


@pytest.fixture
def orders(lake):
    return DeliveryStream(lake.cluster, lake.name, "Iceberg")


@pytest.fixture
def storage():
    with CLOUD["Storage"]() as server:
        yield server
        server.shutdown()


def connect(lake, storage):
    """Gives the lake's role a storage of its own."""
    name = f"{lake.name}.storage"
    succeed(lake.cluster, "connection", "create", name, "--url", storage.url, "--key-id", "k", given=CLOUD["SECRET"])
    return name


def tables(lake, count=1, **more):
    table = {"DestinationDatabaseName": f"{lake.name}.shop", "DestinationTableName": "orders", **more}
    return {"DestinationTableConfigurationList": [table] * count}


def iceberg(lake, **changed):
    given = {"RoleARN": role(lake.name), "CatalogConfiguration": {"CatalogARN": arn("glue", "catalog")}}
    return given | {"S3Configuration": bucket(lake.name, lake.name)} | tables(lake) | changed


def channel(lake, source, compression="ZSTD", count=1, column="ts", **records):
    table = {"TableBucketARN": arn("s3tables", "bucket/gold"), "Namespace": lake.name, "TableName": "orders"}
    table["CompressionType"] = compression
    table["PartitionSpec"] = {"PartitionFields": [{"Transform": "TIME_HOUR", "SourceName": column}]}
    letters = {"BucketARN": f"arn:aws:s3:::{lake.name}", "ExpectedBucketOwner": ACCOUNT, "ErrorOutputPrefix": "dead/"}
    records = {"RecordFormatType": "JSON", "GSRSchemaARN": arn("glue", "schema/shop/orders"), **records}
    return {
        "ChannelName": lake.name,
        "ServiceExecutionRoleARN": role(lake.name),
        "StreamConfigurationList": [{"StreamARN": source, "RecordConfiguration": records}],
        TABLES: {"DeadLetterQueueS3Configuration": letters, "S3TablesConfigurationList": [table] * count},
    }


def test_a_delivery_stream_is_created_described_changed_and_deleted(cluster, lake, orders):
    given = tables(lake, PartitionSpec={"Identity": [{"SourceName": "region"}]}, S3ErrorOutputPrefix="own/")
    orders.create(iceberg(lake, **given)).deliver({"id": 1, "region": "eu"})
    assert [(field.name, str(field.transform)) for field in lake.table().spec().fields] == [("region", "identity")]
    evolving = {"SchemaEvolutionConfiguration": {"Enabled": True}}
    orders.update(**evolving)
    orders.deliver({"id": 2, "region": "us", "note": "a"}, b"no JSON")
    assert [(row["region"], row["note"]) for row in lake.rows()] == [("eu", None), ("us", "a")]
    assert cluster.refused(f"{lake.name}/own") == [b"no JSON"]
    assert (given | evolving | {"AppendOnly": True}).items() <= orders.destination().items()
    orders.delete()
    assert orders.is_gone()


def test_without_table_creation_records_wait_for_the_table(lake, orders):
    orders.create(
        iceberg(
            lake, TableCreationConfiguration={"Enabled": False}, BufferingHints={"SizeInMBs": 1, "IntervalInSeconds": 0}
        )
    ).put({"id": 1})
    assert lake.identifier in orders.problem()
    lake.make()
    orders.deliver()
    assert lake.ids() == [1]


def test_what_is_unsupported_is_refused_by_name_and_leaves_nothing(lake, orders):
    routing = {"Enabled": True, "Processors": [{"Type": "MetadataExtraction"}]}
    for text, change in [
        ("UniqueKeys", tables(lake, UniqueKeys=["id"])),
        ("several Iceberg tables", tables(lake, 2)),
        ("specify one table", tables(lake, 0)),
        ("tables by MetadataExtraction", {"ProcessingConfiguration": routing}),
        ("a backup of all records", {"S3BackupMode": "AllData"}),
        ("thalweg connection create unknown --url", {"RoleARN": role("unknown")}),
    ]:
        with refusal(text):
            orders.create(iceberg(lake, **change))
        assert orders.is_gone(), text


def test_a_team_needs_the_connections_of_the_catalog_and_of_the_storage(cluster, lake, storage):
    both = [lake.name, connect(lake, storage)]
    source = cluster.on_demand(f"{lake.name}-source")
    for allowed, lacking in [both, reversed(both)]:
        key = cluster.team(lake.name, allowed)
        with refusal(f"UsePlace:{lacking}", DENIED):
            DeliveryStream(cluster, lake.name, "Iceberg", key).create(iceberg(lake))
        with refusal(f"UsePlace:{lacking}", DENIED):
            cluster.client("kinesis", key).create_channel(**channel(lake, source))
    own = DeliveryStream(cluster, lake.name, "Iceberg", cluster.team(lake.name, *both))
    own.create(iceberg(lake, CatalogConfiguration={"WarehouseLocation": "s3://lake/tables/"})).deliver({"id": 1})
    assert any(upload.name.endswith(".parquet") for upload in storage.below(f"lake/tables/{lake.name}.shop/orders/"))
    with refusal("UsePlace:default", DENIED):
        own.update(S3Configuration=bucket("of-others"))


def test_a_tag_chooses_no_connection(cluster, lake, orders, storage):
    orders.create(iceberg(lake))
    connect(lake, storage)
    DeliveryStream(cluster, lake.name, "Iceberg", cluster.team(lake.name, "none")).tag()
    orders.deliver({"id": 1}, b"no JSON")
    assert lake.ids() == [1] and not storage.requests


@pytest.mark.parametrize(("compression", "codec"), [("NONE", "UNCOMPRESSED"), ("SNAPPY", "SNAPPY"), ("ZSTD", "ZSTD")])
def test_a_channel_makes_a_table_of_its_schema(cluster, lake, compression, codec):
    kinesis = cluster.client("kinesis")
    source = cluster.on_demand(f"{lake.name}-source")
    request = channel(lake, source, compression)
    named = {"ChannelARN": kinesis.create_channel(**request)["ChannelDescription"]["ChannelARN"]}
    later = {"DataFreshnessInSeconds": 600}
    kinesis.update_channel(**named, **{TABLES: later})
    assert kinesis.describe_channel(**named)["ChannelDescription"][TABLES] == request[TABLES] | later
    for data in [json.dumps({"id": 1, "ts": "2027-01-15T08:30:00Z", "other": 1}), "no JSON"]:
        kinesis.put_record(StreamName=f"{lake.name}-source", PartitionKey="k", Data=data)
    succeed(cluster, "deliver", "flush", f"channel.{lake.name}")
    kinesis.delete_channel(**named)

    lake.identifier = f"{lake.name}.orders"
    assert lake.rows() == [{"id": 1, "ts": datetime(2027, 1, 15, 8, 30, tzinfo=UTC)}]
    assert [str(field.transform) for field in lake.table().spec().fields] == ["hour"]
    [file] = lake.folder.rglob("*.parquet")
    assert parquet.read_metadata(file).row_group(0).column(0).compression == codec
    assert lake.gateway.requests[0].query == {"warehouse": "gold"}
    assert cluster.refused(f"{lake.name}/dead") == [b"no JSON"]


def test_a_stream_has_one_valid_channel_of_each_kind(cluster, lake):
    kinesis = cluster.client("kinesis")
    source = cluster.on_demand(f"{lake.name}-source")
    for refused, change in [
        (refusal("GSR_JSON"), {"RecordFormatType": "GSR_JSON"}),
        (refusal("thalweg schema create shop/none"), {"GSRSchemaARN": arn("glue", "schema/shop/none")}),
        (refusal("nowhere"), {"column": "nowhere"}),
        (refusal("JSON", "ValidationException"), {"RecordFormatType": "STRING"}),
        (refusal("one table", "ValidationException"), {"count": 2}),
    ]:
        with refused:
            kinesis.create_channel(**channel(lake, source, **change))
    first = kinesis.create_channel(**channel(lake, source))["ChannelDescription"]["ChannelARN"]
    with refusal("cannot be changed", "ValidationException"):
        kinesis.update_channel(ChannelARN=first, S3DestinationConfiguration={"DataFreshnessInSeconds": 600})
    second = channel(lake, source) | {"ChannelName": "second"}
    with refusal("already has a channel", "LimitExceededException"):
        kinesis.create_channel(**second)
    del second[TABLES]
    # The first role names the connection of the catalog, which has no key for a bucket.
    second["ServiceExecutionRoleARN"] = role("objects")
    objects = {"BucketARN": "arn:aws:s3:::lake", "ExpectedBucketOwner": ACCOUNT, "CompressionType": "NONE"}
    kinesis.create_channel(**second, S3DestinationConfiguration={"StorageConfiguration": objects})
    listed = kinesis.list_channels(StreamFilter=[{"StreamARN": source}])["ChannelSummaries"]
    assert [found["ChannelDestinationType"] for found in listed] == ["S3_TABLES", "S3"]
    for found in listed:
        kinesis.delete_channel(ChannelARN=found["ChannelARN"])


@needs_terraform
def test_terraform_finds_no_difference_after_any_step(cluster, lake, orders):
    with cluster.terraform("iceberg.tf", lake.name) as work:
        for step in (1, 2):
            work.apply(step)
            orders.deliver({"id": step})
            lake.identifier = f"{lake.name}.orders{step}"
            assert lake.ids() == [step]
        [(found, planned)] = work.import_again({f"{RESOURCE}.orders": orders.describe()["DeliveryStreamARN"]})
        assert found == planned
    assert orders.is_gone()
