"""How applications log in: with declared keys, with the tokens of service accounts, and after a rotation."""

import base64
import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from botocore.exceptions import ClientError

import cluster
from helm import Release
from installations import SMALL, SMALL_NAME, credentials, run_small, with_own_secrets
from trial import NAME, Trial, connect

SERVICE = f"{NAME}.{cluster.NAMESPACE}.svc:4567"
SHOP_SECRET = "5" * 40
SHOP_KEY = {"access_keys": {"shop": {"secret": {"env": "SHOP"}}}}
SHOP = {
    "env": [{"name": "SHOP", "valueFrom": {"secretKeyRef": {"name": "shop", "key": "AWS_SECRET_ACCESS_KEY"}}}],
    "definitions": SHOP_KEY,
}


def is_accepted(namespace: str, key: str, secret: str) -> bool:
    """Whether the small release accepts an access key."""
    _, pod = cluster.call("GET", f"/api/v1/namespaces/{namespace}/pods/{SMALL_NAME}-0")
    try:
        connect(pod["status"]["podIP"], {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": secret}).list_streams()
    except ClientError:
        return False
    return True


def key_rotation(trial: Trial) -> None:
    """The first access key follows its secret: when the content changes, and when the values name another one."""
    namespace = "rotated"
    values = {**with_own_secrets(namespace), "apply": {"definitions": {"streams": {"events": {"shards": 1}}}}}
    helm = Release(SMALL, namespace)
    helm.install(values)
    assert is_accepted(namespace, "TWown", "0" * 40)
    cluster.put_secret("own-key", credentials("TWown", "1" * 40), namespace)
    # The job has the new secret at once, and the node only when the kubelet next updates its volume.
    helm.upgrade(values)
    assert is_accepted(namespace, "TWown", "1" * 40)
    cluster.wait_until("the old secret is retired", lambda: not is_accepted(namespace, "TWown", "0" * 40))
    cluster.put_secret("next-key", credentials("TWnext", "2" * 40), namespace)
    helm.upgrade({**values, "accessKey": {"secretName": "next-key"}})
    assert is_accepted(namespace, "TWnext", "2" * 40)
    cluster.wait_until("the old key is retired", lambda: not is_accepted(namespace, "TWown", "1" * 40))
    run_small(namespace, "status")
    cluster.kubectl("delete", "namespace", namespace, "--wait=false")


def _tls_secret(trial: Trial) -> str:
    return str(trial.values.get("tls", {}).get("secretName", f"{NAME}-tls"))


@contextmanager
def _kafka_application(trial: Trial, topic: str, login: dict[str, str]) -> Iterator[None]:
    """Runs kafka_application.py during the block, on a machine and with the cluster's DNS, like a pod."""
    authority = cluster.kubectl("get", "secret", _tls_secret(trial), "-o", r"jsonpath={.data.ca\.crt}")
    tls = {"security.protocol": "SASL_SSL", "ssl.ca.pem": base64.b64decode(authority).decode()}
    with tempfile.NamedTemporaryFile("w") as resolver:
        resolver.write("nameserver 10.77.0.1\nsearch cluster.local\noptions ndots:5\n")
        resolver.flush()
        command = ["ip", "netns", "exec", "thalweg-k8s-n4", "unshare", "--mount", "--propagation=private"]
        command += ["sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', resolver.name]
        command += [sys.executable, str(Path(__file__).with_name("kafka_application.py")), topic]
        command.append(json.dumps({"bootstrap.servers": SERVICE, **tls, **login}))
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as application:
            try:
                assert application.stdout and application.stdout.readline(), "the application has read no record"
                yield
                application.communicate(timeout=300)
            finally:
                application.kill()
    assert application.returncode == 0, "the application has failed"
    # Later behaviours check `status`, which would judge the abandoned group.
    cluster.run_in(f"{NAME}-0", "thalweg", "stream", "delete", topic, "--yes")


def kafka_clients(trial: Trial) -> None:
    """A producer and a consumer group with a declared key lose no record while all pods restart."""
    cluster.put_secret("shop", {"AWS_SECRET_ACCESS_KEY": SHOP_SECRET})
    trial.upgrade(apply={**SHOP, "definitions": {**SHOP_KEY, "streams": {"clicks": {"partitions": 3}}}})
    login = {"sasl.mechanism": "SCRAM-SHA-256", "sasl.username": "shop", "sasl.password": SHOP_SECRET}
    with _kafka_application(trial, "clicks", login):
        before = cluster.pods()
        trial.upgrade(apply={}, podAnnotations={"restarted-for": "kafka"})
        trial.roll(before)


def service_accounts(trial: Trial) -> None:
    """A pod and a Kafka client log in with the token of a service account. Another account is refused."""
    cluster.kubectl("create", "serviceaccount", "billing")
    subject = f"system:serviceaccount:{cluster.NAMESPACE}:billing"
    role = {"issuer": "kubernetes", "audience": "thalweg", "subjects": [subject], "streams": ["bills*"]}
    definitions = {"roles": {"billing": role}, "streams": {"bills": {"partitions": 3}, "bills-due": {"shards": 1}}}
    trial.upgrade(oidc={"serviceAccounts": True}, apply={"definitions": definitions})
    phase, log = _put_as(trial, "billing")
    assert phase == "Succeeded", log
    phase, log = _put_as(trial, "default")
    assert phase == "Failed" and f"system:serviceaccount:{cluster.NAMESPACE}:default" in log, log
    token = cluster.kubectl("create", "token", "billing", "--audience=thalweg").strip()
    with _kafka_application(trial, "bills", {"sasl.mechanism": "OAUTHBEARER", "token": token}):
        trial.upgrade(apply={})


def _put_as(trial: Trial, account: str) -> tuple[str, str]:
    """The last phase and the log of a pod that is set up as in docs/operating/kubernetes-access.md."""
    variables = {
        "THALWEG_ENDPOINT": f"https://{SERVICE}",
        "THALWEG_TLS_AUTHORITY": "/var/run/thalweg/ca.crt",
        "THALWEG_TOKEN_FILE": "/var/run/thalweg/token",
        "THALWEG_ROLE": "billing",
    }
    container = {
        "name": "put",
        "image": "local/thalweg:1",
        "args": ["put", "bills-due", "hello", "--timeout", "1min"],
        "env": [{"name": name, "value": value} for name, value in variables.items()],
        "volumeMounts": [{"name": "thalweg", "mountPath": "/var/run/thalweg"}],
    }
    sources = [
        {"serviceAccountToken": {"path": "token", "audience": "thalweg"}},
        {"secret": {"name": _tls_secret(trial), "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
    ]
    spec = {
        "serviceAccountName": account,
        "restartPolicy": "Never",
        "containers": [container],
        "volumes": [{"name": "thalweg", "projected": {"sources": sources}}],
    }
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": account, "labels": {"puts": "once"}}, "spec": spec}
    cluster.kubectl("create", "-f", "-", given=json.dumps(pod))

    def phase() -> str:
        return str(cluster.pods("puts=once")[account]["status"]["phase"])

    cluster.wait_until("the pod has ended", lambda: phase() in ("Succeeded", "Failed"))
    return phase(), cluster.kubectl("logs", account)
