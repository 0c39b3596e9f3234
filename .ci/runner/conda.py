"""The tools of `make test-all` that apt lacks: SeaweedFS, and OpenTofu with the AWS provider."""

import os
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

PACKAGES = ("seaweedfs=4.18", "opentofu=1.11.5", "terraform-provider-aws=6.46.0")


def provide(folder: Path, environment: Mapping[str, str]) -> dict[str, str]:
    """The variables by which tests find the tools. Installs them into `folder` if the machine has none of its own."""
    path = environment["PATH"]
    if shutil.which("weed", path=path) and environment.get("TERRAFORM_PROVIDERS"):
        return {}
    installed, wanted = folder / "installed", " ".join(PACKAGES)
    if not installed.exists() or installed.read_text() != wanted:
        micromamba = shutil.which("micromamba", path=path)
        if micromamba is None:
            raise FileNotFoundError(
                "SeaweedFS or Terraform's AWS provider is missing. Install micromamba, and both are fetched from "
                "conda-forge; or put `weed` on the PATH and set TERRAFORM_PROVIDERS (tests/clients/terraform/README.md)"
            )
        print(f"installing {wanted} into {folder}")
        shutil.rmtree(folder, ignore_errors=True)
        only_conda_forge = ("--override-channels", "--channel", "conda-forge")
        subprocess.run((micromamba, "create", "-qy", "--prefix", str(folder), *only_conda_forge, *PACKAGES), check=True)
        installed.write_text(wanted)
    return {
        "PATH": f"{path}{os.pathsep}{folder / 'bin'}",
        "TERRAFORM_PROVIDERS": environment.get("TERRAFORM_PROVIDERS") or str(folder / "plugins"),
    }
