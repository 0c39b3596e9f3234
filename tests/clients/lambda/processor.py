"""A function transforms, drops and routes the records of a delivery stream, each time into other folders."""

import base64
import json
import os
from pathlib import Path

import boto3
from cluster import BUCKET, FOLDER, NAME, ROLE, eventually, objects, put, refused, thalweg
from runtimes import PYTHON, SEEN, put_function, run, start

firehose = boto3.client("firehose")
function = {
    "ParameterName": "LambdaArn",
    "ParameterValue": f"arn:aws:lambda:eu-central-1:000000000000:function:{NAME}:$LATEST",
}
destination = {
    "RoleARN": ROLE,
    "BucketARN": BUCKET,
    "Prefix": "records/!{partitionKeyFromLambda:folder}/",
    "ErrorOutputPrefix": "errors/",
    "BufferingHints": {"SizeInMBs": 64, "IntervalInSeconds": 900},
    "DynamicPartitioningConfiguration": {"Enabled": True},
    "ProcessingConfiguration": {"Enabled": True, "Processors": [{"Type": "Lambda", "Parameters": [function]}]},
}
request = {"DeliveryStreamName": NAME, "ExtendedS3DestinationConfiguration": destination}
put_function(f"{NAME}-other")
other = {**request, "DeliveryStreamName": f"{NAME}-other"}
refused("InvalidArgumentException", "thalweg function create", firehose.create_delivery_stream, **other)
put_function(NAME)


def is_created():
    """On a busy machine, the stream of a delivery stream takes longer to become active than one call waits."""
    try:
        return firehose.create_delivery_stream(**request)
    except firehose.exceptions.ResourceInUseException:
        return None


eventually("the delivery stream is created", is_created)


def lines(prefix):
    return [json.loads(line) for name in objects(prefix) for line in (FOLDER / name).read_text().splitlines()]


def delivered():
    return sorted(line["text"] for line in lines("records/"))


def waits_for(text):
    eventually(f"the delivery says `{text}`", lambda: text in thalweg("deliver", "describe", NAME))


texts = [str(number) for number in range(200)]
put(firehose, NAME, [text.encode() for text in [*texts, "drop", "bad"]])
# A file in the place of a folder lets the first attempt write only some of its objects.
obstacle = FOLDER / "records/fixed"
obstacle.parent.mkdir(parents=True)
obstacle.touch()
start([os.environ["THALWEG_BIN"], "deliver", "flush", NAME])
waits_for("has no runtime")
run(NAME, [*PYTHON, "app.processor"])
eventually("some objects are written", delivered)
waits_for("records/fixed")
obstacle.unlink()
eventually("all is delivered", lambda: lines("errors/") and not objects("_thalweg/"))
thalweg("deliver", "flush", NAME)
assert delivered() == sorted(texts), delivered()
[error] = lines("errors/")
assert (error["errorCode"], base64.b64decode(error["rawData"])) == ("Lambda.ProcessingFailedStatus", b"bad"), error

Path(f"{SEEN}.mended").touch()
thalweg("deliver", "retry", NAME)
assert (delivered(), objects("errors/"), objects("_thalweg/")) == (sorted([*texts, "bad"]), [], [])
