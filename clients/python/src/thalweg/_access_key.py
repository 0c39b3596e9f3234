"""Access keys: where they are found, and how a call shows one."""

from __future__ import annotations

import codecs
import hmac
import json
import os
import re
import secrets
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

_FORM = (
    "the file contains no access key: expected the lines `aws_access_key_id = ID` and "
    "`aws_secret_access_key = SECRET`, or the JSON that `thalweg admin access-key create` prints"
)
_SEALED = (
    "the secret is sealed and can be read only by the `thalweg` command: create a key for this program with "
    "`thalweg admin access-key create`"
)
_SETTING = re.compile(r"(?:export |set |\$env:)?\s*(\w+)[=\s]+(.*)")


@dataclass(frozen=True)
class AccessKey:
    """An access key of the cluster, from `thalweg admin access-key create`."""

    id: str
    secret: str = field(repr=False)

    @staticmethod
    def from_file(path: str | os.PathLike[str]) -> AccessKey:
        """Reads the key from a file as `thalweg --credentials` takes it."""
        try:
            # A comment may be in another encoding.
            text = read_text(path, errors="replace")
        except OSError as error:
            raise ValueError(f"cannot read the access key in {os.fspath(path)}: {error}") from error
        key = _key_in(text)
        if key is None or "\N{REPLACEMENT CHARACTER}" in key.id + key.secret:
            raise ValueError(f"{os.fspath(path)}: {_FORM}")
        if key.secret.startswith("sealed:"):
            raise ValueError(f"{os.fspath(path)}: {_SEALED}")
        return key

    def metadata(self, method: str) -> tuple[tuple[str, str], ...]:
        """The metadata that shows the key with one call. The secret stays here."""
        claim = f"{self.id}:{int(time.time() * 1000)}:{secrets.token_hex(8)}"
        signature = hmac.new(self.secret.encode(), f"{claim}:{method}".encode(), "sha256").hexdigest()
        return (("authorization", f"THALWEG-HMAC-SHA256 {claim}:{signature}"),)


def read_text(path: str | os.PathLike[str], errors: str = "strict") -> str:
    """Reads UTF-8, or UTF-16 as editors on Windows save it, without the byte order mark."""
    content = Path(path).read_bytes()
    is_utf16 = content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return content.decode("utf-16" if is_utf16 else "utf-8-sig", errors)


def find(environment: Mapping[str, str]) -> AccessKey | None:
    """The key that the environment names, in the order of the `thalweg` command."""
    if path := environment.get("THALWEG_CREDENTIALS", "").strip():
        return AccessKey.from_file(path)
    key_id = environment.get("AWS_ACCESS_KEY_ID", "").strip()
    secret = environment.get("AWS_SECRET_ACCESS_KEY", "").strip()
    return AccessKey(key_id, secret) if key_id and secret else None


def _key_in(text: str) -> AccessKey | None:
    try:
        found = json.loads(text)
    except ValueError:
        found = _lines_of_default_profile(text)
    else:
        found = found if isinstance(found, dict) else {}
    key_id, secret = found.get("id"), found.get("secret")
    return AccessKey(key_id, secret) if isinstance(key_id, str) and isinstance(secret, str) else None


def _lines_of_default_profile(text: str) -> dict[str, str]:
    names = {"aws_access_key_id": "id", "aws_secret_access_key": "secret"}
    found: dict[str, str] = {}
    is_default = True
    for line in map(_trim_invisible, map(_without_comment, text.splitlines())):
        if line.startswith("["):
            is_default = line.partition("]")[0].strip("[ \t") == "default"
        elif is_default and (setting := _SETTING.fullmatch(line)) and (name := names.get(setting[1].lower())):
            found[name] = setting[2].strip("\"'")
    return {name: value for name, value in found.items() if value}


def _without_comment(line: str) -> str:
    """A comment begins with `#` or `;` after white space, unless that is quoted or begins the value."""
    for sign in re.finditer(r"(?<=\s)[#;]", line):
        before = line[: sign.start()]
        is_quoted = any(before.count(quote) % 2 for quote in "\"'")
        if not is_quoted and ("]" in before or len(before.replace("=", " ").split()) > 1):
            return before
    return line


def _trim_invisible(line: str) -> str:
    """Pasted text often has invisible characters around it."""
    return line.strip("".join(one for one in line if one.isspace() or not one.isprintable()))
