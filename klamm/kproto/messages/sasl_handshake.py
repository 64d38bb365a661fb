"""SaslHandshake (API 17): choose a SASL mechanism."""

from __future__ import annotations

from klamm.kproto.schema import Message, int16, string


class SaslHandshakeRequest(Message, key=17, versions="0-1"):
    """The SASL mechanism that the client wants to use.

    After a v0 handshake, the client sends raw SASL tokens. After a v1 handshake, it wraps them in SaslAuthenticate
    requests (KIP-152).
    """

    mechanism: string


class SaslHandshakeResponse(Message, key=17, versions="0-1"):
    """The SASL mechanisms that the listener supports.

    The error is UNSUPPORTED_SASL_MECHANISM if the requested mechanism is not among them, and ILLEGAL_SASL_STATE if the
    listener does not use SASL.
    """

    error_code: int16
    mechanisms: list[string]
