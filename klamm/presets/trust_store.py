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
    salt, iv = secrets.token_bytes(16), secrets.token_bytes(16)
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
    """Return the fields of a MacData. Its key is the first block of the derivation in RFC 7292, appendix B.2."""
    salt = secrets.token_bytes(16)
    parts = bytes([_MAC_KEY]), salt, f"{password}\0".encode("utf-16-be")
    key = b"".join((part * 64)[: -(-len(part) // 64) * 64] for part in parts)  # each fills whole blocks of 64 bytes
    for _ in range(rounds):
        key = hashlib.sha256(key).digest()
    mac = {"digest_algorithm": {"algorithm": "sha256"}, "digest": hmac.digest(key, data, "sha256")}
    return {"mac": mac, "mac_salt": salt, "iterations": rounds}
