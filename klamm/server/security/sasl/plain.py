"""SASL/PLAIN (RFC 4616): names and passwords from `sasl.jaas.config`."""

from __future__ import annotations

import hmac
from collections.abc import Mapping

from klamm.server.security.sasl.exchange import AuthenticationError, Identity, wrong_credentials


class PlainExchange:
    """The server side of a PLAIN `Exchange`."""

    def __init__(self, passwords: Mapping[str, str]) -> None:
        self._passwords = passwords
        self.identity: Identity | None = None

    def respond(self, data: bytes) -> bytes:
        parts = data.decode("utf-8", "replace").split("\0")
        if len(parts) != 3:
            raise _refused(f"Invalid SASL/PLAIN response: expected 3 tokens, got {min(len(parts), 4)}")
        authorization_id, name, password = parts
        for value, what in ((name, "username"), (password, "password")):
            if not value:
                raise _refused(f"Authentication failed: {what} not specified")
        # An unknown name takes the same time as a wrong password.
        expected = self._passwords.get(name, "")
        is_equal = hmac.compare_digest(expected.encode(), password.encode())
        if not is_equal or name not in self._passwords:
            message = "Authentication failed: Invalid username or password"
            raise wrong_credentials(name if name in self._passwords else None, message, message)
        if authorization_id not in ("", name):
            raise _refused(
                "Authentication failed: Client requested an authorization id that is different from username"
            )
        self.identity = Identity(f"User:{name}")
        return b""


def _refused(message: str) -> AuthenticationError:
    return AuthenticationError(message, message)
