"""The interface of SASL mechanisms."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from klamm.runtime.reply import Reply
from klamm.tuples import NamedTuple


class AuthenticationError(Exception):
    """Raised when authentication fails.

    `message` is sent to the client. If it is None, the client gets a generic message instead. `detail` is for
    the report of a failed test only, so it may tell an unknown user from a wrong password. It must not quote what the
    client has sent: an unknown user name may be a password.
    """

    def __init__(self, reason: str, message: str | None = None, detail: str = "") -> None:
        super().__init__(reason)
        self.message, self.detail = message, detail
        self.user: str | None = None
        """The existing user whose password was wrong."""


def wrong_credentials(known_name: str | None, reason: str, message: str | None = None) -> AuthenticationError:
    """Return the error for a login with a wrong password, or with an unknown user if `known_name` is None."""
    detail = "no such user for this mechanism" if known_name is None else f"wrong password for the user {known_name}"
    error = AuthenticationError(reason, message, detail)
    error.user = known_name
    return error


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
