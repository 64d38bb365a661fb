"""Refuses the OAuth tokens and IAM signatures that the `expire_tokens` control has expired."""

from __future__ import annotations

import hashlib
from fnmatch import fnmatchcase
from functools import partial
from typing import TYPE_CHECKING

from klamm.runtime.reply import Reply, mapped
from klamm.server.security.sasl.exchange import BearerToken
from klamm.server.security.sasl.oauthbearer import InvalidTokenError, Token
from klamm.server.security.sasl.token_validation import decode_token, time_ms
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.server.broker import Broker
    from klamm.server.security.sasl.oauthbearer import Validate


class TokenExpiry(NamedTuple):
    """Expires the tokens that were issued before `time_ms` to the users who match the pattern `user`.

    `digests` identifies further tokens, whose `iat` claim is missing or in the future.
    """

    user: str
    time_ms: int
    digests: frozenset[bytes]

    def covers(self, principal: str, token: BearerToken) -> bool:
        is_older = token.issued_ms is not None and token.issued_ms < self.time_ms
        return is_user(principal, self.user) and (is_older or token.digest in self.digests)


def is_user(principal: str, pattern: str) -> bool:
    """Return whether a principal matches a pattern. For example, `User:alice` matches `a*` and `User:alice`."""
    return fnmatchcase(principal.removeprefix("User:"), pattern.removeprefix("User:"))


def validate_unexpired(broker: Broker, validate: Validate, text: str) -> Token | Reply[Token]:
    """Validate a token with `validate`, and also against the broker's `token_expiries`."""
    return mapped(validate(text), partial(_unexpired_jwt, broker, text))


def _unexpired_jwt(broker: Broker, text: str, token: Token) -> Token:
    bearer = BearerToken(time_ms(decode_token(text)[1], "iat"), hashlib.sha256(text.encode()).digest())
    return unexpired(broker, token, bearer)


def unexpired(broker: Broker, token: Token, bearer: BearerToken) -> Token:
    """Return `token` with `bearer`. Raises InvalidTokenError if one of the broker's `token_expiries` covers it."""
    if any(expiry.covers(token.principal, bearer) for expiry in broker.token_expiries):
        raise InvalidTokenError("the control expire_tokens has expired it")
    return token._replace(bearer=bearer)
