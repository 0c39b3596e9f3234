"""Terraform creates, changes, imports and destroys delivery streams. After each step its plan has no difference."""

import gzip
import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import boto3
import duckdb
from cluster import FOLDER, NAME, objects, put, thalweg
from receiver import Receiver

TERRAFORM = os.environ.get("TERRAFORM") or shutil.which("tofu") or "terraform"
RESOURCE = "aws_kinesis_firehose_delivery_stream"

firehose, kinesis = boto3.client("firehose"), boto3.client("kinesis")
receiver = Receiver(*(Path(os.environ["OUT"]) / name for name in ("receiver.pem", "receiver.key")))
folder = tempfile.TemporaryDirectory()
work = Path(folder.name)
shutil.copy("main.tf", work)
# With a mirror and no other method, nothing is looked up in a registry.
mirror = json.dumps(os.environ["TERRAFORM_PROVIDERS"])
(work / "cli.tfrc").write_text(f"provider_installation {{\n  filesystem_mirror {{\n    path = {mirror}\n  }}\n}}\n")
os.environ.update(
    TF_CLI_CONFIG_FILE=str(work / "cli.tfrc"),
    CHECKPOINT_DISABLE="1",
    TF_INPUT="0",
    # The same for any service that main.tf does not name.
    AWS_ENDPOINT_URL=os.environ["AWS_ENDPOINT_URL_FIREHOSE"],
    TF_VAR_endpoint=os.environ["AWS_ENDPOINT_URL_FIREHOSE"],
    TF_VAR_receiver=receiver.url,
    TF_VAR_name=NAME,
)


def terraform(command, *arguments):
    print("terraform", command, *arguments, flush=True)
    subprocess.run([TERRAFORM, command, "-no-color", *arguments], cwd=work, check=True)


def apply(step):
    os.environ.update(TF_VAR_step=str(step))
    terraform("apply", "-auto-approve")
    terraform("plan", "-detailed-exitcode")


def check_deliveries(step):
    """Each delivery stream does what it was declared to do."""
    record = json.dumps({"customer": f"c{step}", "ts": 1_800_000_000, "Total": step}).encode()
    put(firehose, f"{NAME}-plain", [record])
    put(firehose, f"{NAME}-logs", [record])
    kinesis.put_record(StreamName=f"{NAME}-orders", PartitionKey="k", Data=record)
    for name in ("plain", "lake", "logs"):
        thalweg("deliver", "flush", f"{NAME}-{name}")
    [plain] = [(FOLDER / name).read_bytes() for name in objects("plain/" if step == 1 else "2")]
    assert gzip.decompress(plain) == record + b"\n" if step == 1 else plain == record, plain
    [table] = objects(f"lake/customer=c{step}/year=2027/")
    assert duckdb.execute("SELECT total FROM read_parquet(?)", [str(FOLDER / table)]).fetchall() == [(step,)]
    _, headers = receiver.requests[record]
    assert headers["X-Amz-Firehose-Access-Key"] == f"key-{step}", headers
    assert json.loads(headers["X-Amz-Firehose-Common-Attributes"]) == {"commonAttributes": {"step": str(step)}}


thalweg("admin", "schema", "put", f"shop/{NAME}", "-", text="total int, ts timestamp")
terraform("init")
for step in (1, 2):
    apply(step)
    check_deliveries(step)

imports = ""
for name in ("plain", "lake", "logs"):
    stream = firehose.describe_delivery_stream(DeliveryStreamName=f"{NAME}-{name}")["DeliveryStreamDescription"]
    imports += f'import {{\n  to = {RESOURCE}.{name}\n  id = "{stream["DeliveryStreamARN"]}"\n}}\n'
subprocess.run(
    [TERRAFORM, "state", "rm", *(f"{RESOURCE}.{name}" for name in ("plain", "lake", "logs"))], cwd=work, check=True
)
(work / "imports.tf").write_text(imports)
terraform("plan", "-out=imported")
shown = subprocess.run([TERRAFORM, "show", "-json", "imported"], cwd=work, check=True, capture_output=True)
for resource in json.loads(shown.stdout)["resource_changes"]:
    before, after = resource["change"]["before"], resource["change"]["after"]
    # No API tells an access key, so Terraform sets it again, as on AWS.
    for endpoint in before.get("http_endpoint_configuration", []):
        endpoint["access_key"] = "key-2"
    assert before == after, resource
terraform("apply", "imported")
terraform("plan", "-detailed-exitcode")

terraform("destroy", "-auto-approve")
assert NAME not in thalweg("deliver", "ls") + thalweg("admin", "place", "ls")
folder.cleanup()
