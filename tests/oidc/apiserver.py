"""Kubernetes' API server and its etcd on loopback, as an issuer of service account tokens."""

import json
import ssl
import subprocess
from contextlib import closing, suppress
from http.client import HTTPSConnection

from cluster import PATIENCE_SECONDS, eventually
from issuer import openssl
from ports import free_address

# As on a managed cluster, the issuer's name is not the address of the API server.
ISSUER = "https://oidc.cluster.test/id/1"
ACCOUNTS = "/api/v1/namespaces/default/serviceaccounts"


class ApiServer:
    def __init__(self, folder):
        self.folder = folder
        self.address = free_address()
        self.certificate = folder / "ca.crt"
        self.keys = []
        self.processes = []
        self.server = None
        folder.mkdir()
        (folder / "users").write_text("admin,admin,admin,system:masters\n")
        request = "req -x509 -nodes -newkey rsa:2048 -subj /CN=kubernetes -addext basicConstraints=critical,CA:FALSE"
        request += f" -addext subjectAltName=IP:{self.address.split(':')[0]}"
        openssl(*request.split(), "-out", self.certificate, "-keyout", folder / "tls.key")
        self.etcd = f"http://{free_address()}"
        peers = f"http://{free_address()}"
        self.spawn(
            f"etcd --data-dir etcd --unsafe-no-fsync --listen-client-urls {self.etcd}"
            f" --advertise-client-urls {self.etcd} --listen-peer-urls {peers}"
            f" --initial-advertise-peer-urls {peers} --initial-cluster default={peers}"
        )

    def spawn(self, command):
        with (self.folder / "log").open("ab") as log:
            self.processes.append(subprocess.Popen(command.split(), cwd=self.folder, stdout=log, stderr=log))
        return self.processes[-1]

    def add_key(self, generator):
        """The new key signs from the next start on."""
        self.keys.append(f"key-{len(self.keys)}")
        (self.folder / self.keys[-1]).write_bytes(openssl(*generator.split()))

    def start(self):
        host, port = self.address.split(":")
        self.server = self.spawn(
            f"kube-apiserver --etcd-servers {self.etcd} --bind-address {host} --advertise-address {host}"
            f" --secure-port {port} --endpoint-reconciler-type none --service-cluster-ip-range 10.79.0.0/24"
            " --tls-cert-file ca.crt --tls-private-key-file tls.key --token-auth-file users --authorization-mode RBAC"
            f" --service-account-issuer {ISSUER} --service-account-signing-key-file {self.keys[-1]}"
            + "".join(f" --service-account-key-file {key}" for key in self.keys)
        )
        eventually(self.is_ready)

    def is_ready(self):
        assert self.server.poll() is None, (self.folder / "log").read_text()[-2_000:]
        with suppress(OSError):
            return all(self.call("GET", path)[0] == 200 for path in ("/readyz", "/api/v1/namespaces/default"))
        return False

    def call(self, method, path, body=None):
        context = ssl.create_default_context(cafile=self.certificate)
        with closing(HTTPSConnection(self.address, context=context, timeout=PATIENCE_SECONDS)) as connection:
            headers = {"Authorization": "Bearer admin", "Content-Type": "application/json"}
            connection.request(method, path, body and json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, response.read()

    def token(self, account, *audiences):
        """Creates the service account if it is missing."""
        self.call("POST", ACCOUNTS, {"metadata": {"name": account}})
        status, body = self.call("POST", f"{ACCOUNTS}/{account}/token", {"spec": {"audiences": audiences}})
        assert status == 201, body
        return json.loads(body)["status"]["token"]

    def stop(self):
        self.server.kill()
        self.server.wait()

    def close(self):
        for process in self.processes:
            process.kill()
            process.wait()
