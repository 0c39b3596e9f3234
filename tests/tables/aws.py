"""A cluster as the clients of AWS see it: boto3 and Terraform, with no other endpoint."""

import base64
import json
import os
import re
import runpy
from contextlib import chdir, closing, contextmanager
from pathlib import Path
from unittest.mock import patch

import pytest
from botocore.exceptions import ClientError

from aws_clients import REGION, aws_client
from cluster import KEY, Cluster, eventually
from database import succeed

HERE = Path(__file__).parent
ACCOUNT = "000000000000"
DENIED = "AccessDeniedException"
RESOURCE = "aws_kinesis_firehose_delivery_stream"

needs_terraform = pytest.mark.skipif(
    "TERRAFORM_PROVIDERS" not in os.environ, reason="see tests/clients/terraform/README.md"
)


def role(name):
    return f"arn:aws:iam::{ACCOUNT}:role/{name}"


def arn(service, resource):
    return f"arn:aws:{service}:{REGION}:{ACCOUNT}:{resource}"


def bucket(name, of_role="any"):
    return {"RoleARN": role(of_role), "BucketARN": f"arn:aws:s3:::{name}", "Prefix": "refused/"}


def refusal(text, code="InvalidArgumentException"):
    return pytest.raises(ClientError, match=rf"\({code}\).*{re.escape(text)}")


def started(tmp_path_factory):
    return closing(Account(tmp_path_factory.mktemp("account"), 1, KEY))


class Account(Cluster):
    """Its buckets are folders, unless a connection is named."""

    def start(self, *arguments):
        with patch.dict(self.environment, THALWEG_BUCKETS_AS_FOLDERS="true"):
            return super().start(*arguments)

    @property
    def url(self):
        return f"http://{self.environment['THALWEG_ENDPOINT']}"

    def client(self, service, key=KEY):
        return aws_client(service, self.url, key, retries=True)

    def team(self, streams, *connections):
        """A key for the streams and delivery streams that begin so."""
        allowed = ",".join(["*", *(f"UsePlace:{name}" for name in connections)])
        [key] = self.run(
            "admin", "access-key", "create", "--streams", f"{streams}*,firehose.{streams}*", "--allow", allowed
        )
        return key["id"], key["secret"]

    def on_demand(self, name):
        """The ARN of a new stream."""
        succeed(self, "stream", "create", name, "--mode", "on-demand")
        return arn("kinesis", f"stream/{name}")

    def refused(self, folder):
        """The records in an error output."""
        objects = (path for path in (self.delivered / folder).rglob("*") if path.is_file())
        return [
            base64.b64decode(json.loads(line)["rawData"]) for path in objects for line in path.read_text().splitlines()
        ]

    def apply(self, exported, secret):
        """Gives each connection this secret."""
        file = self.folder / "thalweg.yaml"
        file.write_text(exported)
        with patch.dict(self.environment, dict.fromkeys(re.findall(r"env: (\w+)", exported), secret)):
            succeed(self, "apply", str(file))

    @contextmanager
    def terraform(self, file, name, **variables):
        """The `Work` of the other tests with Terraform. What it has made is destroyed at the end."""
        login = {"AWS_ACCESS_KEY_ID": KEY[0], "AWS_SECRET_ACCESS_KEY": KEY[1], "AWS_REGION": REGION}
        environment = self.environment | login | {"AWS_EC2_METADATA_DISABLED": "true"}
        environment |= {"AWS_ENDPOINT_URL_FIREHOSE": self.url, "STREAM": name}
        environment |= {f"TF_VAR_{variable}": value for variable, value in variables.items()}
        # The provider's socket is in that folder, and the path of a socket must be short.
        del environment["TMPDIR"]
        with patch.dict(os.environ, environment, clear=True), chdir(HERE / "../clients/terraform"):
            work = runpy.run_path("work.py")["Work"](HERE / file)
            yield work
            work.destroy()


class DeliveryStream:
    """`kind` is `Redshift`, `Iceberg` or another beginning of `…DestinationConfiguration`."""

    def __init__(self, cluster, name, kind, key=KEY):
        self.cluster = cluster
        self.name = name
        self.kind = kind
        self.api = cluster.client("firehose", key)
        self.named = {"DeliveryStreamName": name}

    def create(self, destination):
        self.api.create_delivery_stream(**self.named, **{f"{self.kind}DestinationConfiguration": destination})
        return self

    def describe(self):
        return self.api.describe_delivery_stream(**self.named)["DeliveryStreamDescription"]

    def destination(self):
        return self.describe()["Destinations"][0][f"{self.kind}DestinationDescription"]

    def update(self, **change):
        now = self.describe()
        version = {
            "CurrentDeliveryStreamVersionId": now["VersionId"],
            "DestinationId": now["Destinations"][0]["DestinationId"],
        }
        self.api.update_destination(**self.named, **version, **{f"{self.kind}DestinationUpdate": change})

    def tag(self):
        self.api.tag_delivery_stream(**self.named, Tags=[{"Key": "team", "Value": "river"}])

    def put(self, *records):
        for record in records:
            self.api.put_record(
                **self.named, Record={"Data": record if isinstance(record, bytes) else json.dumps(record)}
            )

    def deliver(self, *records):
        self.put(*records)
        eventually(lambda: self.cluster.attempt("deliver", "flush", self.name).returncode == 0)

    def problem(self):
        return eventually(
            lambda: "".join(node["problem"] for node in self.cluster.run("deliver", "describe", self.name)[0]["nodes"])
        )

    def delete(self):
        self.api.delete_delivery_stream(**self.named)

    def own_connections(self):
        names = (connection["connection"] for connection in self.cluster.run("connection", "ls"))
        return [name for name in names if name.startswith(f"firehose.{self.name}.")]

    def is_gone(self):
        """Whether nothing is left of it."""
        streams = self.cluster.client("kinesis").list_streams()["StreamNames"]
        deliveries = self.api.list_delivery_streams(Limit=100)["DeliveryStreamNames"]
        return not (f"firehose.{self.name}" in streams or self.name in deliveries or self.own_connections())
