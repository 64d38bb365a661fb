"""SASL/OAUTHBEARER (RFC 7628, KIP-255): the client sends a token, which a `Validate` function checks."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable
from typing import Final

from klamm.runtime.reply import Reply
from klamm.server.security.sasl.exchange import AuthenticationError, BearerToken, Identity
from klamm.tuples import NamedTuple

log = logging.getLogger(__name__)

_FIRST: Final = re.compile(
    r"n,(?:a=(?P<wanted>(?:[\x01-\x2b\x2d-\x3c\x3e-\x7f]|=2C|=3D)+))?,\x01"
    r"(?P<pairs>(?:[A-Za-z]+=[\x21-\x7e \t\r\n]+\x01)*)\x01"
)
_AUTH: Final = re.compile(r"(?P<scheme>\w+) +(?P<token>[-_~+/.a-zA-Z0-9]+=*)")


class InvalidTokenError(Exception):
    """Raised for a rejected token. If the token's only fault is a missing scope, `scope` is that scope."""

    def __init__(self, reason: str, scope: str | None = None) -> None:
        super().__init__(reason)
        self.scope = scope


class Token(NamedTuple):
    principal: str
    """The user name, without the `User:` prefix."""
    expires_ms: int
    bearer: BearerToken | None = None


Validate = Callable[[str], Token | Reply[Token]]
"""A function that validates a token.

If the token is invalid, the function either raises InvalidTokenError or returns a reply that resolves with that error.
"""


class OAuthBearerExchange:
    """The server side of an OAUTHBEARER `Exchange`."""

    def __init__(self, validate: Validate) -> None:
        self._validate = validate
        self._refusal = self.refusal = ""
        """Why the token was refused. The client is told only the status."""
        self.identity: Identity | None = None

    def respond(self, data: bytes) -> bytes | Reply[bytes]:
        if self._refusal:
            raise AuthenticationError(self._refusal, self._refusal, self.refusal)
        first = _FIRST.fullmatch(data.decode("utf-8", "replace"))
        if first is None:
            raise AuthenticationError("Invalid OAUTHBEARER client first message")
        pairs = dict(pair.split("=", 1) for pair in first["pairs"].split("\x01") if pair)
        auth = _AUTH.fullmatch(pairs.get("auth", ""))
        if auth is None or auth["scheme"].lower() != "bearer":
            raise AuthenticationError("Invalid OAUTHBEARER client first message: it has no bearer token")
        authorization_id = first["wanted"] or ""
        try:
            token = self._validate(auth["token"])
        except InvalidTokenError as error:
            return self._refuse(error)
        if not isinstance(token, Reply):
            return self._accept(token, authorization_id)
        later: Reply[bytes] = Reply()

        def resolved(outcome: Token | Exception) -> None:
            try:
                if isinstance(outcome, InvalidTokenError):
                    later.resolve(self._refuse(outcome))
                else:
                    later.resolve(
                        outcome if isinstance(outcome, Exception) else self._accept(outcome, authorization_id)
                    )
            except AuthenticationError as error:
                later.resolve(error)

        token.then(resolved)
        return later

    def _accept(self, token: Token, authorization_id: str) -> bytes:
        if authorization_id not in ("", token.principal):
            reason = (
                f"Authentication failed: Client requested an authorization id ({authorization_id}) that is different "
                f"from the token's principal name ({token.principal})"
            )
            raise AuthenticationError(reason, reason)
        self.identity = Identity(f"User:{token.principal}", token.expires_ms, bearer=token.bearer)
        return b""

    def _refuse(self, error: InvalidTokenError) -> bytes:
        """Return the SASL challenge that reports an invalid token.

        Authentication fails only after the client has acknowledged this challenge.
        """
        log.info("a token is refused: %s", error)
        self.refusal = f"invalid token ({error})"
        status = "invalid_token" if error.scope is None else "insufficient_scope"
        scope = "" if error.scope is None else f', "scope":"{error.scope}"'
        self._refusal = f'{{"status":"{status}"{scope}}}'
        return self._refusal.encode()
