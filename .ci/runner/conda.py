"""Installs the test tools that apt lacks from conda-forge, once per machine.

As a program, `conda.py FOLDER TOOL` installs one tool into `FOLDER/TOOL`.
"""

import fcntl
import os
import shutil
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

PACKAGES = {
    "mysql": ("mysql-server=8.4.2", "mysql-client=8.4.2"),
    "osv-scanner": ("osv-scanner=2.2.2",),
    "seaweedfs": ("seaweedfs=4.18",),
    "terraform": ("opentofu=1.11.5", "terraform-provider-aws=6.46.0"),
    "kubernetes": ("kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "kubernetes-helm=4.2.0", "etcd=3.4.16"),
}


def install(folder: Path, tool: str, path: str) -> Path:
    """Returns the prefix of the tool. Looks for micromamba in `path` only if the tool is not installed yet."""
    prefix = folder / tool
    stamp = prefix / "installed"
    wanted = " ".join(PACKAGES[tool])
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / f"{tool}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if stamp.exists() and stamp.read_text() == wanted:
            return prefix
        micromamba = shutil.which("micromamba", path=path)
        if micromamba is None:
            raise FileNotFoundError(
                f"the tests need {wanted} from conda-forge. Install micromamba, which downloads them; "
                "see docs/internals/testing.md"
            )
        print(f"installing {wanted} into {prefix}")
        shutil.rmtree(prefix, ignore_errors=True)
        create = (micromamba, "create", "-qy", "--prefix", str(prefix))
        subprocess.run((*create, "--override-channels", "--channel", "conda-forge", *PACKAGES[tool]), check=True)
        stamp.write_text(wanted)
    return prefix


def seaweedfs(folder: Path, environment: Mapping[str, str]) -> dict[str, str]:
    """The variables by which tests find SeaweedFS. Installs it unless the machine has its own."""
    path = environment["PATH"]
    if shutil.which("weed", path=path):
        return {}
    return {"PATH": f"{path}{os.pathsep}{install(folder, 'seaweedfs', path) / 'bin'}"}


def terraform(folder: Path, environment: Mapping[str, str]) -> dict[str, str]:
    """The variables by which tests find OpenTofu and the AWS provider. Installs them unless the machine has its own."""
    if environment.get("TERRAFORM_PROVIDERS"):
        return {}
    path = environment["PATH"]
    prefix = install(folder, "terraform", path)
    return {"PATH": f"{path}{os.pathsep}{prefix / 'bin'}", "TERRAFORM_PROVIDERS": str(prefix / "plugins")}


if __name__ == "__main__":
    try:
        install(Path(sys.argv[1]).absolute(), sys.argv[2], os.environ["PATH"])
    except FileNotFoundError as error:
        sys.exit(str(error))
