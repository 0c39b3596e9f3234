"""A delivery stream converts records to Parquet with a schema of the cluster. DuckDB and pyarrow read the objects."""

import base64
import json
from datetime import UTC, datetime
from decimal import Decimal

import boto3
import duckdb
import pyarrow.parquet
from cluster import BUCKET, FOLDER, NAME, ROLE, objects, put, refused, thalweg

firehose = boto3.client("firehose")

SCHEMA = f"shop/{NAME}"
COLUMNS = {
    "customer": "string",
    "total": "decimal(10,2)",
    "ts": "timestamp",
    "geo_city": "string",
    "items": "array<struct<sku:string,n:int>>",
    "labels": "map<string,string>",
}


def destination(serializer):
    open_x = {"ConvertDotsInJsonKeysToUnderscores": True, "ColumnToJsonKeyMappings": {"ts": "timestamp"}}
    return {
        "RoleARN": ROLE,
        "BucketARN": BUCKET,
        "Prefix": "orders/",
        "ErrorOutputPrefix": "errors/",
        "DataFormatConversionConfiguration": {
            "SchemaConfiguration": {"RoleARN": ROLE, "DatabaseName": "Shop", "TableName": NAME},
            "InputFormatConfiguration": {"Deserializer": {"OpenXJsonSerDe": open_x}},
            "OutputFormatConfiguration": {"Serializer": serializer},
        },
    }


def create(serializer):
    firehose.create_delivery_stream(DeliveryStreamName=NAME, ExtendedS3DestinationConfiguration=destination(serializer))


def deliver(*records):
    """Returns the objects that these records make."""
    before = objects("orders/")
    put(firehose, NAME, [json.dumps(record).encode() for record in records])
    thalweg("deliver", "flush", NAME)
    return [str(FOLDER / name) for name in objects("orders/") if name not in before]


refused("InvalidArgumentException", f"thalweg schema create {SCHEMA}", create, serializer={"ParquetSerDe": {}})
columns = [{"Name": name, "Type": kind} for name, kind in COLUMNS.items()]
table = {"Name": NAME, "StorageDescriptor": {"Columns": columns}, "PartitionKeys": [{"Name": "day", "Type": "string"}]}
thalweg("admin", "schema", "put", SCHEMA, "-", text=json.dumps({"Table": table}))
refused("InvalidArgumentException", "ParquetSerDe", create, serializer={"OrcSerDe": {}})
create({"ParquetSerDe": {}})

order = {
    "Customer": "ada",
    "total": 12.5,
    "Timestamp": "2027-01-15T08:00:00Z",
    "geo.city": "Köln",
    "items": [{"SKU": "a", "n": 2}],
    "labels": {"Rush": "yes"},
    "unknown": 1,
}
[file] = deliver(order, {"total": "much"})
assert file.endswith(".parquet"), file
assert pyarrow.parquet.read_table(file).to_pylist() == [
    {
        "customer": "ada",
        "total": Decimal("12.50"),
        "ts": datetime(2027, 1, 15, 8, tzinfo=UTC),
        "geo_city": "Köln",
        "items": [{"sku": "a", "n": 2}],
        "labels": [("Rush", "yes")],
    }
]
assert pyarrow.parquet.read_metadata(file).row_group(0).column(0).compression == "SNAPPY"
query = "SELECT customer, total, epoch(ts), items[1].n, labels['Rush'] FROM read_parquet(?)"
assert duckdb.execute(query, [file]).fetchall() == [("ada", Decimal("12.50"), 1_800_000_000, 2, "yes")]
[failed] = [json.loads((FOLDER / name).read_text()) for name in objects("errors/format-conversion-failed/")]
assert json.loads(base64.b64decode(failed["rawData"])) == {"total": "much"}, failed

# --- another schema reaches the next objects, and is no change of the delivery stream

assert NAME in thalweg("admin", "schema", "put", SCHEMA, "-", text="customer string\nrank int\n")
[file] = deliver({"customer": "bob", "rank": 1})
assert pyarrow.parquet.read_table(file).to_pylist() == [{"customer": "bob", "rank": 1}]

parquet = {"Compression": "UNCOMPRESSED", "WriterVersion": "V2", "EnableDictionaryCompression": True}
firehose.update_destination(
    DeliveryStreamName=NAME,
    CurrentDeliveryStreamVersionId="1",
    DestinationId="destinationId-000000000001",
    ExtendedS3DestinationUpdate=destination({"ParquetSerDe": parquet}),
)
[file] = deliver({"customer": "eve", "rank": 2})
column = pyarrow.parquet.read_metadata(file).row_group(0).column(0)
assert (column.compression, column.has_dictionary_page) == ("UNCOMPRESSED", True), column
assert duckdb.execute("SELECT * FROM read_parquet(?)", [file]).fetchall() == [("eve", 2)]

assert "uses the schema" in thalweg("admin", "schema", "delete", SCHEMA, succeeds=False)
firehose.delete_delivery_stream(DeliveryStreamName=NAME)
thalweg("admin", "schema", "delete", SCHEMA)
assert SCHEMA not in thalweg("admin", "schema", "ls")
