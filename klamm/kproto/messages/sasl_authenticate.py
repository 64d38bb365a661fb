"""SaslAuthenticate (API 36): a step of the SASL exchange (KIP-152)."""

from __future__ import annotations

from klamm.kproto.schema import Message, int16, int64, string, v


class SaslAuthenticateRequest(Message, key=36, versions="0-2", flexible="2+"):
    """The client's next message in the SASL exchange."""

    auth_bytes: bytes


class SaslAuthenticateResponse(Message, key=36, versions="0-2", flexible="2+"):
    """The server's next message in the SASL exchange.

    v1 adds `session_lifetime_ms`, the time within which the client must re-authenticate (KIP-368). 0 means no limit.
    """

    error_code: int16
    error_message: string | None
    auth_bytes: bytes
    session_lifetime_ms: int64 = v("1+", default=0, ignorable=True)
