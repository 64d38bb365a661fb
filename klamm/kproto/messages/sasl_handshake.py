"""SaslHandshake (API 17): choose a SASL mechanism."""

from __future__ import annotations

from klamm.kproto.schema import Message, int16, string


class SaslHandshakeRequest(Message, key=17, versions="0-1"):
    """The mechanism. Plain SASL tokens follow after v0, SaslAuthenticate requests after v1 (KIP-152)."""

    mechanism: string


class SaslHandshakeResponse(Message, key=17, versions="0-1"):
    """The supported mechanisms. The error is UNSUPPORTED_SASL_MECHANISM, or ILLEGAL_SASL_STATE without SASL."""

    error_code: int16
    mechanisms: list[string]
