"""The examples of the manual, as far as they need no container engine."""

import re
from urllib.request import urlopen

import boto3
import pytest
import yaml
from moto.server import ThreadedMotoServer

from container import ROOT, Container, eventually, examples
from ports import free_port
from resources import LAKE

ALONE, BESIDE, SET_UP = examples("coming-from/localstack.md", "yaml")


def variables_of_examples():
    for text in (ALONE, *examples("using/tests.md", "yaml")):
        service = next(iter(yaml.safe_load(text)["services"].values()))
        yield service.get("environment") or service["env"]
    for text in examples("clients/testcontainers.md", "(?:java|python)"):
        yield dict(re.findall(r'with_?env\("(.*?)", "(.*?)"\)', text, re.I))


@pytest.mark.parametrize("given", list(variables_of_examples()))
def test_each_container_has_its_stream(given):
    with Container(given) as container:
        urlopen(f"{container.url}/reset", data=b"").close()
        assert container.streams()["orders"] == 4


def test_firehose_fills_a_bucket_of_the_emulator_beside_it(tmp_path, monkeypatch):
    port = free_port()
    services = yaml.safe_load(BESIDE.replace("moto:5000", f"127.0.0.1:{port}"))["services"]
    (tmp_path / "set-up.yaml").write_text(SET_UP.replace("moto:5000", f"127.0.0.1:{port}"))
    with Container(services["thalweg"]["environment"] | {"THALWEG_DEV_APPLY": tmp_path / "set-up.yaml"}) as container:
        moto = ThreadedMotoServer("127.0.0.1", port)
        moto.start()
        container.callback(moto.stop)
        for name, value in services["app"]["environment"].items():
            monkeypatch.setenv(name, value.replace("thalweg:4567", container.address))
        container.reset()
        s3, firehose = (boto3.Session().client(service) for service in ("s3", "firehose"))
        s3.create_bucket(Bucket="lake")
        firehose.create_delivery_stream(DeliveryStreamName="clicks", S3DestinationConfiguration=LAKE | {"Prefix": "c/"})
        assert "clicks" in container.thalweg("deliver ls")
        firehose.put_record(DeliveryStreamName="clicks", Record={"Data": b"click"})
        [found] = eventually("an object", lambda: s3.list_objects_v2(Bucket="lake", Prefix="c/2").get("Contents"))
        assert s3.get_object(Bucket="lake", Key=found["Key"])["Body"].read() == b"click"


def test_the_series_for_keda_show_a_backlog_without_any_worker(localstack):
    selected = re.findall(r"thalweg_\w+\{.*?\}", (ROOT / "docs/clients/keda.md").read_text())
    localstack.thalweg("group create billing --stream orders")
    localstack.thalweg("put orders one")
    localstack.thalweg("put jobs one")

    def above_zero():
        with urlopen(f"http://{localstack.ready()['admin'][0]}/metrics") as answer:
            values = dict(line.rpartition(" ")[::2] for line in answer.read().decode().splitlines())
        return [float(values[series]) > 0 for series in selected if series in values]

    eventually("lag, bytes and visible records, and none in flight", lambda: above_zero() == [True, True, True, False])
