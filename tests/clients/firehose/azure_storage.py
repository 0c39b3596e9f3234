"""Deliveries and backups use a container of Azurite, with the key of its account and with a SAS token."""

import base64
import gzip
import hmac
import os
import re
import subprocess
import tempfile
from pathlib import Path
from urllib.parse import quote, urlencode
from urllib.request import Request, urlopen

from cluster import thalweg
from own_node import create, deliver, free_address, own_node, place, problem, running

KEY = base64.b64encode(b"hush").decode()
HOST, PORT = free_address().split(":")
URL = f"http://{HOST}:{PORT}/shop"
AZURITE = [
    *["node", f"{os.environ['OUT']}/../azurite/node_modules/azurite/dist/src/blob/main.js"],
    *["--blobHost", HOST, "--blobPort", PORT, "--disableTelemetry", "--inMemoryPersistence", "--silent"],
]


def sas_token():
    terms = {"sp": "rwdlac", "ss": "b", "srt": "sco", "se": "2099-01-01T00:00:00Z", "sv": "2019-12-12"}
    signed = "shop\n{sp}\n{ss}\n{srt}\n\n{se}\n\n\n{sv}\n".format(**terms)
    return urlencode(terms | {"sig": base64.b64encode(hmac.digest(b"hush", signed.encode(), "sha256"))})


def call(method, path, **query):
    with urlopen(Request(f"{URL}/{quote(path)}?{sas_token()}&{urlencode(query)}", method=method), timeout=60) as answer:
        return answer.headers, answer.read()


def names(prefix):
    listed = call("GET", "lake", restype="container", comp="list", prefix=prefix)[1]
    return re.findall("<Name>(.*?)</Name>", listed.decode())


def a_delivery_writes_lists_reads_and_deletes(name, secret):
    place(name, "--url", URL, "--key-id", "shop", secret=secret)
    deliver(name, f"az://lake/{name}/", "--compress", "gzip", "--decompress", "gzip", "--errors", f"{name}/Köln a=b/")
    assert [found.endswith(".failed") for found in names(name)] == [True]
    thalweg("deliver", "change", name, "--decompress", "")
    thalweg("deliver", "retry", name)
    [written] = names(name)
    headers, content = call("GET", f"lake/{written}")
    assert (headers["Content-Encoding"], gzip.decompress(content)) == ("gzip", b'{"id":1}\n')


def what_is_missing_is_named_without_the_secret():
    place("wrong", "--url", URL)
    assert "--key-id ACCOUNT" in create("wrong", "az://lake/", succeeds=False)
    assert "AZURE_STORAGE_KEY" in thalweg("backup", "create", "az://lake/backups", succeeds=False)
    place("wrong", "--url", URL, "--key-id", "shop", secret=sas_token())
    create("wrong", "az://missing/")
    assert "sig=" not in problem("wrong", "ContainerNotFound")


def a_backup_is_restored_and_pruned():
    os.environ.update(AZURE_STORAGE_ACCOUNT="shop", AZURE_STORAGE_KEY=KEY, AZURE_STORAGE_SERVICE_ENDPOINT=URL)
    thalweg("backup", "create", "az://lake/backups")
    thalweg("backup", "restore", "az://lake/backups", "--stream", "orders", "--as", "copy")
    assert r"{\"id\":1}" in thalweg("tail", "copy", "--from", "trim-horizon", "--no-follow", "-o", "json")
    thalweg("stream", "delete", "orders", "--yes", "--with-consumers")
    thalweg("backup", "create", "az://lake/backups", "--keep-last", "1")
    thalweg("backup", "verify", "az://lake/backups")
    assert len(thalweg("backup", "ls", "az://lake/backups").splitlines()) == 1


environment = os.environ | {"AZURITE_ACCOUNTS": f"shop:{KEY}", "APPLICATION_INSIGHTS_NO_STATSBEAT": "true"}
with (
    tempfile.TemporaryDirectory() as folder,
    running(AZURITE, cwd=folder, env=environment, stdout=subprocess.PIPE) as azurite,
    own_node(Path(folder)),
):
    assert any(b"successfully listens" in line for line in azurite.stdout)
    call("PUT", "lake", restype="container")
    a_delivery_writes_lists_reads_and_deletes("key", KEY)
    a_delivery_writes_lists_reads_and_deletes("sas", sas_token())
    what_is_missing_is_named_without_the_secret()
    a_backup_is_restored_and_pruned()
