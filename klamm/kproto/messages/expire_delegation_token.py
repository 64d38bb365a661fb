"""ExpireDelegationToken (API 40): expire a delegation token, or change its expiry time (KIP-48)."""

from __future__ import annotations

from klamm.kproto.schema import Message, int16, int32, int64


class ExpireDelegationTokenRequest(Message, key=40, versions="1-2", flexible="2+"):
    """Make the token expire `expiry_time_period_ms` from now, or immediately if that value is negative."""

    hmac: bytes
    expiry_time_period_ms: int64


class ExpireDelegationTokenResponse(Message, key=40, versions="1-2", flexible="2+"):
    """The new expiry time."""

    error_code: int16
    expiry_timestamp_ms: int64
    throttle_time_ms: int32 = 0
