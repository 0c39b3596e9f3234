"""TLS: which certificates a client trusts and shows, and why a handshake has failed."""

from __future__ import annotations

import os
import ssl
from pathlib import Path
from typing import TypeAlias

from thalweg import _errors
from thalweg._errors import ThalwegError

_Path: TypeAlias = "str | os.PathLike[str]"

# Where systems keep the authorities that they trust, if Python does not know it.
_AUTHORITIES = ("/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem")

# Codes of OpenSSL for a certificate that does not fit.
_NOT_YET_VALID, _EXPIRED = 9, 10
_OTHER_NAME = (62, 64)


def context(authority: _Path | None, certificate: _Path | None, key: _Path | None) -> ssl.SSLContext:
    """Reads the files."""
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    made.set_alpn_protocols(["h2"])
    # An authority may be one that another one has signed.
    made.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN | ssl.VERIFY_X509_TRUSTED_FIRST
    trusted = authority or _authorities_of_machine()
    try:
        if trusted:
            made.load_verify_locations(cafile=_pem(trusted))
        else:
            made.load_default_certs()
    except ssl.SSLError as error:
        raise ValueError(f"{trusted} contains no readable certificate: {error}") from error
    if certificate and key:
        try:
            made.load_cert_chain(_pem(certificate), _pem(key), password=lambda: _refuse_encrypted(key))
        except ssl.SSLError as error:
            raise ValueError(f"{certificate} and {key} are not a valid certificate and private key: {error}") from error
    return made


def failure(address: str, error: ssl.SSLError) -> ThalwegError:
    """The exception for a handshake that has failed. Names the cause and the remedy."""
    reason = error.reason or ""
    if isinstance(error, ssl.SSLCertVerificationError):
        return _errors.CertificateError(_about_certificate(address, error), reason="UNAVAILABLE")
    if reason in {"WRONG_VERSION_NUMBER", "HTTP_REQUEST", "UNKNOWN_PROTOCOL", "PACKET_LENGTH_TOO_LONG"} or (
        reason == "RECORD_LAYER_FAILURE"
    ):
        message = f"{address} does not use TLS: use http://{address}, or configure a certificate on that node"
        return _errors.CertificateError(message, reason="UNAVAILABLE")
    if rejects_certificate(error):
        message = (
            f"{address} rejected the client certificate ({reason}): specify one signed by the cluster's certificate "
            "authority (`tls_certificate` and `tls_key`, or THALWEG_TLS_CERTIFICATE and THALWEG_TLS_KEY)"
        )
        return _errors.CertificateError(message, reason="UNAVAILABLE")
    return _errors.from_reason("UNAVAILABLE", f"the TLS handshake with {address} failed: {error}")


def rejects_certificate(error: ssl.SSLError) -> bool:
    """Whether the node has rejected the certificate of the client."""
    reason = error.reason or ""
    return "ALERT" in reason and any(word in reason for word in ("CERTIFICATE", "UNKNOWN_CA", "ACCESS_DENIED"))


def _about_certificate(address: str, error: ssl.SSLCertVerificationError) -> str:
    if error.verify_code == _EXPIRED:
        return f"the certificate of {address} has expired: renew it, or correct the clock of this machine"
    if error.verify_code == _NOT_YET_VALID:
        return f"the certificate of {address} is not valid yet: correct the clock of this machine"
    if error.verify_code in _OTHER_NAME:
        return (
            f"the certificate of {address} does not match the host name: connect to a name that the certificate "
            "lists, or reissue it with this name"
        )
    return (
        f"the certificate of {address} is signed by an untrusted certificate authority ({error.verify_message}): "
        "specify the PEM file of that authority (`tls_authority`, or THALWEG_TLS_AUTHORITY)"
    )


def _authorities_of_machine() -> str | None:
    known = ssl.get_default_verify_paths().cafile
    return known or next(filter(os.path.exists, _AUTHORITIES), None)


def _pem(path: _Path) -> str:
    """The path, if there is a PEM file. OpenSSL does not say which file is wrong."""
    if b"-----BEGIN" not in Path(path).read_bytes():
        raise ValueError(f"{os.fspath(path)} is not a PEM file: expected a line `-----BEGIN ...`")
    return os.fspath(path)


def _refuse_encrypted(key: _Path) -> str:
    raise ValueError(f"{os.fspath(key)} is encrypted: use a private key without a password")
