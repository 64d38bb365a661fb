"""Creates, renews and expires delegation tokens (KIP-48, KIP-373).

The metadata contains no secrets. All nodes share a secret key, from which they compute each token's HMAC.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import cache
from types import ModuleType
from typing import Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import DelegationTokenRecord, RemoveDelegationTokenRecord
from klamm.kproto.schema import Message
from klamm.kproto.uuids import uuid_text
from klamm.log.state_machine import Decision
from klamm.metadata.features import is_delegation_token_supported
from klamm.metadata.image.image import MetadataImage
from klamm.runtime.entropy import Entropy
from klamm.system.descriptors import importing
from klamm.tuples import NamedTuple

_TIME_MAX: Final = (1 << 63) - 1


class TokenSettings(NamedTuple):
    """The `delegation.token.*` settings. Tokens are disabled without a secret key."""

    secret_key: str | None = None
    max_lifetime_ms: int = 604_800_000
    expiry_time_ms: int = 86_400_000
    check_interval_ms: int = 3_600_000


@cache
def _hmac() -> ModuleType:
    """Import `hmac` on first use, because it loads OpenSSL's digests."""
    with importing():
        import hmac

    return hmac


def hmac_of(secret_key: str, token_id: str) -> bytes:
    """Return a token's HMAC, which clients use as the password."""
    return bytes(_hmac().digest(secret_key.encode(), token_id.encode(), "sha512"))


class TokenControl:
    """Handles delegation token requests. All methods except `sweep` may raise KafkaError.

    Principals are strings such as `User:alice`, and times are in ms since the epoch.
    """

    def __init__(self, state: Callable[[], MetadataImage], settings: TokenSettings, entropy: Entropy) -> None:
        self._state, self._settings, self._entropy = state, settings, entropy
        self._hmacs: dict[str, bytes] = {}
        """Cached HMACs by token id, because requests identify a token by its HMAC."""

    def create(
        self, owner: str, requester: str, renewers: Iterable[str], max_lifetime_ms: int, now_ms: int
    ) -> Decision[DelegationTokenRecord, Message]:
        """Create a token. A `max_lifetime_ms` of 0 or less means the configured maximum."""
        self._secret_key()
        limit_ms = self._settings.max_lifetime_ms
        lifetime_ms = min(max_lifetime_ms, limit_ms) if max_lifetime_ms > 0 else limit_ms
        max_ms = _later(now_ms, lifetime_ms)
        record = DelegationTokenRecord(
            owner=owner,
            requester=requester,
            renewers=list(renewers),
            issue_timestamp=now_ms,
            max_timestamp=max_ms,
            expiration_timestamp=min(max_ms, _later(now_ms, self._settings.expiry_time_ms)),
            token_id=uuid_text(self._entropy.uuid()),
        )
        return Decision(record, [record])

    def renew(self, token_hmac: bytes, principal: str, period_ms: int, now_ms: int) -> Decision[int, Message]:
        """Renew a token for `period_ms`, or for the default period if `period_ms` is not positive.

        The response is the token's new expiry time.
        """
        token = self._find(token_hmac)
        _check_current(token, now_ms)
        _check_renewer(token, principal)
        limit_ms = self._settings.expiry_time_ms
        return _expiring(token, _later(now_ms, min(period_ms, limit_ms) if period_ms > 0 else limit_ms))

    def expire(self, token_hmac: bytes, principal: str, period_ms: int, now_ms: int) -> Decision[int, Message]:
        """Make a token expire after `period_ms`, or remove the token if `period_ms` is negative.

        The response is the expiry time.
        """
        token = self._find(token_hmac)
        _check_renewer(token, principal)
        if period_ms < 0:
            return Decision(now_ms, [RemoveDelegationTokenRecord(token_id=token.token_id)])
        _check_current(token, now_ms)
        return _expiring(token, _later(now_ms, period_ms))

    def sweep(self, now_ms: int) -> Sequence[Message]:
        """Return the records that remove expired tokens."""
        tokens = self._state().delegation_tokens.values()
        return [RemoveDelegationTokenRecord(token_id=token.token_id) for token in tokens if _is_expired(token, now_ms)]

    def _secret_key(self) -> str:
        secret_key = self._settings.secret_key
        if not secret_key:  # an empty key would let anyone forge tokens
            raise KafkaError(errors.DELEGATION_TOKEN_AUTH_DISABLED)
        if not is_delegation_token_supported(self._state().metadata_version):
            raise KafkaError(errors.UNSUPPORTED_VERSION)
        return secret_key

    def _find(self, token_hmac: bytes) -> DelegationTokenRecord:
        secret_key, tokens = self._secret_key(), self._state().delegation_tokens
        if len(self._hmacs) > 2 * len(tokens):
            self._hmacs.clear()
        for token_id, token in tokens.items():
            known = self._hmacs.get(token_id)
            if known is None:
                known = self._hmacs[token_id] = hmac_of(secret_key, token_id)
            if _hmac().compare_digest(known, token_hmac):
                return token
        raise KafkaError(errors.DELEGATION_TOKEN_NOT_FOUND)


def _later(now_ms: int, duration_ms: int) -> int:
    return min(now_ms + duration_ms, _TIME_MAX)


def _is_expired(token: DelegationTokenRecord, now_ms: int) -> bool:
    return min(token.max_timestamp, token.expiration_timestamp) < now_ms


def _check_current(token: DelegationTokenRecord, now_ms: int) -> None:
    if _is_expired(token, now_ms):
        raise KafkaError(errors.DELEGATION_TOKEN_EXPIRED)


def _check_renewer(token: DelegationTokenRecord, principal: str) -> None:
    if principal != token.owner and principal not in token.renewers:
        raise KafkaError(errors.DELEGATION_TOKEN_OWNER_MISMATCH)


def _expiring(token: DelegationTokenRecord, wanted_ms: int) -> Decision[int, Message]:
    expiry_ms = min(token.max_timestamp, wanted_ms)
    record = DelegationTokenRecord(
        owner=token.owner,
        requester=token.requester,
        renewers=token.renewers,
        issue_timestamp=token.issue_timestamp,
        max_timestamp=token.max_timestamp,
        expiration_timestamp=expiry_ms,
        token_id=token.token_id,
    )
    return Decision(expiry_ms, [record])
