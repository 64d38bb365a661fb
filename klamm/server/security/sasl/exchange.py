"""The interface of SASL mechanisms."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from klamm.runtime.reply import Reply
from klamm.tuples import NamedTuple


class AuthenticationError(Exception):
    """A client is not authenticated. `message` is sent to it; None for the text that says nothing about the reason."""

    def __init__(self, reason: str, message: str | None = None) -> None:
        super().__init__(reason)
        self.message = message


class Identity(NamedTuple):
    """Who a client is: a principal such as `User:alice`."""

    principal: str
    expires_ms: int | None = None
    """The end of the credentials, in milliseconds since 1970."""
    is_token: bool = False
    """Whether a delegation token was used."""


class Exchange(Protocol):
    """One authentication of one client."""

    identity: Identity | None
    """None until the authentication is complete."""

    def respond(self, data: bytes) -> bytes | Reply[bytes]:
        """The response to the client's next message. Raises AuthenticationError."""
        ...


Mechanism = Callable[[], Exchange]
"""Begins an authentication."""
