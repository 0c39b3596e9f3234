#!/usr/bin/env python3
"""An issuer of tokens for tests. It keeps its keys in a folder, and needs only the `openssl` program.

issuer.py FOLDER setting                  prints the value of `oidc_issuers` that makes a node trust the issuer
issuer.py FOLDER token [CLAIM=VALUE...]   prints a token
"""

import base64
import json
import subprocess
import sys
import time
from pathlib import Path


def encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def openssl(*arguments: str | Path, data: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *arguments], input=data, capture_output=True, check=True).stdout


class Issuer:
    """Signs with its newest key, and lists all of its keys in the file `jwks`."""

    def __init__(self, folder: str | Path, url: str = "https://issuer.test") -> None:
        self.folder = Path(folder).resolve()
        self.url = url
        self.jwks = self.folder / "jwks.json"
        self.setting = f"{url}={self.jwks}"
        self.folder.mkdir(parents=True, exist_ok=True)
        if not self.jwks.exists():
            self.rotate()

    def keys(self) -> list[dict[str, str]]:
        return json.loads(self.jwks.read_text())["keys"] if self.jwks.exists() else []

    def rotate(self) -> None:
        """Adds a key, which signs all later tokens."""
        keys = self.keys()
        name = f"key-{len(keys) + 1}"
        openssl("genrsa", "-out", self.folder / name, "2048")
        modulus = openssl("rsa", "-in", self.folder / name, "-noout", "-modulus").decode().removeprefix("Modulus=")
        keys.append({"kty": "RSA", "kid": name, "n": encoded(bytes.fromhex(modulus)), "e": "AQAB"})
        written = self.folder / "jwks.new"
        written.write_text(json.dumps({"keys": keys}))
        written.replace(self.jwks)

    def token(self, **claims: object) -> str:
        """A token that is valid for ten minutes, unless the claims say otherwise. `None` omits a claim."""
        name = self.keys()[-1]["kid"]
        claims = {"iss": self.url, "sub": "app", "aud": "thalweg", "exp": int(time.time()) + 600, **claims}
        present = {claim: value for claim, value in claims.items() if value is not None}
        signed = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": name}, present))
        signature = openssl("dgst", "-sha256", "-sign", self.folder / name, data=signed.encode())
        return f"{signed}.{encoded(signature)}"


def main() -> None:
    match sys.argv[1:]:
        case [folder, "setting"]:
            print(Issuer(folder).setting)
        case [folder, "token", *claims]:
            pairs = (claim.split("=", 1) for claim in claims)
            print(Issuer(folder).token(**{name: int(value) if value.isdigit() else value for name, value in pairs}))
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
