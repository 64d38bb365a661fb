"""The interface of SASL mechanisms."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from klamm.runtime.reply import Reply
from klamm.tuples import NamedTuple


class AuthenticationError(Exception):
    """Raised when authentication fails.

    `message` is sent to the client. If it is None, the client gets a generic message instead.
    """

    def __init__(self, reason: str, message: str | None = None) -> None:
        super().__init__(reason)
        self.message = message


class BearerToken(NamedTuple):
    """What identifies an OAuth token without revealing it. `issued_ms` is its `iat` claim, if it has one."""

    issued_ms: int | None
    digest: bytes


class Identity(NamedTuple):
    """An authenticated client's identity, with a principal such as `User:alice`."""

    principal: str
    expires_ms: int | None = None
    """When the credentials expire, as a Unix time in milliseconds."""
    is_token: bool = False
    """Whether a delegation token was used."""
    bearer: BearerToken | None = None
    """The OAuth token that was used, if any."""


class Exchange(Protocol):
    """The server side of one client's SASL exchange."""

    identity: Identity | None
    """The client's identity, or None until authentication is complete."""

    def respond(self, data: bytes) -> bytes | Reply[bytes]:
        """Return the response to the client's next message. Raises AuthenticationError."""
        ...


Mechanism = Callable[[], Exchange]
"""A factory that starts a new exchange."""
