"""boto3 creates, changes, lists and deletes event source mappings, and invokes functions."""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import boto3
from botocore.config import Config
from cluster import NAME, eventually, refused, thalweg
from runtimes import DEAD, NODES, PYTHON, as_json, handles_failures, put_function, run, seen, write

INVALID = "InvalidParameterValueException"
once = Config(retries={"total_max_attempts": 1})
api, other = (boto3.client("lambda", endpoint_url=f"http://{node}") for node in NODES[:2])
for name in (NAME, DEAD):
    thalweg("stream", "create", name, "--shards", "1")
source, dead = (f"arn:aws:kinesis:eu-central-1:000000000000:stream/{name}" for name in (NAME, DEAD))
pair = {"EventSourceArn": source, "FunctionName": NAME, "StartingPosition": "TRIM_HORIZON"}
letters = {"OnFailure": {"Destination": dead}}

refused(INVALID, "Function does not exist", api.create_event_source_mapping, **pair)
refused("ResourceNotFoundException", "Function not found", api.invoke, FunctionName=NAME)
refused("UnknownOperationException", "thalweg function run", api.create_function, FunctionName=NAME, Role=dead, Code={})
put_function(NAME)
refused(INVALID, "Stream not found", api.create_event_source_mapping, **{**pair, "EventSourceArn": source + "x"})
refused("ResourceNotReadyException", "has no runtime", boto3.client("lambda", config=once).invoke, FunctionName=NAME)


def with_key(*actions):
    """A client whose key is limited to the stream."""
    allowed = [word for action in actions for word in ("--allow", action)]
    [key] = as_json("admin", "access-key", "create", "--streams", NAME, *allowed)
    return boto3.client("lambda", aws_access_key_id=key["id"], aws_secret_access_key=key["secret"])


for actions, more, missing in [
    ([], {}, "InvokeFunction"),
    (["*Trigger", "InvokeFunction"], {}, "GetShardIterator"),
    (["Get*", "InvokeFunction"], {}, "CreateTrigger"),
    (["*"], {"DestinationConfig": letters}, "PutRecords"),
]:
    refused("AccessDeniedException", missing, with_key(*actions).create_event_source_mapping, **pair, **more)
refused("AccessDeniedException", "InvokeFunction", with_key().invoke, FunctionName=NAME)

run(NAME, [*PYTHON, "app.handler"])
eventually("the runtime waits", lambda: as_json("function", "describe", NAME)[0]["idle_runtimes"])
answer = json.load(other.invoke(FunctionName=f"{NAME}:live", Payload=b'{"a": 1}')["Payload"])
assert answer["event"] == {"a": 1} and answer["arn"].endswith(f":function:{NAME}") and answer["left"] > 0, answer
thrown = api.invoke(FunctionName=NAME, Payload=b'{"throw": "no"}')
assert (thrown["FunctionError"], json.load(thrown["Payload"])["errorType"]) == ("Unhandled", "ValueError")
large = {"text": "x" * 5_000_000}
assert json.load(api.invoke(FunctionName=NAME, Payload=json.dumps(large))["Payload"])["event"] == large
assert api.invoke(FunctionName=NAME, InvocationType="DryRun")["StatusCode"] == 204
refused(INVALID, "put a record", api.invoke, FunctionName=NAME, InvocationType="Event")
refused("InvalidRequestContentException", "json", api.invoke, FunctionName=NAME, Payload=b"{")

write(0)
created = api.create_event_source_mapping(**pair, Enabled=False, Tags={"team": "river", "stage": "test"})
uuid, arn = created["UUID"], created["EventSourceMappingArn"]
refused("ResourceConflictException", uuid, other.create_event_source_mapping, **pair)
found = other.get_event_source_mapping(UUID=uuid)
assert (found["State"], found["BatchSize"], found["MaximumRetryAttempts"], seen()) == ("Disabled", 100, -1, []), found
refused("AccessDeniedException", "DeleteTrigger", with_key("Get*").delete_event_source_mapping, UUID=uuid)
api.untag_resource(Resource=arn, TagKeys=["stage"])
other.tag_resource(Resource=arn, Tags={"team": "lake", "a b": ""})
assert api.list_tags(Resource=arn)["Tags"] == {"team": "lake", "a b": ""}

failures = {"DestinationConfig": letters, "MaximumRetryAttempts": 1, "BisectBatchOnFunctionError": True}
assert other.update_event_source_mapping(UUID=uuid, Enabled=True, **failures)["State"] == "Enabling"
handles_failures()
eventually("the mapping is well", lambda: api.get_event_source_mapping(UUID=uuid)["LastProcessingResult"] == "OK")
thalweg("trigger", "change", uuid, "--batch-size", "7")
found = other.get_event_source_mapping(UUID=uuid)
assert (found["BatchSize"], found["DestinationConfig"]) == (7, letters), found


class Emulator(BaseHTTPRequestHandler):
    """Answers as the Runtime Interface Emulator does for a function that returns its event."""

    def do_POST(self):
        event = self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200 if self.path == "/2015-03-31/functions/function/invocations" else 404)
        self.end_headers()
        self.wfile.write(event)


emulator = HTTPServer(("127.0.0.1", 0), Emulator)
threading.Thread(target=emulator.serve_forever, daemon=True).start()
put_function(f"{NAME}-echo", "--url", f"http://127.0.0.1:{emulator.server_port}")
assert other.invoke(FunctionName=f"{NAME}-echo", Payload=b"[1]")["Payload"].read() == b"[1]"

second = api.create_event_source_mapping(**{**pair, "FunctionName": f"{NAME}-echo"})["UUID"]
pages = other.get_paginator("list_event_source_mappings").paginate(
    EventSourceArn=source, PaginationConfig={"PageSize": 1}
)
assert [[one["UUID"] for one in page["EventSourceMappings"]] for page in pages] == sorted([[uuid], [second]])
assert [one["UUID"] for one in api.list_event_source_mappings(FunctionName=NAME)["EventSourceMappings"]] == [uuid]
assert api.delete_event_source_mapping(UUID=uuid)["State"] == "Deleting"
refused("ResourceNotFoundException", "does not exist", other.get_event_source_mapping, UUID=uuid)
