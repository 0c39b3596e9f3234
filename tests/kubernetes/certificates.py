"""Certificates of other authorities than the chart's own: made by hand, and as cert-manager makes them."""

import os
import subprocess
import tempfile
from pathlib import Path
from typing import Any

import yaml

import cluster
from helm import HelmError, Release
from trial import IMAGE, NAME, Trial

EXTENDED_USAGES = {"server auth": "serverAuth", "client auth": "clientAuth"}
PROGRAM = str(cluster.WORK / "bin" / "thalweg")


def own_certificate(namespace: str, name: str, secret: str) -> None:
    """A secret with a certificate for the nodes of a release, made by the commands of docs/operating/kubernetes.md."""
    names = f"thalweg,{name}.{namespace}.svc,*.{name}-nodes.{namespace}.svc"
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run([PROGRAM, "certs", "create", "--node", names], cwd=folder, check=True, capture_output=True)
        files = {"ca.crt": "authority.pem", "tls.crt": "thalweg.pem", "tls.key": "thalweg-key.pem"}
        given = [f"--from-file={key}={folder}/certs/{file}" for key, file in files.items()]
        cluster.kubectl("-n", namespace, "create", "secret", "generic", secret, *given)


def authority(trial: Trial) -> None:
    """A running cluster changes to an authority of its own: refused at once, and possible in three complete steps."""
    own_certificate(cluster.NAMESPACE, NAME, "own-tls")
    steps: list[dict[str, str]] = [
        {"nodes": "optional"},
        {"nodes": "optional", "secretName": "own-tls"},
        {"secretName": "own-tls"},
    ]
    _refuses(trial, steps[-1], "tls.nodes=optional")
    for step, following in zip(steps, [*steps[1:], None], strict=True):
        before = cluster.pods()
        trial.upgrade(tls=step)
        if following:
            _refuses(trial, following, "rollout status")
        trial.roll(before)
        trial.wait_whole()


def _refuses(trial: Trial, tls: dict[str, str], remedy: str) -> None:
    """The chart refuses these values, because nodes would refuse each other, and names the remedy."""
    try:
        trial.helm.upgrade({**trial.values, "tls": tls})
    except HelmError as refused:
        assert remedy in str(refused), refused
    else:
        raise AssertionError(f"the nodes refuse each other after {tls}")


def cert_manager(trial: Trial) -> None:
    """The `Certificate` of the chart is complete. One for servers only is refused, and the log says why."""
    namespace = "certified"
    cluster.kubectl("create", "namespace", namespace)
    cluster.kubectl("apply", "-f", "-", given=yaml.safe_dump(_kind_of_cert_manager()))
    cluster.kubectl("wait", "--for=condition=Established", "--timeout=60s", "crd/certificates.cert-manager.io")
    helm = Release("small", namespace)
    helm.install({**IMAGE, "tls": {"issuerRef": {"name": "own"}}})
    wanted = yaml.safe_load(cluster.kubectl("-n", namespace, "get", "certificate", "small-thalweg", "-o", "yaml"))[
        "spec"
    ]
    with tempfile.TemporaryDirectory() as place:
        folder = Path(place)
        _openssl(folder, "req -x509 -newkey rsa:2048 -nodes -days 30 -subj /CN=own -keyout ca.key -out ca.crt")
        _issue(folder, namespace, {**wanted, "usages": ["server auth"]})
        cluster.wait_until(
            "a node names what is missing", lambda: "lacks the extended key usage `client auth`" in _log(namespace)
        )
        checked = _check(folder)
        assert "lacks the extended key usage `client auth`" in checked, checked
        _issue(folder, namespace, wanted)
    cluster.kubectl("-n", namespace, "rollout", "status", "statefulset/small-thalweg", "--timeout=300s")
    helm.uninstall()


def _kind_of_cert_manager() -> dict[str, Any]:
    """The kind `Certificate`, with any fields."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "certificates.cert-manager.io"},
        "spec": {
            "group": "cert-manager.io",
            "scope": "Namespaced",
            "names": {"kind": "Certificate", "plural": "certificates", "singular": "certificate"},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        },
    }


def _openssl(folder: Path, command: str) -> None:
    subprocess.run(["openssl", *command.split()], cwd=folder, check=True, capture_output=True)


def _issue(folder: Path, namespace: str, wanted: dict[str, Any]) -> None:
    """Signs what a `Certificate` asks for, and writes its secret, as an issuer of the kind CA does."""
    names = [f"DNS:{name}" for name in wanted["dnsNames"]] + [f"IP:{address}" for address in wanted["ipAddresses"]]
    usages = [EXTENDED_USAGES[usage] for usage in wanted["usages"] if usage in EXTENDED_USAGES]
    (folder / "wanted").write_text(f"subjectAltName={','.join(names)}\nextendedKeyUsage={','.join(usages)}\n")
    _openssl(folder, f"req -new -newkey rsa:2048 -nodes -subj /CN={wanted['commonName']} -keyout tls.key -out request")
    _openssl(
        folder, "x509 -req -in request -CA ca.crt -CAkey ca.key -CAcreateserial -days 30 -extfile wanted -out tls.crt"
    )
    files = [f"--from-file={folder / file}" for file in ("ca.crt", "tls.crt", "tls.key")]
    secret = cluster.kubectl(
        "create", "secret", "generic", wanted["secretName"], *files, "--dry-run=client", "-o", "yaml", "-n", namespace
    )
    cluster.kubectl("-n", namespace, "apply", "-f", "-", given=secret)


def _log(namespace: str) -> str:
    """The log of the first pod; empty before it has one."""
    try:
        return cluster.kubectl("-n", namespace, "logs", "small-thalweg-0")
    except AssertionError:
        return ""


def _check(folder: Path) -> str:
    """What `thalweg server --check` says about the certificate for a node that has others."""
    settings = {
        "NODE_ID": "auto",
        "DATA_DIR": str(folder / "data"),
        "SEEDS": "127.0.0.1:4568,127.0.0.2:4568",
        "TLS_CERTIFICATE": str(folder / "tls.crt"),
        "TLS_KEY": str(folder / "tls.key"),
        "TLS_AUTHORITY": str(folder / "ca.crt"),
        "TLS_NODES": "required",
    }
    environment = {"PATH": os.environ["PATH"], **{f"THALWEG_{name}": value for name, value in settings.items()}}
    done = subprocess.run([PROGRAM, "server", "--check"], env=environment, capture_output=True, text=True, check=False)
    return done.stdout + done.stderr
