"""TLS and SASL (PLAIN, SCRAM) for the kit's connections to a broker that it did not start."""

from __future__ import annotations

import hmac
import secrets
import ssl
from typing import Final, NamedTuple

from compat.harness.bounded_wire import BoundedWire
from klamm.client.sasl_login import SCRAM_HASHES, scram_proof
from klamm.kproto.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from klamm.kproto.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from klamm.testing.wire import WireClient

SCRAM: Final = SCRAM_HASHES
MECHANISMS: Final = ("PLAIN", *SCRAM)


class Access(NamedTuple):
    """Credentials. `tls`: None for plain text; `mechanism`: "" for no SASL."""

    tls: ssl.SSLContext | None = None
    mechanism: str = ""
    username: str = ""
    password: str = ""


OPEN: Final = Access()


def connect(bootstrap: str, timeout_s: float, client_id: str, access: Access = OPEN) -> BoundedWire:
    """A connection that has authenticated. Raises PermissionError when the broker refuses the credentials."""
    wire = BoundedWire(bootstrap, timeout_s, client_id, access.tls)
    try:
        if access.mechanism:
            _authenticate(wire, access)
    except BaseException:
        wire.close()
        raise
    return wire


def _authenticate(wire: WireClient, access: Access) -> None:
    answer = wire.ask(SaslHandshakeRequest(mechanism=access.mechanism), 1, SaslHandshakeResponse)
    if answer.error_code:
        raise PermissionError(f"SASL {access.mechanism} is refused; the broker knows {', '.join(answer.mechanisms)}")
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
    """RFC 5802, without channel binding."""
    name = access.username.replace("=", "=3D").replace(",", "=2C")
    first = f"n={name},r={secrets.token_urlsafe(24)}"
    challenge = _say(wire, f"n,,{first}".encode()).decode()
    try:
        proof, signature = scram_proof(SCRAM[access.mechanism], access.password, first, challenge)
        final = dict(part.split("=", 1) for part in _say(wire, proof.encode()).decode().split(","))
    except (KeyError, ValueError):
        raise PermissionError("SASL: the broker sent a malformed SCRAM message") from None
    if not hmac.compare_digest(final.get("v", ""), signature):
        raise PermissionError("SASL: the broker does not know the password either")
