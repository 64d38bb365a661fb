"""SASL/SCRAM (RFC 5802, RFC 7677). The server stores no passwords, only keys that are derived from them."""

from __future__ import annotations

import hashlib
import hmac
import re
from base64 import b64decode, b64encode
from collections.abc import Callable
from typing import Final

from klamm.metadata.scram_keys import HASHES, ITERATIONS_MIN
from klamm.server.security.sasl.exchange import AuthenticationError, Identity, wrong_credentials
from klamm.tuples import NamedTuple

_DIGITS: Final = b"0123456789abcdefghijklmnopqrstuvwxyz"
_NAME: Final = r"(?:[\x01-\x2b\x2d-\x3c\x3e-\x7f]|=2C|=3D|[^\x00-\x7f])+"
_VALUE: Final = r"[\x01-\x2b\x2d-\x7f]+"
_NONCE: Final = r"[\x21-\x2b\x2d-\x7e]+"
_BASE64: Final = r"(?:[a-zA-Z0-9/+]{4})*(?:[a-zA-Z0-9/+]{3}=|[a-zA-Z0-9/+]{2}==)?"
_EXTENSIONS: Final = rf"(?:,[A-Za-z]+={_VALUE})*"
_FIRST: Final = re.compile(
    rf"n,(?:a=(?P<wanted>{_NAME}))?,(?P<bare>(?:m={_VALUE},)?n=(?P<name>{_NAME}),r=(?P<nonce>{_NONCE})"
    rf"(?P<extensions>{_EXTENSIONS}))"
)
_FINAL: Final = re.compile(
    rf"(?P<unproven>c=(?P<binding>{_BASE64}),r=(?P<nonce>{_NONCE}){_EXTENSIONS}),p=(?P<proof>{_BASE64})"
)


class Credential(NamedTuple):
    """A SCRAM credential: the salt, keys and iteration count that the server stores instead of a password."""

    salt: bytes
    stored_key: bytes
    server_key: bytes
    iterations: int
    identity: Identity


class ScramExchange:
    """The server side of a SCRAM `Exchange`. `credential(name, is_token)` returns None for an unknown user."""

    def __init__(
        self,
        mechanism: int,
        credential: Callable[[str, bool], Credential | None],
        nonce: Callable[[], str],
        secret: bytes,
        usual: Callable[[], tuple[bytes, int]] = lambda: (bytes(16), ITERATIONS_MIN),
    ) -> None:
        """Start an exchange.

        Unknown users get fake credentials, so that a client cannot find out which users exist. The fake salts are
        derived from `secret`, so that they stay the same between attempts, as real salts do. The callback `usual`
        returns a real user's salt and iteration count, which the fake credentials imitate.
        """
        self._usual = usual
        self._hash, self._credential_of, self._new_nonce = HASHES[mechanism], credential, nonce
        self._secret = secret
        self._credential: Credential | None = None
        self._is_known = False
        self._nonce = self._messages = ""
        self.identity: Identity | None = None

    def respond(self, data: bytes) -> bytes:
        message = data.decode("utf-8", "replace")
        if self._credential is None:
            return self._begin(message)
        return self._finish(message, self._credential)

    def _begin(self, message: str) -> bytes:
        first = _FIRST.fullmatch(message)
        if first is None:
            raise AuthenticationError("Invalid SCRAM client first message format")
        name = first["name"].replace("=2C", ",").replace("=3D", "=")
        extensions = dict(part.split("=", 1) for part in first["extensions"].split(",")[1:])
        is_token = extensions.get("tokenauth", "").lower() == "true"
        # Checked before the user lookup, so it reveals nothing.
        if first["wanted"] and first["wanted"] != first["name"]:
            reason = "Authentication failed: Client requested an authorization id that is different from username"
            raise AuthenticationError(reason, reason)
        credential = self._credential_of(name, is_token)
        self._is_known = credential is not None
        self._credential = credential or self._unknown(name)
        self._nonce = first["nonce"] + self._new_nonce()
        salt = b64encode(self._credential.salt).decode()
        response = f"r={self._nonce},s={salt},i={self._credential.iterations}"
        self._messages = f"{first['bare']},{response}"
        return response.encode()

    def _finish(self, message: str, credential: Credential) -> bytes:
        final = _FINAL.fullmatch(message)
        if final is None:
            raise AuthenticationError("Invalid SCRAM client final message format")
        if final["nonce"] != self._nonce:
            raise AuthenticationError("Invalid client nonce in the final client message.")
        signed = f"{self._messages},{final['unproven']}".encode()
        signature, proof = self._sign(credential.stored_key, signed), b64decode(final["proof"])
        if len(proof) != len(signature):
            raise AuthenticationError("Invalid client credentials")
        client_key = bytes(a ^ b for a, b in zip(signature, proof, strict=True))
        is_equal = hmac.compare_digest(hashlib.new(self._hash, client_key).digest(), credential.stored_key)
        if not is_equal or not self._is_known:
            name = credential.identity.principal.partition(":")[2] if self._is_known else None
            raise wrong_credentials(name, "Invalid client credentials")
        self.identity = credential.identity
        return b"v=" + b64encode(self._sign(credential.server_key, signed))

    def _sign(self, key: bytes, message: bytes) -> bytes:
        return hmac.digest(key, message, self._hash)

    def _unknown(self, name: str) -> Credential:
        """Return a fake credential, so that an unknown user looks like a wrong password."""
        seed = self._sign(self._secret, name.encode())
        real_salt, iterations = self._usual()
        salt = (seed * (len(real_salt) // len(seed) + 1))[: len(real_salt)]
        if real_salt.isalnum():  # Kafka's tools generate alphanumeric salts
            salt = bytes(_DIGITS[byte % len(_DIGITS)] for byte in salt)
        return Credential(salt, seed, seed, iterations, Identity(""))
