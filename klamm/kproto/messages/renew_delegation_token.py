"""RenewDelegationToken (API 39): extend the lifetime of a delegation token (KIP-48)."""

from __future__ import annotations

from klamm.kproto.schema import Message, int16, int32, int64


class RenewDelegationTokenRequest(Message, key=39, versions="1-2", flexible="2+"):
    """Extend the token's expiry time to `renew_period_ms` from now. A value of -1 means the broker's default period."""

    hmac: bytes
    renew_period_ms: int64


class RenewDelegationTokenResponse(Message, key=39, versions="1-2", flexible="2+"):
    """The new expiry time."""

    error_code: int16
    expiry_timestamp_ms: int64
    throttle_time_ms: int32 = 0
