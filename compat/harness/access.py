"""TLS and SASL (PLAIN, SCRAM) for the kit's connections to a broker that it did not start."""

from __future__ import annotations

import hashlib
import hmac
import secrets
import ssl
from base64 import b64decode, b64encode
from typing import Final, NamedTuple

from compat.harness.bounded_wire import BoundedWire
from klamm.client.sasl_login import SCRAM_HASHES, scram_proof
from klamm.kproto.errors import ProtocolError
from klamm.kproto.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from klamm.kproto.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from klamm.testing.wire import WireClient

SCRAM: Final = SCRAM_HASHES
MECHANISMS: Final = ("PLAIN", *SCRAM)


class Access(NamedTuple):
    """The TLS and SASL settings for a connection. `tls` is None without TLS, and `mechanism` is "" without SASL."""

    tls: ssl.SSLContext | None = None
    mechanism: str = ""
    username: str = ""
    password: str = ""


OPEN: Final = Access()
_LOGIN_TIMEOUT_S: Final = 5.0


def connect(bootstrap: str, timeout_s: float, client_id: str, access: Access = OPEN) -> BoundedWire:
    """Connect and authenticate. Raises PermissionError if the broker refuses the credentials."""
    wire = BoundedWire(bootstrap, timeout_s, client_id, access.tls)
    try:
        if access.mechanism:
            _authenticate(wire, access)
    except BaseException:
        wire.close()
        raise
    return wire


def accepts_repeated_nonce(bootstrap: str, access: Access) -> bool | None:
    """Return whether the server accepts a SCRAM login as librdkafka sent it before 2.6.1.

    Those releases repeat the client nonce in front of the server's nonce in the final message, which Kafka 4 rejects.
    Returns None if the credentials are not for SCRAM, or if the login fails before that message.
    """
    if access.mechanism not in SCRAM:
        return None
    nonce, is_final = secrets.token_urlsafe(24), False
    first = _first_message(access, nonce)
    try:
        with BoundedWire(bootstrap, _LOGIN_TIMEOUT_S, "compat-old-librdkafka", access.tls) as wire:
            _handshake(wire, access)
            challenge = _say(wire, f"n,,{first}".encode()).decode()
            final, is_final = _final_with_repeated_nonce(access, nonce, first, challenge), True
            return _say(wire, final.encode()).startswith(b"v=")
    except (OSError, ProtocolError, KeyError, ValueError) as error:
        return False if is_final and not isinstance(error, TimeoutError) else None


def _final_with_repeated_nonce(access: Access, nonce: str, first: str, challenge: str) -> str:
    """Build the final SCRAM message with the client nonce repeated, and a proof that matches it.

    `scram_proof` cannot be used, because it builds only correct messages.
    """
    algorithm, parts = SCRAM[access.mechanism], dict(part.split("=", 1) for part in challenge.split(","))
    salted = hashlib.pbkdf2_hmac(algorithm, access.password.encode(), b64decode(parts["s"]), int(parts["i"]))
    key, unproven = hmac.digest(salted, b"Client Key", algorithm), f"c=biws,r={nonce}{parts['r']}"
    mask = hmac.digest(hashlib.new(algorithm, key).digest(), f"{first},{challenge},{unproven}".encode(), algorithm)
    return f"{unproven},p={b64encode(bytes(a ^ b for a, b in zip(key, mask, strict=True))).decode()}"


def _first_message(access: Access, nonce: str) -> str:
    return f"n={access.username.replace('=', '=3D').replace(',', '=2C')},r={nonce}"


def _handshake(wire: WireClient, access: Access) -> None:
    answer = wire.ask(SaslHandshakeRequest(mechanism=access.mechanism), 1, SaslHandshakeResponse)
    if answer.error_code:
        raise PermissionError(f"SASL {access.mechanism} is refused; the broker knows {', '.join(answer.mechanisms)}")


def _authenticate(wire: WireClient, access: Access) -> None:
    _handshake(wire, access)
    if access.mechanism == "PLAIN":
        _say(wire, f"\0{access.username}\0{access.password}".encode())
    else:
        _scram(wire, access)


def _say(wire: WireClient, data: bytes) -> bytes:
    answer = wire.ask(SaslAuthenticateRequest(auth_bytes=data), 1, SaslAuthenticateResponse)
    if answer.error_code:
        raise PermissionError(f"SASL: error {answer.error_code}, {answer.error_message}")
    return bytes(answer.auth_bytes)


def _scram(wire: WireClient, access: Access) -> None:
    """Log in as RFC 5802 describes, without channel binding."""
    first = _first_message(access, secrets.token_urlsafe(24))
    challenge = _say(wire, f"n,,{first}".encode()).decode()
    try:
        proof, signature = scram_proof(SCRAM[access.mechanism], access.password, first, challenge)
        final = dict(part.split("=", 1) for part in _say(wire, proof.encode()).decode().split(","))
    except (KeyError, ValueError):
        raise PermissionError("SASL: the broker sent a malformed SCRAM message") from None
    if not hmac.compare_digest(final.get("v", ""), signature):
        raise PermissionError("SASL: the broker does not know the password either")
