"""Reads keys and certificates from PEM text. As in Kafka, the line breaks may be replaced by any whitespace."""

from __future__ import annotations

import binascii
import re
from base64 import b64decode, b64encode
from collections.abc import Iterator
from typing import Any, Final

from klamm.server.security.tls.encryption import WrongPasswordError, decrypt_key

_BLOCK: Final = re.compile(r"-BEGIN\s*([A-Z0-9\s]*)-+(.*?)(?:(-END)|(?=-BEGIN)|\Z)", re.DOTALL)
_OPENSSL_HEADERS: Final = re.compile(r"Proc-Type:\s*4,ENCRYPTED\s+DEK-Info:\s*(\S+)")
_NOT_DATA: Final = re.compile(r"^[^\r\n:]*:[^\r\n]*|\s+", re.MULTILINE)


def is_pem(text: str) -> bool:
    return _BLOCK.search(text) is not None


def certificates_in(text: str) -> list[bytes]:
    """Return the certificates in `text` as DER. Raises ValueError."""
    from asn1crypto.parser import peek

    try:
        # OpenSSL's TRUSTED CERTIFICATE has more data after the certificate.
        certificates = [der[: peek(der)] for _, _, der in _blocks(text, "CERTIFICATE")]
    except ValueError as error:
        raise ValueError(f"a certificate is damaged: {error}") from None
    if not certificates:
        raise ValueError("it has no line BEGIN CERTIFICATE")
    return certificates


def private_key_in(text: str, password: str | None) -> Any:
    """Return the first private key in `text`. Raises ValueError, whose message never quotes the text."""
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import load_pem_private_key

    try:
        label, cipher, der = next(_blocks(text, "PRIVATE KEY"))
    except StopIteration:
        raise ValueError("it has no line BEGIN PRIVATE KEY") from None
    except ValueError as error:
        raise ValueError(f"the private key is damaged: {error}") from None
    is_encrypted = bool(cipher) or label.startswith("ENCRYPTED")
    if is_encrypted and not password:
        raise ValueError("the private key is encrypted, and ssl.key.password is not set")
    headers = f"Proc-Type: 4,ENCRYPTED\nDEK-Info: {cipher}\n\n" if cipher else ""
    # Before version 45, cryptography parses with OpenSSL, which needs lines of 64 characters after such headers.
    lines = "\n".join(re.findall(".{1,64}", b64encode(der).decode()))
    clean = f"-----BEGIN {label}-----\n{headers}{lines}\n-----END {label}-----\n"
    try:
        return load_pem_private_key(clean.encode(), password.encode() if is_encrypted and password else None)
    except (ValueError, TypeError, UnsupportedAlgorithm):
        if not is_encrypted or not password:
            raise ValueError("the private key is damaged, or of an unknown type") from None
        if cipher:
            raise ValueError("ssl.key.password does not open the private key") from None
    return open_key(der, password)


def open_key(encrypted: bytes, password: str) -> Any:
    """Decrypt and load an EncryptedPrivateKeyInfo. Raises ValueError."""
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import load_der_private_key

    wrong = ValueError("ssl.key.password does not open the private key")
    try:
        plain = decrypt_key(encrypted, password)
    except WrongPasswordError:
        raise wrong from None
    except (KeyError, TypeError, AttributeError):  # asn1crypto parses lazily
        raise ValueError("the private key is damaged") from None
    try:
        return load_der_private_key(plain, None)
    except (ValueError, UnsupportedAlgorithm):  # a wrong password can give a valid padding
        raise wrong from None


def _blocks(text: str, kind: str) -> Iterator[tuple[str, str, bytes]]:
    """Yield (label, cipher, data) for each PEM block whose label ends in `kind`. Raises ValueError.

    `cipher` is set only for a block that is encrypted in OpenSSL's legacy format.
    """
    for block in _BLOCK.finditer(text.replace("\\r", "\r").replace("\\n", "\n")):  # line breaks may be escaped
        label = " ".join(block[1].split())
        if not label.endswith(kind):
            continue
        if not block[3]:
            raise ValueError(f"the line END {label} is missing")
        headers = _OPENSSL_HEADERS.search(block[2])
        data = _NOT_DATA.sub("", block[2][headers.end() if headers else 0 :]).rstrip("-")
        try:
            der = b64decode(data + "=" * (-len(data) % 4), validate=True)
        except (binascii.Error, ValueError):
            raise ValueError("it is not in base64") from None
        yield label, headers[1] if headers else "", der
