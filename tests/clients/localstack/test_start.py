"""Each way to wait for the container ends when its streams exist."""

import contextlib
import json

import pytest

from container import PATIENCE_SECONDS, ROOT, Container, eventually, of_image


def test_everything_exists_at_the_first_healthy_answer(variables):
    with Container(variables | {"THALWEG_DEV_STREAM": "orders:50"}) as container:
        assert container.streams() == {"orders": 50, "jobs": 2}
        container.client("kinesis").put_record(StreamName="jobs", PartitionKey="k", Data=b"first")
        eventually("the line of LocalStack", lambda: "\nReady.\n" in container.log())
        assert container.exec(of_image("HEALTHCHECK")).returncode == 0
        container.process.terminate()
        assert container.process.wait(PATIENCE_SECONDS) == 0
        assert container.exec(of_image("HEALTHCHECK")).returncode == 1


def test_both_images_have_the_same_health_check():
    arguments = " ".join(of_image("HEALTHCHECK")[1:])
    assert f'--health-check "{arguments}"' in (ROOT / "packaging/dist").read_text()


def test_health_has_the_form_that_scripts_expect(localstack):
    for path in ("/health", "/_localstack/health", "/_localstack/health?reload"):
        assert localstack.http("HEAD", path) == (200, "")
        assert '"kinesis": "running"' in localstack.http("GET", path)[1]
    assert json.loads(localstack.http("GET", "/_localstack/init/ready")[1])["completed"] is True
    assert json.loads(localstack.http("GET", "/_localstack/init")[1])["completed"]["READY"] is True


@pytest.mark.parametrize("host", ["localstack:4566", "localhost.localstack.cloud:32771"])
def test_clients_may_know_it_by_another_name_and_port(localstack, host):
    assert localstack.http("GET", "/health", {"Host": host})[0] == 200
    assert localstack.http("POST", "/reset", {"Host": host})[0] == 200
    kinesis = localstack.client("kinesis")
    kinesis.meta.events.register("before-send", lambda request, **_: request.headers.update(Host=host))
    kinesis.put_record(StreamName="audit", PartitionKey="k", Data=b"far")
    assert localstack.records("audit") == [b"far"]


def test_flags_win_and_unusable_variables_do_no_harm(tmp_path):
    variables = {"THALWEG_DEV_STREAM": "lost", "THALWEG_DEV_APPLY": "", "THALWEG_DEV_SHARDS": 2}
    variables |= {"THALWEG_DEV_DATA_DIR": tmp_path, "THALWEG_DEV_RETAIN": "false"}
    with Container(variables, "dev", "--nodes=1", "--stream=a:2", "--stream=b") as container:
        assert container.streams() == {"a": 2, "b": 1}
        assert "THALWEG_DEV_SHARDS has no effect" in container.log()


def test_a_second_start_keeps_the_records(variables, tmp_path):
    for records in ([b"x"], [b"x", b"x"]):
        with Container(variables | {"THALWEG_DEV_DATA_DIR": tmp_path}) as container:
            container.client("kinesis").put_record(StreamName="audit", PartitionKey="k", Data=b"x")
            assert container.records("audit") == records


@pytest.mark.parametrize(
    ("name", "value", "said"),
    [
        ("THALWEG_DEV", "0", "Usage:"),
        ("THALWEG_DEV_STREAM", "orders:four", "`four` is not a valid number of shards"),
        ("THALWEG_DEV_STREAM", "orders:9999999", "cannot create stream `orders`"),
        ("THALWEG_DEV_APPLY", "missing.yaml", "missing.yaml"),
        ("THALWEG_DEV_OUTGOING_HOSTS", "a b", "is not a valid host"),
    ],
)
def test_a_wrong_variable_ends_the_container_with_the_reason(name, value, said):
    with contextlib.closing(Container({"THALWEG_DEV": 1, name: value})) as container:
        assert container.process.wait(PATIENCE_SECONDS) != 0
        assert said in container.log()
        assert "Ready." not in container.log()
