"""Terraform with the provider block of the manual, which has no skip flags."""

import json
import os
import shutil
import subprocess

import pytest

from container import HERE, examples

TERRAFORM = os.environ.get("TERRAFORM") or shutil.which("tofu") or "terraform"


@pytest.fixture
def terraform(localstack, tmp_path):
    [provider] = examples("clients/terraform.md", "hcl")
    (tmp_path / "provider.tf").write_text(provider.replace("127.0.0.1:4567", localstack.address))
    shutil.copy(HERE / "main.tf", tmp_path)
    # With a mirror and no other method, nothing is looked up in a registry.
    mirror = json.dumps(os.environ["TERRAFORM_PROVIDERS"])
    (tmp_path / "cli.tfrc").write_text(f"provider_installation {{\n filesystem_mirror {{\n path = {mirror}\n }}\n}}\n")
    env = os.environ | {"TF_CLI_CONFIG_FILE": str(tmp_path / "cli.tfrc"), "TF_INPUT": "0", "CHECKPOINT_DISABLE": "1"}
    env["AWS_ENDPOINT_URL"] = localstack.url

    def run(command, *arguments, code=0):
        line = [TERRAFORM, command, "-no-color", *arguments]
        done = subprocess.run(line, cwd=tmp_path, env=env, capture_output=True, text=True, timeout=600)
        assert done.returncode == code, done.stdout + done.stderr
        return done

    run("init")
    return run


def test_a_stack_is_applied_without_a_difference_and_destroyed(localstack, terraform):
    assert 'account = "000000000000"' in terraform("apply", "-auto-approve").stdout
    terraform("plan", "-detailed-exitcode")
    assert localstack.streams()["events"] == 2
    assert localstack.client("dynamodb").list_tables()["TableNames"] == ["checkpoints"]
    [mapping] = localstack.client("lambda").list_event_source_mappings()["EventSourceMappings"]
    assert mapping["MaximumRetryAttempts"] == 2
    terraform("destroy", "-auto-approve")
    assert "events" not in localstack.streams()
    assert localstack.client("dynamodb").list_tables()["TableNames"] == []


def test_resources_of_other_services_fail_with_what_this_server_is(terraform, tmp_path):
    others = ("aws_sqs_queues", "aws_secretsmanager_secrets", "aws_iam_roles", "aws_vpcs")
    others += ("aws_canonical_user_id", "aws_route53_zones", "aws_eks_clusters")
    (tmp_path / "others.tf").write_text("".join(f'data "{kind}" "all" {{}}\n' for kind in others))
    said = terraform("plan", code=1).stderr
    assert " ".join(said.split()).count("This server is Thalweg") == len(others), said
