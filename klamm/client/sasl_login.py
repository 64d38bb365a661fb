"""The client side of SASL: PLAIN and SCRAM."""

from __future__ import annotations

import hashlib
import hmac
from base64 import b64decode, b64encode
from collections.abc import Awaitable, Callable
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final, Protocol

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.sasl_authenticate import SaslAuthenticateRequest
from klamm.kproto.messages.sasl_handshake import SaslHandshakeRequest
from klamm.runtime.entropy import SystemEntropy

if TYPE_CHECKING:
    from klamm.kproto.schema import Message

Ask = Callable[["Message", int], Awaitable[Any]]
"""A function that sends a request in the given version and returns the response. Raises KafkaError."""

PLAIN: Final = "PLAIN"
SCRAM_HASHES: Final = {"SCRAM-SHA-256": "sha256", "SCRAM-SHA-512": "sha512"}
_ITERATIONS_MIN, _ITERATIONS_MAX = 4096, 1_000_000
"""The range of SCRAM iteration counts that the client accepts from a server.

With a lower count, a malicious server could crack the password. With a higher count, the server could stall the client.
"""
_HANDSHAKE_VERSION, _AUTHENTICATE_VERSION = 1, 2


class Login(Protocol):
    """Authenticates connections."""

    async def authenticate(self, ask: Ask) -> int:
        """Authenticate a connection, and return the session lifetime in ms (0: unlimited). Raises KafkaError."""
        ...


class SaslLogin:
    """Logs in with a user name and password, using PLAIN or SCRAM."""

    def __init__(self, mechanism: str, username: str, password: str, *, is_token: bool = False) -> None:
        """Store the credentials. With `is_token`, they are a delegation token's id and its base64-encoded HMAC."""
        if mechanism != PLAIN and mechanism not in SCRAM_HASHES:
            raise ValueError(f"the SASL mechanism {mechanism} is not available for clients")
        self._mechanism, self._username, self._password = mechanism, username, password
        self._extension = ",tokenauth=true" if is_token else ""

    async def authenticate(self, ask: Ask) -> int:
        """Authenticate a connection, and return the session lifetime in ms (0: unlimited). Raises KafkaError."""
        await choose(ask, self._mechanism)
        if self._mechanism == PLAIN:
            response = await send(ask, f"\0{self._username}\0{self._password}".encode())
        else:
            response = await self._scram(ask, SCRAM_HASHES[self._mechanism])
        return int(response.session_lifetime_ms)

    async def _scram(self, ask: Ask, algorithm: str) -> Any:
        """Run a SCRAM exchange (RFC 5802) without channel binding."""
        name = self._username.replace("=", "=3D").replace(",", "=2C")
        nonce = SystemEntropy().uuid().hex()
        first = f"n={name},r={nonce}{self._extension}"
        challenge = bytes((await send(ask, f"n,,{first}".encode())).auth_bytes).decode("utf-8", "replace")
        try:
            parts = dict(part.split("=", 1) for part in challenge.split(","))
            server_nonce, _, iterations = parts["r"], b64decode(parts["s"]), int(parts["i"])
        except (KeyError, ValueError):
            raise KafkaError(errors.SASL_AUTHENTICATION_FAILED, "invalid SCRAM message from the server") from None
        if not server_nonce.startswith(nonce) or not _ITERATIONS_MIN <= iterations <= _ITERATIONS_MAX:
            reason = f"the server's SCRAM message has another nonce, or {iterations} iterations"
            raise KafkaError(errors.SASL_AUTHENTICATION_FAILED, reason)
        proof, signature = scram_proof(algorithm, self._password, first, challenge)
        response = await send(ask, proof.encode())
        if not hmac.compare_digest(bytes(response.auth_bytes), f"v={signature}".encode()):
            raise KafkaError(errors.SASL_AUTHENTICATION_FAILED, "the server has not proved that it knows the password")
        return response


def scram_proof(algorithm: str, password: str, first: str, challenge: str) -> tuple[str, str]:
    """Return the client-final message, and the base64 signature that the server must respond with."""
    parts = dict(part.split("=", 1) for part in challenge.split(","))
    salted = _salted(algorithm, password, parts["s"], int(parts["i"]))
    client_key = hmac.digest(salted, b"Client Key", algorithm)
    unproven = f"c=biws,r={parts['r']}"
    signed = f"{first},{challenge},{unproven}".encode()
    mask = hmac.digest(hashlib.new(algorithm, client_key).digest(), signed, algorithm)
    proof = b64encode(bytes(a ^ b for a, b in zip(client_key, mask, strict=True))).decode()
    signature = hmac.digest(hmac.digest(salted, b"Server Key", algorithm), signed, algorithm)
    return f"{unproven},p={proof}", b64encode(signature).decode()


@lru_cache(maxsize=8)
def _salted(algorithm: str, password: str, salt: str, iterations: int) -> bytes:
    """Derive the salted password. It is cached because it takes milliseconds and is the same for each connection."""
    return hashlib.pbkdf2_hmac(algorithm, password.encode(), b64decode(salt), iterations)


async def choose(ask: Ask, mechanism: str) -> None:
    """Send the SaslHandshake. Raises KafkaError if the server has not enabled the mechanism."""
    response = await ask(SaslHandshakeRequest(mechanism=mechanism), _HANDSHAKE_VERSION)
    if response.error_code:
        known = ", ".join(response.mechanisms)
        raise KafkaError(response.error_code, f"{mechanism} is not enabled there; {known} are")


async def send(ask: Ask, data: bytes) -> Any:
    """Send one SaslAuthenticate request and return the response. Raises KafkaError if the server rejects it."""
    response = await ask(SaslAuthenticateRequest(auth_bytes=data), _AUTHENTICATE_VERSION)
    if response.error_code:
        raise KafkaError(response.error_code, response.error_message)
    return response
