"""Validates the tokens of SASL/OAUTHBEARER: unsecured ones, for tests, and signed ones."""

from __future__ import annotations

import json
import logging
from base64 import urlsafe_b64decode
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.runtime.reply import Reply
from klamm.server.security.sasl.key_set import Keys, key_for, verify
from klamm.server.security.sasl.oauthbearer import InvalidTokenError, Token
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock
    from klamm.runtime.runtime import Runtime

log = logging.getLogger(__name__)

_SHOWN_MAX: Final = 100
"""The maximum number of characters of a claim that are logged."""


def decode_token(text: str) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return a token's header and claims without verifying them. Raises InvalidTokenError."""
    parts = text.split(".")
    try:
        header, claims = (json.loads(urlsafe_b64decode(part + "=" * (-len(part) % 4))) for part in parts[:-1])
    except (ValueError, RecursionError):
        header = claims = None
    if not isinstance(header, dict) or not isinstance(claims, dict):
        raise InvalidTokenError("it is not a JSON Web Token")
    return header, claims


def time_ms(claims: Mapping[str, Any], name: str) -> int | None:
    """Return a time claim in milliseconds, or None if it is missing. Raises InvalidTokenError."""
    seconds = claims.get(name)
    if seconds is None:
        return None
    if isinstance(seconds, bool) or not isinstance(seconds, int | float) or not abs(seconds) < 2**63 / 1000:
        raise _wrong(claims, name, "a time in seconds")
    return round(seconds * 1000)


def _wrong(claims: Mapping[str, Any], name: str, expected: str) -> InvalidTokenError:
    actual = "missing" if claims.get(name) is None else repr(claims[name])[:_SHOWN_MAX]
    return InvalidTokenError(f"the claim {name} is {actual}; expected {expected}")


def _name(claims: Mapping[str, Any], claim: str) -> str:
    name = claims.get(claim)
    if not isinstance(name, str) or not name.strip():
        raise _wrong(claims, claim, "the name of the user")
    return name


def _expiry_ms(claims: Mapping[str, Any], earliest_ms: int) -> int:
    expires_ms = time_ms(claims, "exp")
    if expires_ms is None or expires_ms <= earliest_ms:
        raise _wrong(claims, "exp", f"an expiration time after {earliest_ms // 1000}")
    return expires_ms


class UnsecuredTokens:
    """Validates unsigned tokens, which anyone can create. `options` are the options of the JAAS login module."""

    def __init__(self, clock: Clock, options: Mapping[str, str]) -> None:
        """Parse the options. Raises ValueError."""
        self._clock = clock
        self._principal = options.get("unsecuredValidatorPrincipalClaimName", "").strip() or "sub"
        self._scope = options.get("unsecuredValidatorScopeClaimName", "").strip() or "scope"
        self._required = options.get("unsecuredValidatorRequiredScope", "").split()
        skew_ms = options.get("unsecuredValidatorAllowableClockSkewMs", "").strip() or "0"
        if not skew_ms.isdecimal():
            raise ValueError("an unsecuredValidatorAllowableClockSkewMs of at least 0")
        self._skew_ms = int(skew_ms)

    def __call__(self, text: str) -> Token:
        header, claims = decode_token(text)
        if header.get("alg") != "none" or not text.endswith("."):
            raise InvalidTokenError("it is signed, but this listener has no validator for signed tokens")
        name, now_ms = _name(claims, self._principal), self._clock.time_ms()
        expires_ms, issued_ms = _expiry_ms(claims, now_ms - self._skew_ms), time_ms(claims, "iat") or 0
        if issued_ms > now_ms + self._skew_ms or expires_ms <= issued_ms:
            raise _wrong(claims, "iat", "a time in the past, and before exp")
        scopes = claims.get(self._scope, [])
        if isinstance(scopes, int | float):
            raise _wrong(claims, self._scope, "a string or a list")
        # As in Kafka, a string is a single scope even if it contains spaces.
        known = [str(scope).strip() for scope in (scopes if isinstance(scopes, list) else [scopes])]
        if missing := [scope for scope in self._required if scope not in known]:
            raise InvalidTokenError(f"the claim {self._scope} lacks {missing[0]}", f"[{', '.join(self._required)}]")
        return Token(name, expires_ms)


