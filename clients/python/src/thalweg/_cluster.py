"""A cluster: the addresses of its nodes, and what a client shows to them."""

from __future__ import annotations

import os
import random
import re
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Literal
from urllib.parse import urlsplit

from thalweg import _access_key, _role, _tls
from thalweg._access_key import AccessKey
from thalweg._connection import Connection
from thalweg._errors import ThalwegError

_DEFAULT_ENDPOINT = "127.0.0.1:4567"
_PORTS = {"": 0, "http": 80, "https": 443}
_HOST = re.compile(r"[A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\]")
_LOOPBACK = re.compile(r"(localhost|127[0-9.]+|\[::1\]):\d+")


class Cluster:
    """Where a cluster is, and what it needs to see.

    All arguments have a default from the environment, with the variables of the `thalweg` command.
    """

    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        credentials: AccessKey | str | os.PathLike[str] | None = None,
        role: str | None = None,
        token_file: str | os.PathLike[str] | None = None,
        tls_authority: str | os.PathLike[str] | None = None,
        tls_certificate: str | os.PathLike[str] | None = None,
        tls_key: str | os.PathLike[str] | None = None,
        zone: str | None = None,
        compression: Literal["auto", "gzip", "none"] | None = None,
    ) -> None:
        """Reads the files; connects to no node. Each new connection reads the TLS files again.

        endpoints: `host:port` or `https://host:port` of one or more nodes, as a list or separated by commas. Default:
            THALWEG_ENDPOINT, or else 127.0.0.1:4567.
        credentials: the access key, or a file with it. Default: the file in THALWEG_CREDENTIALS, or else
            AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
        token_file: in place of an access key, a file with an OpenID Connect token, which is exchanged for a session of
            a role. Each renewal reads the file again. Default: THALWEG_TOKEN_FILE.
        role: the name of that role. Default: THALWEG_ROLE, or else the only role that trusts the token.
        tls_authority: PEM file with the authorities whose certificates are trusted. With it, an endpoint without
            `http://` means TLS. Default: THALWEG_TLS_AUTHORITY, or else the authorities of this machine.
        tls_certificate, tls_key: PEM files with the certificate to show to nodes that demand one, and its private key.
            Default: THALWEG_TLS_CERTIFICATE and THALWEG_TLS_KEY.
        zone: the zone of this process, whose nodes it prefers. Default: THALWEG_ZONE.
        compression: of records on the network. Default: THALWEG_COMPRESSION, or else "auto", which compresses unless
            the node is on this machine or in this zone.
        """
        environment = os.environ
        given = endpoints if endpoints is not None else environment.get("THALWEG_ENDPOINT", "")
        texts = given.split(",") if isinstance(given, str) else list(given)
        texts = [text for text in texts if text.strip()]
        if not texts and endpoints is not None:
            raise ValueError("`endpoints` is empty: specify at least one host:port")
        parsed = [_parse(text) for text in texts or [_DEFAULT_ENDPOINT]]
        #: `host:port` of each node.
        self.addresses = tuple(address for _, address in parsed)
        self._zone = (environment.get("THALWEG_ZONE", "") if zone is None else zone).strip()
        self._compression = compression or environment.get("THALWEG_COMPRESSION", "").strip() or "auto"
        if not re.fullmatch("[ -~]*", self._zone):
            raise ValueError(f"the zone {self._zone!r} is not printable ASCII: use the `zone` of a node")
        if self._compression not in {"auto", "gzip", "none"}:
            raise ValueError(f"the compression is {self._compression!r}: expected auto, gzip or none")

        self._role: _role.Role | None = None
        if credentials is None:
            self._role = _role.find(role, token_file, environment)
            self._key = _access_key.find(environment) if self._role is None else None
        elif role or token_file:
            raise ValueError("`credentials` cannot be used with `role` or `token_file`: specify a key or a token")
        else:
            self._key = credentials if isinstance(credentials, AccessKey) else AccessKey.from_file(credentials)

        authority = tls_authority or environment.get("THALWEG_TLS_AUTHORITY")
        certificate = tls_certificate or environment.get("THALWEG_TLS_CERTIFICATE")
        key = tls_key or environment.get("THALWEG_TLS_KEY")
        if bool(certificate) != bool(key):
            raise ValueError("`tls_certificate` and `tls_key` must be set together: specify both files or neither")
        schemes = {scheme for scheme, _ in parsed}
        is_tls = "https" in schemes or bool(authority and "http" not in schemes)
        self._read_tls = partial(_tls.context, authority, certificate, key)
        self._tls = self._read_tls() if is_tls else None

    def __repr__(self) -> str:
        """Names the nodes, and no secret."""
        return f"Cluster({', '.join(self.addresses)})"

    def __getstate__(self) -> dict[str, object]:
        """What another process gets, of `multiprocessing` for example. It reads the TLS files itself."""
        return {**self.__dict__, "_tls": self._tls is not None}

    def __setstate__(self, state: dict[str, object]) -> None:
        """Begins in another process."""
        self.__dict__.update(state)
        self._tls = self._read_tls() if state["_tls"] else None

    def _shuffled(self) -> list[str]:
        """The addresses in random order, so that clients spread over the nodes."""
        return random.sample(self.addresses, len(self.addresses))

    def _connect(self, address: str, method: str, timeout: float | None = None) -> Connection:
        """A connection for one call, which does not connect yet. `timeout` tells the node when the call is over."""
        if self._tls is not None:
            # Certificates are renewed on disk. While the files cannot be used, the earlier ones serve.
            with suppress(OSError, ValueError):
                self._tls = self._read_tls()
        connection = Connection(address, self._tls, method, None if method == _role.METHOD else self, timeout)
        if self._zone:
            connection.metadata["thalweg-zone"] = self._zone
        if self._compression == "gzip" or (self._compression == "auto" and not _LOOPBACK.fullmatch(address)):
            connection.metadata["thalweg-compression"] = self._compression
        return connection

    def _sign(self, address: str, method: str, deadline: float) -> tuple[tuple[str, str], ...]:
        key = self._key if self._role is None else self._role.key(self, address, deadline)
        return () if key is None else key.metadata(method)

    def _note_refusal(self, error: ThalwegError) -> ThalwegError:
        return error if self._role is None else self._role.note_refusal(error)


def _parse(given: str) -> tuple[str, str]:
    """The scheme of an endpoint, which may be empty, and `host:port`."""
    text = given.strip().strip("\ufeff")
    try:
        url = urlsplit(text if "://" in text else f"//{text}")
        host, port = url.netloc, _PORTS[url.scheme]
        if url.port is not None:
            host, port = host.rpartition(":")[0], url.port
        if port and _HOST.fullmatch(host) and url.path.strip("/") == "" and not url.query and not url.fragment:
            return url.scheme, f"{host}:{port}"
    except (ValueError, KeyError):
        pass
    raise ValueError(f"{given!r} is not an endpoint: expected host:port, such as {_DEFAULT_ENDPOINT}")
