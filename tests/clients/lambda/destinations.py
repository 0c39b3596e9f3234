"""Mappings as they are written for AWS: without a destination, or with a queue, a topic or a bucket."""

import json

import boto3
from cluster import BUCKET, FOLDER, NAME, eventually, objects, refused, thalweg
from runtimes import NODES, PYTHON, as_json, put_function, run, write

INVALID = "InvalidParameterValueException"
OWN = f"{NAME}.fails.dead"
api, other = (boto3.client("lambda", endpoint_url=f"http://{node}") for node in NODES[:2])


def arn(service, resource):
    return f"arn:aws:{service}:eu-central-1:000000000000:{resource}"


def to(destination):
    return {"DestinationConfig": {"OnFailure": {"Destination": destination} if destination else {}}}


def with_key(streams, *actions):
    allowed = ",".join(("read", "*Trigger", "InvokeFunction", *actions))
    [key] = as_json("admin", "access-key", "create", "--streams", streams, "--allow", allowed)
    return boto3.client("lambda", aws_access_key_id=key["id"], aws_secret_access_key=key["secret"])


thalweg("stream", "create", NAME, "--shards", "1")
put_function("fails")
MAPPING = {
    "EventSourceArn": arn("kinesis", f"stream/{NAME}"),
    "FunctionName": "fails",
    "StartingPosition": "TRIM_HORIZON",
    "BatchSize": 1,
    "MaximumRetryAttempts": 1,
}

for code, text, wrong in [
    ("ValidationException", "enum value set", {"StartingPosition": "OLDEST"}),
    ("ValidationException", "eventSourceArn", {"EventSourceArn": NAME}),
    ("ValidationException", "eventSourceArn", {"EventSourceArn": arn("kinesis", NAME)}),
    ("ValidationException", "onFailure", to("failed")),
    (INVALID, "destination_arn", to(arn("events", "event-bus/default"))),
    (INVALID, "another dead-letter stream", to(arn("sqs", NAME))),
    (INVALID, "filter", {**to(BUCKET), "FilterCriteria": {"Filters": [{"Pattern": "{"}]}}),
]:
    refused(code, text, api.create_event_source_mapping, **{**MAPPING, **wrong})
refused("ValidationException", "invocationType", api.invoke, FunctionName="fails", InvocationType="Later")
refused("ValidationException", "be an ARN", api.list_tags, Resource="fails")

RIGHTS = ["PutRecords", "CreateStream", "CreateDelivery", "UsePlace"]
refused("AccessDeniedException", OWN, with_key(NAME, *RIGHTS).create_event_source_mapping, **MAPPING)
for missing in RIGHTS:
    limited = with_key(f"{NAME}*", *(right for right in RIGHTS if right != missing))
    refused("AccessDeniedException", missing, limited.create_event_source_mapping, **MAPPING, **to(BUCKET))
assert OWN not in thalweg("stream", "ls") + thalweg("deliver", "ls"), "a refused mapping leaves nothing"

run("fails", [*PYTHON, "app.handler"])
write("throw")
team = with_key(f"{NAME}*", *RIGHTS, "UpdateDelivery", "DeleteDelivery")
for destination, stream in [
    (None, OWN),
    (arn("sqs", f"{NAME}-queue"), f"{NAME}-queue"),
    (arn("sns", f"{NAME}-topic"), f"{NAME}-topic"),
]:
    uuid = team.create_event_source_mapping(**MAPPING, **to(destination))["UUID"]
    found = other.get_event_source_mapping(UUID=uuid)
    assert (found["DestinationConfig"], found["MaximumRetryAttempts"]) == (to(destination)["DestinationConfig"], 1)
    eventually("the record is given up", lambda stream=stream: as_json("dead-letters", "ls", stream))
    team.delete_event_source_mapping(UUID=uuid)
    [letter] = as_json("dead-letters", "ls", stream)
    assert (letter["data"], letter["attempts"]) == ("throw", 2), letter

uuid = team.create_event_source_mapping(**MAPPING, **to(f"{BUCKET}-first"), Enabled=False)["UUID"]
team.update_event_source_mapping(UUID=uuid, **to(BUCKET))
team.update_event_source_mapping(UUID=uuid, Enabled=True)
[name] = eventually("the letter is in the bucket", lambda: objects(f"aws/lambda/{uuid}/"))
letter = json.loads((FOLDER / name).read_text())
assert (letter["data"], letter["group"]) == ("throw", f"trigger:{uuid}"), letter
team.delete_event_source_mapping(UUID=uuid)
assert uuid not in thalweg("deliver", "ls")
