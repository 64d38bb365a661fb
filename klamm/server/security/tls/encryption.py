"""Decrypts the password-protected private keys and certificates in Java's key stores.

The `cryptography` package provides the ciphers. This module is needed because that package lacks some of Java's
encryption schemes, and does not expose the attributes of store entries.
"""

from __future__ import annotations

import hashlib
import hmac
from typing import Any, Final

from klamm.server.security.tls.rc2 import decrypt_rc2

_JKS: Final = "1.3.6.1.4.1.42.2.17.1.1"
_JCEKS: Final = "1.3.6.1.4.1.42.2.19.1"
_SHA1_BYTES: Final = 20
_KEY, _IV = 1, 2
"""The PKCS #12 key derivation ids for a key and an IV."""


class WrongPasswordError(ValueError):
    def __init__(self) -> None:
        super().__init__("the password is wrong")


def decrypt_key(encrypted: bytes, password: str) -> bytes:
    """Decrypt an EncryptedPrivateKeyInfo to plain PKCS #8. Raises ValueError."""
    from asn1crypto.keys import EncryptedPrivateKeyInfo

    info = EncryptedPrivateKeyInfo.load(encrypted)
    return decrypt(info["encryption_algorithm"], info["encrypted_data"].native, password)


def decrypt(scheme: Any, data: bytes, password: str) -> bytes:
    """Decrypt `data` with `scheme`, an asn1crypto EncryptionAlgorithm. Raises ValueError."""
    name = scheme["algorithm"].native
    if name == _JKS:
        return _decrypt_jks(data, password)
    if name == _JCEKS:
        salt, rounds = scheme["parameters"].native.values()
        derived = b"".join(_repeated("md5", half, password.encode(), rounds) for half in (salt[:4], salt[4:]))
        return _decrypt_blocks("tripledes", derived[:24], derived[24:], data)
    if name == "pbes2" and scheme.kdf == "pbkdf2" and scheme.encryption_mode == "cbc":
        rounds, size = scheme.kdf_iterations, scheme.key_length
        key = hashlib.pbkdf2_hmac(scheme.kdf_hmac, password.encode(), scheme.kdf_salt, rounds, size)
        return _decrypt_blocks(scheme.encryption_cipher, key, scheme.encryption_iv, data)
    if name.startswith("pkcs12_"):
        key, iv = _derive(scheme, password, _KEY, scheme.key_length), _derive(scheme, password, _IV, 8)
        return _decrypt_blocks(scheme.encryption_cipher, key, iv, data)
    raise ValueError(f"the encryption {name} is not available")


def _decrypt_blocks(cipher: str, key: bytes, iv: bytes, data: bytes) -> bytes:
    from cryptography.hazmat.decrepit.ciphers.algorithms import TripleDES
    from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

    if cipher == "rc2":
        padded = decrypt_rc2(key, iv, data)
    elif cipher in ("aes", "tripledes"):
        algorithm = algorithms.AES(key) if cipher == "aes" else TripleDES((key * 2)[:24])
        padded = Cipher(algorithm, modes.CBC(iv)).decryptor().update(data)
    else:
        raise ValueError(f"the cipher {cipher} is not available")
    count = padded[-1] if padded else 0
    if not count or padded[-count:] != bytes([count]) * count:
        raise WrongPasswordError
    return padded[:-count]


def _derive(scheme: Any, password: str, purpose: int, size: int) -> bytes:
    return derive_pkcs12_key("sha1", password, scheme.kdf_salt, scheme.kdf_iterations, purpose, size)


def derive_pkcs12_key(algorithm: str, password: str, salt: bytes, rounds: int, purpose: int, size: int) -> bytes:
    """Derive key material from a password as in RFC 7292, appendix B.2. `algorithm` is "sha1" or "sha256"."""
    parts = salt, f"{password}\0".encode("utf-16-be")
    source = b"".join((part * 64)[: -(-len(part) // 64) * 64] for part in parts)
    derived = b""
    while len(derived) < size:
        digest = _repeated(algorithm, bytes([purpose]) * 64 + source, b"", rounds)
        derived += digest
        step = int.from_bytes((digest * 4)[:64]) + 1
        blocks = (int.from_bytes(source[start : start + 64]) for start in range(0, len(source), 64))
        source = b"".join(((block + step) % 2**512).to_bytes(64) for block in blocks)
    return derived[:size]


def _repeated(algorithm: str, data: bytes, suffix: bytes, rounds: int) -> bytes:
    new = getattr(hashlib, algorithm)
    for _ in range(rounds):
        data = new(data + suffix).digest()
    return data


def _decrypt_jks(data: bytes, password: str) -> bytes:
    salt, body, digest = data[:_SHA1_BYTES], data[_SHA1_BYTES:-_SHA1_BYTES], data[-_SHA1_BYTES:]
    secret, stream, block = password.encode("utf-16-be"), b"", salt
    while len(stream) < len(body):
        block = hashlib.sha1(secret + block).digest()
        stream += block
    key = bytes(a ^ b for a, b in zip(body, stream, strict=False))
    if not hmac.compare_digest(hashlib.sha1(secret + key).digest(), digest):
        raise WrongPasswordError
    return key
