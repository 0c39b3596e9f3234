"""What Confluent's serializers write becomes rows, and a registry that fails only delays them."""

import base64
import io
import json
from contextlib import closing
from datetime import date
from decimal import Decimal

import fastavro
import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient, topic_subject_name_strategy
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, message_factory, text_format

from aws import DeliveryStream, bucket, started
from cluster import eventually
from database import succeed
from destinations import create, delivered
from registry import Registry

CONTEXT = SerializationContext("orders", MessageField.VALUE)
BY_TOPIC = {"subject.name.strategy": topic_subject_name_strategy}
ADDRESS = {"type": "record", "name": "Address", "fields": [{"name": "city", "type": "string"}]}
TYPES = {
    "total": {"type": "bytes", "logicalType": "decimal", "precision": 22, "scale": 2},
    "day": {"type": "int", "logicalType": "date"},
    "photo": "bytes",
}
VALUES = {"total": Decimal("12345678901234567890.10"), "day": date(9999, 12, 31), "photo": b"\0\xff"}
PROTO_FILES = [
    """name: "shop/address.proto" package: "shop" syntax: "proto3"
    message_type { name: "Address" field { name: "city" number: 1 type: TYPE_STRING label: LABEL_OPTIONAL } }""",
    """name: "order.proto" package: "shop" syntax: "proto3" dependency: "shop/address.proto"
    message_type { name: "Other" }
    message_type { name: "Order" field { name: "id" number: 1 type: TYPE_INT64 label: LABEL_OPTIONAL }
      field { name: "address" number: 2 type: TYPE_MESSAGE type_name: ".shop.Address" label: LABEL_OPTIONAL } }""",
]
PROTO_TEXTS = {
    "shop/address.proto": 'syntax = "proto3"; package shop; message Address { string city = 1; }',
    "orders-value": """syntax = "proto3"; package shop; import "shop/address.proto";
    message Other {} message Order { int64 id = 1; .shop.Address address = 2; }""",
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with started(tmp_path_factory) as account:
        yield account


@pytest.fixture
def registry(cluster):
    """The connection `schemas` leads to it."""
    with closing(Registry()) as running:
        connect(cluster, running, "a-token")
        yield running


def connect(cluster, registry, secret, *options):
    succeed(cluster, "connection", "put", "schemas", "--url", registry.url, *options, given=secret)


def client(registry):
    return SchemaRegistryClient({"url": registry.url})


def avro_schema(**types):
    fields = [{"name": name, "type": kind} for name, kind in {"id": "long", **types}.items()]
    return {"type": "record", "name": "Order", "fields": fields}


def avro(registry, order, **types):
    return AvroSerializer(client(registry), json.dumps(avro_schema(**types)), conf=BY_TOPIC)(order, CONTEXT)


def protobuf(registry, order, texts=PROTO_TEXTS):
    """The message is not the first of its file, and refers to another file."""
    files = [text_format.Parse(text, descriptor_pb2.FileDescriptorProto()) for text in PROTO_FILES]
    message = message_factory.GetMessages(files)["shop.Order"]
    record = ProtobufSerializer(message, client(registry), conf=BY_TOPIC)(message(**order), CONTEXT)
    # This serializer registers binary descriptors, which Confluent's registry serves as text.
    for subject, text in texts.items():
        registry.subjects[subject][-1]["schema"] = text
    return record


def json_schema(registry, order):
    return JSONSerializer('{"title": "Order", "type": "object"}', client(registry), conf=BY_TOPIC)(order, CONTEXT)


def put(table, *records):
    entries = [{"PartitionKey": "k", "Data": record} for record in records]
    assert table.cluster.client("kinesis").put_records(StreamName=table.name, Records=entries)["FailedRecordCount"] == 0


def test_all_formats_are_decoded_filtered_and_mapped(table, registry):
    orders = [{"id": number, "address": {"city": f"Köln {number}"}} for number in range(4)]
    put(table, *(avro(registry, order, address=ADDRESS) for order in orders[:2]))
    put(table, protobuf(registry, orders[2]), json_schema(registry, orders[3]))
    create(table, "id bigint, city string", "--registry", "schemas", "--where", "id > 0", "--map", "city=address.city")
    assert delivered(table, "id", "city") == [(1, "Köln 1"), (2, "Köln 2"), (3, "Köln 3")]
    assert table.refused() == {}


def test_a_registry_may_serve_protobuf_as_binary_descriptors(archive, registry):
    put(archive, protobuf(registry, {"id": 1, "address": {"city": "Bern"}}, texts={}))
    create(archive, "id bigint, city string", "--registry", "schemas", "--map", "city=address.city")
    assert delivered(archive, "id", "city") == [(1, "Bern")]


def test_a_soft_deleted_reference_is_decoded_and_a_lost_one_refuses_only_its_records(shop, registry):
    lost = {"schema": '"Gone"', "references": [{"name": "Gone", "subject": "gone", "version": 1}]}
    undecodable = b"\0" + registry.register("orphan", lost)["id"].to_bytes(4)
    put(shop, undecodable, protobuf(registry, {"id": 1, "address": {"city": "Bern"}}))
    registry.deleted.add("shop/address.proto")
    create(shop, "id bigint, city string", "--registry", "schemas", "--map", "city=address.city")
    assert delivered(shop, "id", "city") == [(1, "Bern")]
    assert "/subjects/gone/" in shop.refused()[undecodable.decode()]


def test_a_schema_that_is_registered_between_two_attempts_duplicates_no_record(shop, registry):
    put(shop, avro(registry, {"id": 1}), avro(registry, {"id": 2}, id="int"))
    withheld = registry.schemas.pop()
    shop.sql("CREATE TABLE orders (id int)")
    shop.create("--registry", "schemas", "--from", "latest")
    put(shop, avro(registry, {"id": 0}))
    shop.flush()
    # The position moves after the error output is written.
    shop.sql("ALTER TABLE thalweg_positions_orders ADD CONSTRAINT stuck CHECK (epoch <= 0) NOT VALID; TRUNCATE orders")
    shop.deliver("seek", "--to", "oldest", "--yes")
    eventually(shop.refused)
    shop.pause()
    registry.schemas.append(withheld)
    shop.sql("ALTER TABLE thalweg_positions_orders DROP CONSTRAINT stuck")
    shop.deliver("resume")
    shop.flush()
    shop.deliver("retry")
    assert (shop.ids(), shop.refused()) == ([0, 1, 2], {})


def test_new_columns_get_the_types_of_the_schema(table, registry):
    put(table, avro(registry, {"id": 1, **VALUES}, **TYPES))
    advice = table.create("--registry", "schemas")
    if "CREATE TABLE" in advice:
        table.mend(advice)
    assert delivered(table, *VALUES) == [tuple(VALUES.values())]


def test_the_error_output_has_the_original_bytes_and_a_retry_decodes_them(table, registry):
    good, misfit = avro(registry, {"id": 1}), avro(registry, {"id": 2, "note": "n"}, note="string")
    unknown = avro(registry, {"id": 3}, id="int")
    withheld = registry.schemas.pop()
    put(table, good, misfit, unknown)
    create(table, "id bigint", "--registry", "schemas", "--unmapped", "refuse")
    assert delivered(table, "id") == [(1,)]
    assert "note" in table.refused()[misfit.decode()]
    assert "no schema with id 3" in table.refused()[unknown.decode()]
    registry.schemas.append(withheld)
    table.deliver("change", "--ignore-fields", "note")
    table.deliver("retry")
    assert (delivered(table, "id"), table.refused()) == ([(1,), (2,), (3,)], {})


@pytest.mark.parametrize("fault", [(0, ""), (503, "busy"), (404, "wrong path"), (200, "a login page")], ids=str)
def test_a_registry_that_fails_delays_only_records_with_a_new_schema(cluster, shop, registry, fault):
    records = [avro(registry, {"id": 1}), avro(registry, {"id": 2}), avro(registry, {"id": 3}, id="int")]
    create(shop, "id int", "--registry", "schemas")
    put(shop, records[0])
    shop.flush()
    registry.fault = fault
    put(shop, records[1])
    assert delivered(shop, "id") == [(1,), (2,)]
    put(shop, records[2])
    eventually(lambda: "waiting for schema 2" in cluster.attempt("status").stdout)
    registry.fault = None
    assert (delivered(shop, "id"), shop.refused()) == ([(1,), (2,), (3,)], {})


def test_the_registry_gets_the_login_of_its_connection_and_no_message_shows_it(cluster, shop, registry):
    put(shop, avro(registry, {"id": 1}))
    registry.authorization = "Basic " + base64.b64encode(b"reader:a-password").decode()
    assert "401" in create(shop, "id int", "--registry", "schemas")
    assert "Bearer ***" in shop.problem("401")
    connect(cluster, registry, "a-password", "--key-id", "reader")
    assert delivered(shop, "id") == [(1,)]
    assert f"`{shop.name}` needs it" in succeed(cluster, "connection", "delete", "schemas", "--yes")


def test_a_plan_that_is_repeated_after_a_crash_fetches_its_schemas_again(cluster, shop, registry):
    put(shop, avro(registry, {"id": 1}), avro(registry, {"id": 2}, id="int"))
    shop.sql("CREATE TABLE orders (id int CONSTRAINT small CHECK (id < 2))")
    shop.deliver("create", *shop.options(), "--registry", "schemas")
    shop.problem("no error output")
    registry.fault = (503, "busy")
    cluster.restart(0)
    shop.problem("503")
    shop.sql("ALTER TABLE orders DROP CONSTRAINT small")
    registry.fault = None
    assert delivered(shop, "id") == [(1,), (2,)]


def test_a_stored_schema_and_all_options_survive_export_and_apply(cluster, shop, tmp_path):
    schema, record = avro_schema(at="long", note="string"), io.BytesIO()
    (tmp_path / "order.avsc").write_text(json.dumps(schema, indent=2))
    options = ["--input-schema", str(tmp_path / "order.avsc"), "--time-unit", "ms", "--map", "day=at"]
    options += ["--where", "id > 0", "--unmapped", "refuse", "--ignore-fields", "note,at", "--foreign-key-wait", "5s"]
    create(shop, "id int, day timestamp", *options)
    mapping, exported = shop.describe()["mapping"], succeed(cluster, "export")
    deliveries = exported[exported.index("deliveries:") :]
    cluster.apply(deliveries, "")
    assert shop.describe()["version"] == 1
    shop.close()
    cluster.apply(deliveries, "")
    assert shop.describe()["mapping"] == mapping
    fastavro.schemaless_writer(record, schema, {"id": 1, "at": 253402214400000, "note": "n"})
    put(shop, record.getvalue())
    assert delivered(shop, "day::date") == [(date(9999, 12, 31),)]
    shop.deliver("change", *(f"{option}=" for option in options[::2]))
    assert shop.describe()["mapping"] is None


def test_an_update_through_the_firehose_api_keeps_the_mapping_and_sets_the_time_unit(cluster):
    succeed(cluster, "schema", "put", "shop/orders", "-", given="id int")
    conversion = {
        "SchemaConfiguration": {"RoleARN": bucket("lake")["RoleARN"], "DatabaseName": "shop", "TableName": "orders"},
        "InputFormatConfiguration": {"Deserializer": {"HiveJsonSerDe": {"TimestampFormats": ["millis"]}}},
        "OutputFormatConfiguration": {"Serializer": {"ParquetSerDe": {}}},
    }
    stream = DeliveryStream(cluster, "converted", "ExtendedS3")
    stream.create(bucket("lake") | {"DataFormatConversionConfiguration": conversion})
    succeed(cluster, "deliver", "change", "converted", "--where", "id > 0")
    stream.update(Prefix="other/")
    [described] = cluster.run("deliver", "describe", "converted")
    assert (described["to"], described["mapping"]["where"]) == ("s3://lake/other/", "id > 0")
    assert described["mapping"]["time_unit"] == "milliseconds"
    conversion["InputFormatConfiguration"]["Deserializer"]["HiveJsonSerDe"]["TimestampFormats"] = ["yyyy-MM-dd"]
    stream.update(DataFormatConversionConfiguration=conversion)
    mapping = cluster.run("deliver", "describe", "converted")[0]["mapping"]
    assert mapping["where"] == "id > 0"
    assert not mapping.get("time_unit")
    stream.delete()


def test_a_backup_has_the_mapping_and_its_connection(cluster, archive, registry, tmp_path, tmp_path_factory):
    archive.create("--registry", "schemas", "--where", "id > 0")
    succeed(cluster, "backup", "create", str(tmp_path), archive.name)
    files = (path.read_bytes() for path in tmp_path.rglob("*") if path.is_file())
    assert any(b'"format":5' in content for content in files), "which earlier releases refuse"
    with started(tmp_path_factory) as restored:
        succeed(restored, "backup", "restore", str(tmp_path), "--with-jobs")
        assert restored.run("deliver", "describe", archive.name)[0]["mapping"] == archive.describe()["mapping"]
        assert "connection put schemas" in restored.attempt("deliver", "resume", archive.name).stderr
