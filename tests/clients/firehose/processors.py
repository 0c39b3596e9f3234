"""Records that are compressed or joined arrive readable, with the processors of Firehose and without them."""

import base64
import gzip
import json
import subprocess

import boto3
from cluster import BUCKET, FOLDER, NAME, ROLE, objects, put, refused, thalweg

firehose = boto3.client("firehose")


def processor(kind, **parameters):
    pairs = [{"ParameterName": name, "ParameterValue": value} for name, value in parameters.items()]
    return {"Type": kind, "Parameters": pairs}


def create(name, processors, **members):
    destination = {"RoleARN": ROLE, "BucketARN": BUCKET, "Prefix": f"{name}/", "ErrorOutputPrefix": f"errors/{name}/"}
    destination["ProcessingConfiguration"] = {"Enabled": True, "Processors": processors}
    firehose.create_delivery_stream(
        DeliveryStreamName=f"{NAME}-{name}", ExtendedS3DestinationConfiguration=destination | members
    )


def deliver(name, *records):
    put(firehose, f"{NAME}-{name}", records)
    thalweg("deliver", "flush", f"{NAME}-{name}")


def content(prefix):
    return b"".join((FOLDER / name).read_bytes() for name in objects(prefix))


def failed(prefix):
    return [base64.b64decode(json.loads(line)["rawData"]) for line in content(f"errors/{prefix}").splitlines()]


def logs(kind, *messages):
    events = [{"id": "1", "timestamp": 1, "message": message} for message in messages]
    return gzip.compress(json.dumps({"messageType": kind, "logGroup": "shop", "logEvents": events}).encode())


def gzip_reads_all_records_that_were_gzip_already():
    create("lines", [processor("AppendDelimiterToRecord")])
    deliver("lines", *map(gzip.compress, [b"a", b"b\n", b"c"]))
    text = subprocess.run(["gzip", "-d"], input=content("lines/"), capture_output=True, check=True).stdout
    assert sorted(text.splitlines()) == [b"a", b"b", b"c"]


def only_the_messages_of_cloudwatch_logs_arrive():
    extraction = processor("CloudWatchLogProcessing", DataMessageExtraction="true")
    create("logs", [processor("Decompression", CompressionFormat="GZIP"), extraction])
    deliver("logs", logs("CONTROL_MESSAGE", "are you there"))
    deliver("logs", logs("DATA_MESSAGE", "one", "two"), b"no gzip")
    assert (content("logs/"), failed("logs/decompression-failed/")) == (b"one\ntwo\n", [b"no gzip"])
    thalweg("deliver", "retry", f"{NAME}-logs")
    assert (content("logs/"), failed("logs/decompression-failed/")) == (b"one\ntwo\n", [b"no gzip"])


def create_splitting(name, **parameters):
    query = processor("MetadataExtraction", MetadataExtractionQuery="{c: .c}", JsonParsingEngine="JQ-1.6")
    create(
        name,
        [processor("RecordDeAggregation", **parameters), query],
        Prefix=name + "/!{partitionKeyFromQuery:c}/",
        DynamicPartitioningConfiguration={"Enabled": True},
        BufferingHints={"SizeInMBs": 64, "IntervalInSeconds": 60},
    )


def each_part_of_a_record_goes_to_its_own_folder():
    create_splitting("json", SubRecordType="JSON")
    create_splitting("delimited", SubRecordType="DELIMITED", Delimiter="IyM=")
    for name, between in [("json", b""), ("delimited", b"##")]:
        deliver(name, between.join([b'{"c":"a"}', b"{}", b'{"c":"b"}']))
        assert (content(f"{name}/a/"), content(f"{name}/b/"), failed(name)) == (b'{"c":"a"}', b'{"c":"b"}', [b"{}"])
    refused("InvalidArgumentException", "base64", create_splitting, name="x", SubRecordType="DELIMITED", Delimiter="#")


gzip_reads_all_records_that_were_gzip_already()
only_the_messages_of_cloudwatch_logs_arrive()
each_part_of_a_record_goes_to_its_own_folder()
