"""Runs Terraform in a folder of its own, against the cluster of the test."""

import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

TERRAFORM = os.environ.get("TERRAFORM") or shutil.which("tofu") or "terraform"
PROVIDER = "registry.terraform.io/hashicorp/aws"


def installation(mirror):
    """Settings that use the provider in place, without `init`. Each command would otherwise hash its 1.3 GB.

    The mirror is the only installation method, so nothing is looked up in a registry.
    """
    [program] = mirror.glob(f"{PROVIDER}/*/*/terraform-provider-aws*")
    return f"""provider_installation {{
      dev_overrides {{ "{PROVIDER}" = {json.dumps(str(program.parent))} }}
      filesystem_mirror {{ path = {json.dumps(str(mirror))} }}
    }}
    """


class Work:
    def __init__(self, file, **environment):
        self.folder = tempfile.TemporaryDirectory()
        self.path = Path(self.folder.name)
        for copied in (file, "provider.tf"):
            shutil.copy(copied, self.path)
        config = self.path / "cli.tfrc"
        config.write_text(installation(Path(os.environ["TERRAFORM_PROVIDERS"])))
        os.environ.update(
            TF_CLI_CONFIG_FILE=str(config),
            CHECKPOINT_DISABLE="1",
            TF_INPUT="0",
            # The same for any service that provider.tf does not name.
            AWS_ENDPOINT_URL=os.environ["AWS_ENDPOINT_URL_FIREHOSE"],
            TF_VAR_endpoint=os.environ["AWS_ENDPOINT_URL_FIREHOSE"],
            TF_VAR_name=os.environ["STREAM"],
            **environment,
        )

    def run(self, command, *arguments):
        print("terraform", command, *arguments, flush=True)
        subprocess.run([TERRAFORM, command, "-no-color", *arguments], cwd=self.path, check=True)

    def apply(self, step):
        os.environ.update(TF_VAR_step=str(step))
        self.run("apply", "-auto-approve")
        self.run("plan", "-detailed-exitcode")

    def import_again(self, ids):
        """Forgets these resources and imports them. Returns each resource as it was found, and as it was planned."""
        subprocess.run([TERRAFORM, "state", "rm", *ids], cwd=self.path, check=True)
        imports = (f'import {{\n  to = {resource}\n  id = "{name}"\n}}\n' for resource, name in ids.items())
        (self.path / "imports.tf").write_text("".join(imports))
        self.run("plan", "-out=imported")
        shown = subprocess.run([TERRAFORM, "show", "-json", "imported"], cwd=self.path, check=True, capture_output=True)
        self.run("apply", "imported")
        self.run("plan", "-detailed-exitcode")
        changes = (resource["change"] for resource in json.loads(shown.stdout)["resource_changes"])
        return [(change["before"], change["after"]) for change in changes]

    def destroy(self):
        self.run("destroy", "-auto-approve")
        self.folder.cleanup()
