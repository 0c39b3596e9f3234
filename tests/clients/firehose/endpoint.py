"""A delivery stream sends records to an HTTP endpoint. Its access key goes there, and nowhere else."""

import json

import boto3
from cluster import BUCKET, NAME, ROLE, eventually, put, refused, thalweg
from receiver import Receiver

firehose = boto3.client("firehose")
receiver = Receiver()

# The longest name that there is.
STREAM = NAME.ljust(64, "x")


def described():
    return firehose.describe_delivery_stream(DeliveryStreamName=STREAM)["DeliveryStreamDescription"]


def change(**members):
    firehose.update_destination(
        DeliveryStreamName=STREAM,
        CurrentDeliveryStreamVersionId=described()["VersionId"],
        DestinationId="destinationId-000000000001",
        HttpEndpointDestinationUpdate=members,
    )


def sent(record):
    """The path and the headers with which a record arrives."""
    thalweg("deliver", "flush", STREAM)
    put(firehose, STREAM, [record])
    thalweg("deliver", "flush", STREAM)
    return receiver.requests[record]


def key_of(record):
    return sent(record)[1]["X-Amz-Firehose-Access-Key"]


def problem_with(text):
    """The health may name a problem a moment before its node does."""

    def said():
        shown = thalweg("deliver", "describe", STREAM, "-o", "json")
        return text in json.dumps(json.loads(shown)["nodes"]) and shown

    return eventually(text, said)


arn = firehose.create_delivery_stream(
    DeliveryStreamName=STREAM,
    HttpEndpointDestinationConfiguration={
        "EndpointConfiguration": {"Url": f"{receiver.url}/in?token=hush-in-url", "AccessKey": "hush-1"},
        "RequestConfiguration": {
            "ContentEncoding": "GZIP",
            "CommonAttributes": [{"AttributeName": "city", "AttributeValue": "Köln"}],
        },
        "S3Configuration": {"RoleARN": ROLE, "BucketARN": BUCKET},
    },
)["DeliveryStreamARN"]
path, headers = sent(b"first")
assert path == "/in?token=hush-in-url", path
assert headers["X-Amz-Firehose-Access-Key"] == "hush-1" and headers["Content-Encoding"] == "gzip", headers
assert headers["X-Amz-Firehose-Source-Arn"] == arn, headers
assert json.loads(headers["X-Amz-Firehose-Common-Attributes"]) == {"commonAttributes": {"city": "Köln"}}, headers
for shown in [str(described()), thalweg("deliver", "describe", STREAM, "-o", "json"), thalweg("admin", "place", "ls")]:
    assert "hush-1" not in shown, shown

# --- the key stays until another one is accepted

assert "UpdateDestination" in thalweg("deliver", "change", STREAM, "--every", "1s", succeeds=False)
thalweg("deliver", "change", STREAM, "--hold", "1h")
firehose.tag_delivery_stream(DeliveryStreamName=STREAM, Tags=[{"Key": "team"}])
assert '"hold_ms":3600000' in thalweg("deliver", "describe", STREAM, "-o", "json")
url = {"Url": f"{receiver.url}/in?token=hush-in-url"}
attributes = [{"AttributeName": str(number), "AttributeValue": "x" * 1000} for number in range(10)]
refused(
    "InvalidArgumentException",
    "fewer columns or attributes",
    change,
    EndpointConfiguration={**url, "AccessKey": "hush-2"},
    RequestConfiguration={"CommonAttributes": attributes},
)
refused("InvalidArgumentException", "control", change, EndpointConfiguration={**url, "AccessKey": "hush-2\0"})
assert key_of(b"second") == "hush-1"
change(EndpointConfiguration={**url, "AccessKey": "hush-3"})
assert key_of(b"third") == "hush-3"

# --- answers that repeat secrets, or do not end

right = receiver.answer
change(BufferingHints={"SizeInMBs": 1, "IntervalInSeconds": 0})
receiver.answer = lambda request, _: (403, f"no {request.headers['X-Amz-Firehose-Access-Key']} for {request.path}")
put(firehose, STREAM, [b"fourth"])
problems = json.dumps(json.loads(problem_with("returned 403"))["nodes"])
assert "returned 403" in problems and "hush" not in problems, problems
receiver.answer = lambda _, text: (200, text + " " * 2_000_000)
problem_with("longer than 1 MiB")
receiver.answer = right
thalweg("deliver", "flush", STREAM)

# --- another address gets no key that was not given for it

change(EndpointConfiguration={"Url": f"{receiver.url}/other"})
# Without a buffer, a record may leave before the node that delivers has learned of the change.
probes = (sent(f"probe {number}".encode())[0] for number in range(1_000_000))
eventually("records go to the other address", lambda: next(probes) == "/other")
keys = [seen["X-Amz-Firehose-Access-Key"] for path, seen in receiver.requests.values() if path == "/other"]
assert set(keys) == {None}, keys
path, headers = sent(b"fifth")
assert (path, headers["X-Amz-Firehose-Access-Key"]) == ("/other", None), headers
firehose.delete_delivery_stream(DeliveryStreamName=STREAM)
assert STREAM not in thalweg("admin", "place", "ls")
