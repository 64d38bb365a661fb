"""Writes a PKCS #12 trust store for Java.

Java trusts only certificates that have Oracle's attribute `trustedKeyUsage`. The `cryptography` package can write that
attribute only from version 45 on, and klamm must not force that version on the project beside it.
"""

from __future__ import annotations

import hashlib
import hmac
import secrets
from typing import Any, Final

from asn1crypto import pkcs12, x509
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from klamm.server.security.tls.encryption import derive_pkcs12_key

_MAC_KEY: Final = 3
"""The PKCS #12 key derivation id for a MAC key."""


def java_trust_store(certificate: bytes, alias: str, password: str, rounds: int) -> bytes:
    """Return a store that trusts one DER certificate. As in keytool's stores, AES-256 and HMAC-SHA256 protect it."""
    bag = {
        "bag_id": "cert_bag",
        "bag_value": {"cert_id": "x509", "cert_value": x509.Certificate.load(certificate)},
        "bag_attributes": [
            {"type": "friendly_name", "values": [alias]},
            {"type": "trusted_key_usage", "values": ["any_extended_key_usage"]},
        ],
    }
    content = {"version": "v0", "encrypted_content_info": _encrypt(pkcs12.SafeContents([bag]).dump(), password, rounds)}
    safes = pkcs12.AuthenticatedSafe([{"content_type": "encrypted_data", "content": content}]).dump()
    store = {
        "version": "v3",
        "auth_safe": {"content_type": "data", "content": safes},
        "mac_data": _mac(safes, password, rounds),
    }
    return bytes(pkcs12.Pfx(store).dump())


def _encrypt(data: bytes, password: str, rounds: int) -> dict[str, Any]:
    """Encrypt `data` with PBES2, and return the fields of an EncryptedContentInfo."""
    salt = secrets.token_bytes(16)
    iv = secrets.token_bytes(16)
    key = hashlib.pbkdf2_hmac("sha256", password.encode(), salt, rounds)
    encryptor = Cipher(algorithms.AES(key), modes.CBC(iv)).encryptor()
    padding = 16 - len(data) % 16
    derivation = {"salt": {"specified": salt}, "iteration_count": rounds, "prf": {"algorithm": "sha256"}}
    scheme = {
        "key_derivation_func": {"algorithm": "pbkdf2", "parameters": derivation},
        "encryption_scheme": {"algorithm": "aes256_cbc", "parameters": iv},
    }
    return {
        "content_type": "data",
        "content_encryption_algorithm": {"algorithm": "pbes2", "parameters": scheme},
        "encrypted_content": encryptor.update(data + bytes([padding]) * padding) + encryptor.finalize(),
    }


def _mac(data: bytes, password: str, rounds: int) -> dict[str, Any]:
    """Return the fields of a MacData."""
    salt = secrets.token_bytes(16)
    key = derive_pkcs12_key("sha256", password, salt, rounds, _MAC_KEY, size=32)
    mac = {"digest_algorithm": {"algorithm": "sha256"}, "digest": hmac.digest(key, data, "sha256")}
    return {"mac": mac, "mac_salt": salt, "iterations": rounds}
