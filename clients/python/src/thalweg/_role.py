"""A role: exchanges the token in a file for sessions, whose keys sign calls.

Holds: a call waits for an exchange only if there is no usable session. A session that has signed a call is renewed
in the background at half of its lifetime, so renewals end when the calls do. No lock is held, as for a connection.
"""

from __future__ import annotations

import logging
import os
import random
import threading
import time
import weakref
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from thalweg import _errors
from thalweg._access_key import AccessKey, read_text
from thalweg._connection import ask
from thalweg._errors import ThalwegError
from thalweg._proto.session_pb2 import AssumeRoleRequest, AssumeRoleResponse

if TYPE_CHECKING:
    from thalweg._cluster import Cluster

METHOD = "/thalweg.v1.SessionService/AssumeRole"
_EXCHANGE_SECONDS = 10.0
# Parts of a session's lifetime. The last tenth is the margin for a call to reach its node.
_RENEW_AT = 0.5
_RETRY_EVERY = 0.05
_USABLE_UNTIL = 0.9

_log = logging.getLogger("thalweg")


@dataclass
class _Session:
    key: AccessKey
    began: float
    lifetime: float
    #: The process that renews it. A thread does not survive a fork.
    renewer: int | None = None

    def seconds_until(self, part: float) -> float:
        return self.began + part * self.lifetime - time.monotonic()

    @property
    def is_usable(self) -> bool:
        return self.seconds_until(_USABLE_UNTIL) > 0


class Role:
    """The sessions of one cluster."""

    def __init__(self, name: str, token_file: Path) -> None:
        """Calls no node."""
        self._name = name
        self._token_file = token_file
        self._session: _Session | None = None

    def __reduce__(self) -> tuple[type[Role], tuple[str, Path]]:
        """Another process gets a session of its own."""
        return Role, (self._name, self._token_file)

    def key(self, cluster: Cluster, address: str, deadline: float) -> AccessKey:
        """The key for a call to the node at `address`."""
        session = self._session
        if session is None or not session.is_usable:
            try:
                session = self._exchange(cluster, address, deadline)
            except ThalwegError as error:
                if session is None or _errors.is_transient(error):
                    raise
                # The token has worked before. Its issuer may be down, and replace it later.
                raise _errors.from_reason("UNAVAILABLE", str(error), request_id=error.request_id) from error
        if session.renewer != os.getpid():
            session.renewer = os.getpid()
            dropped = threading.Event()
            arguments = (session, weakref.ref(cluster, lambda _: dropped.set()), dropped)
            # A program that is ending cannot start threads.
            with suppress(RuntimeError):
                threading.Thread(target=self._renew, args=arguments, name="thalweg-role", daemon=True).start()
        return session.key

    def note_refusal(self, error: ThalwegError) -> ThalwegError:
        """Drops a session that the cluster has ended early. If the token is refused too, that is final."""
        if (session := self._session) is not None and session.is_usable:
            self._session = None
        # The next attempt gets a new session.
        return _errors.from_reason("UNAVAILABLE", str(error), request_id=error.request_id)

    def _renew(self, session: _Session, owner: weakref.ref[Cluster], dropped: threading.Event) -> None:
        dropped.wait(session.seconds_until(_RENEW_AT))
        while self._session is session and session.is_usable and (cluster := owner()) is not None:
            try:
                self._exchange(cluster, random.choice(cluster.addresses), time.monotonic() + _EXCHANGE_SECONDS)
            except ThalwegError as error:
                _log.warning("the session is still valid, but its renewal failed: %s", error)
                time.sleep(_RETRY_EVERY * session.lifetime)

    def _exchange(self, cluster: Cluster, address: str, deadline: float) -> _Session:
        try:
            request = AssumeRoleRequest(role=self._name, token=_read_token(self._token_file))
        except ValueError as error:
            raise _errors.from_reason("UNAUTHENTICATED", str(error)) from error
        began = time.monotonic()
        try:
            with cluster._connect(address, METHOD, deadline - began) as connection:
                connection.connect(deadline)
                response = AssumeRoleResponse.FromString(ask(connection, request, deadline))
        except ThalwegError as error:
            error.args = (f"cannot exchange the token in {self._token_file}: {error}",)
            # The call that needs the session has not been sent.
            error.perhaps_applied = False
            raise
        session = _Session(AccessKey(response.access_key_id, response.secret), began, response.lifetime_ms / 1000)
        self._session = session
        return session


def find(name: str | None, token_file: str | os.PathLike[str] | None, environment: Mapping[str, str]) -> Role | None:
    """The role that the arguments or the environment name."""
    if not name and not token_file and environment.get("THALWEG_CREDENTIALS", "").strip():
        return None
    name = name or environment.get("THALWEG_ROLE", "").strip()
    if token_file := token_file or environment.get("THALWEG_TOKEN_FILE", "").strip():
        path = Path(token_file).absolute()
        _read_token(path)
        return Role(name, path)
    if name:
        raise ValueError(f"the role `{name}` needs a token: set `token_file` or THALWEG_TOKEN_FILE")
    return None


def _read_token(path: Path) -> str:
    try:
        token = read_text(path).strip()
    except (OSError, UnicodeDecodeError) as error:
        raise ValueError(f"cannot read the token in {path}: {error}") from error
    if not token:
        raise ValueError(f"{path} is empty: expected an OpenID Connect token")
    return token