class TokenRules(NamedTuple):
    """The `sasl.oauthbearer.*` settings for signed tokens.

    If `audience` or `issuer` is unset, any value is accepted.
    """

    audience: tuple[str, ...] = ()
    issuer: str | None = None
    skew_s: int = 30
    principal_claim: str = "sub"
    scope_claim: str = "scope"
    refresh_ms: float = 3_600_000
    retry_ms: float = 100

    def check(self, claims: Mapping[str, Any], now_ms: int) -> Token:
        """Validate a token's claims as Kafka's BrokerJwtValidator does. Raises InvalidTokenError."""
        expires_ms = _expiry_ms(claims, now_ms - self.skew_s * 1000)
        issued_ms, valid_ms = time_ms(claims, "iat"), time_ms(claims, "nbf") or 0
        if issued_ms is None or not 0 <= issued_ms <= expires_ms:  # iat may be in the future
            raise _wrong(claims, "iat", "a time before exp")
        if valid_ms > min(now_ms + self.skew_s * 1000, expires_ms):
            raise _wrong(claims, "nbf", "a time in the past, and before exp")
        for name in ("iss", "sub", "jti"):
            if not isinstance(claims.get(name), str | None):
                raise _wrong(claims, name, "a string")
        if self.issuer is not None and claims.get("iss") != self.issuer:
            raise _wrong(claims, "iss", f"the issuer {self.issuer}")
        if self.audience and not set(_strings(claims, "aud")) & set(self.audience):
            raise _wrong(claims, "aud", f"the audience {' or '.join(self.audience)}")
        scopes = [scope.strip() for scope in _strings(claims, self.scope_claim)]
        if "" in scopes or len(set(scopes)) != len(scopes):
            raise _wrong(claims, self.scope_claim, "scopes that are neither empty nor repeated")
        return Token(_name(claims, self.principal_claim).strip(), expires_ms)


def _strings(claims: Mapping[str, Any], name: str) -> list[str]:
    """Return a claim that is a string or a list of strings as a list. Other types give an empty list."""
    value = claims.get(name)
    if isinstance(value, str):
        return [value]
    values = value if isinstance(value, list) else []
    if not all(isinstance(each, str) for each in values):
        raise _wrong(claims, name, "strings")
    return values


class SignedTokens:
    """Validates tokens that are signed with one of the issuer's keys.

    The callback `read_keys` fetches these keys. It runs on a thread, and may raise ValueError.
    """

    def __init__(self, runtime: Runtime, rules: TokenRules, read_keys: Callable[[], Keys]) -> None:
        self._runtime, self._clock, self._rules, self._read_keys = runtime, runtime.clock, rules, read_keys
        self._keys: Keys = []
        self._read_ms = float("-inf")
        self._waiting: list[tuple[str, Reply[Token]]] = []

    def __call__(self, text: str) -> Token | Reply[Token]:
        is_known = key_for(decode_token(text)[0], self._keys) is not None
        if self._clock.monotonic_ms() - self._read_ms < (self._rules.refresh_ms if is_known else self._rules.retry_ms):
            return self._validate(text)
        reply: Reply[Token] = Reply()
        self._waiting.append((text, reply))
        if len(self._waiting) == 1:
            self._runtime.in_thread(self._read_keys, "tokens", may_hang=True).then(self._keys_read)
        return reply

    def _validate(self, text: str) -> Token:
        header, claims = decode_token(text)
        verify(text, header, self._keys)
        return self._rules.check(claims, self._clock.time_ms())

    def _keys_read(self, keys: Keys | Exception) -> None:
        self._read_ms = self._clock.monotonic_ms()
        if isinstance(keys, Exception):
            log.warning("cannot read the keys for OAUTHBEARER: %s", keys)
        else:
            self._keys = keys
        waiting, self._waiting = self._waiting, []
        for text, reply in waiting:
            try:
                reply.resolve(self._validate(text))
            except InvalidTokenError as refused:
                reply.resolve(refused)
