"""Describes why a client's connection or login has failed, for the report of a failed test.

A rejection has no response that could be logged, or one that tells the client little. It never contains a secret.
"""

from __future__ import annotations

from enum import Enum
from typing import Final

from klamm.kproto.errors import ProtocolError
from klamm.tuples import NamedTuple

_HTTP_STARTS: Final = (b"GET ", b"POST", b"PUT ", b"HEAD", b"DELE", b"OPTI", b"PATC", b"CONN", b"PRI ")
_TLS_START: Final = b"\x16\x03"


class Problem(Enum):
    """What has happened. Each value is a sentence for the log and for the report's list of errors."""

    UNEXPECTED_TLS = "the client has begun a TLS handshake, but this port does not use TLS"
    MISSING_TLS = "the client does not use TLS, but this port requires it"
    HTTP = "the client has sent an HTTP request to a Kafka port"
    KAFKA = "the client has sent a Kafka request to an HTTP port"
    SERVER_CERTIFICATE = "the client has rejected the server's certificate"
    NO_CERTIFICATE = "the client has sent no certificate, but this port requires one"
    CLIENT_CERTIFICATE = "the client's certificate was refused"
    HANDSHAKE = "the TLS handshake has failed"
    HANDSHAKE_CLOSED = "the connection was closed during the TLS handshake"
    UNUSED = "the client has closed the connection after the TLS handshake, without sending a request"
    NO_LOGIN = "the client has sent a request without a SASL login"
    MECHANISM = "the client's SASL mechanism is not enabled"
    LOGIN = "the SASL login was refused"
    LOGIN_CLOSED = "the connection was closed during the SASL login"
    SESSION_EXPIRED = "the client has not re-authenticated before its SASL session expired"
    TOO_LARGE = "the request is too large"
    LIMIT = "a connection limit was reached"
    IDLE = "the connection was closed because it was idle"
    CLOSED = "the broker has closed the connection"


UNEXPLAINED: Final = frozenset({Problem.HANDSHAKE_CLOSED, Problem.UNUSED, Problem.LOGIN_CLOSED})
"""Problems that a healthy client also has, if it is closed while it connects."""


class Rejection(NamedTuple):
    """A failed connection or login. `error` is the exception that has closed the connection, if there is one."""

    problem: Problem
    detail: str = ""
    client_id: str | None = None
    error: Exception | None = None
    user: str | None = None
    """The existing user whose password was wrong."""

    def __str__(self) -> str:
        return f"{self.problem.value}: {self.detail}" if self.detail else self.problem.value


class RejectedError(ProtocolError):
    """Closes a connection for a known problem. `message` is for the log."""

    def __init__(self, message: str, rejection: Rejection) -> None:
        super().__init__(message)
        self.rejection = rejection


def foreign_protocol(first_bytes: bytes) -> Problem | None:
    """Return the problem if the first four bytes on a plaintext Kafka port belong to TLS or HTTP."""
    if first_bytes.startswith(_TLS_START):
        return Problem.UNEXPECTED_TLS
    return Problem.HTTP if first_bytes.startswith(_HTTP_STARTS) else None


def handshake_rejection(error: Exception | None) -> Rejection:
    """Classify the end of a TLS handshake by OpenSSL's reason code."""
    reason = getattr(error, "reason", None) or ""
    words = reason.lower().replace("_", " ")
    if not reason or "EOF" in reason:
        return Rejection(Problem.HANDSHAKE_CLOSED, str(error) if isinstance(error, ConnectionAbortedError) else "")
    if reason in ("HTTP_REQUEST", "HTTPS_PROXY_REQUEST"):
        return Rejection(Problem.HTTP)
    if reason in ("WRONG_VERSION_NUMBER", "UNKNOWN_PROTOCOL"):  # the bytes are not a TLS record
        return Rejection(Problem.MISSING_TLS)
    if reason == "PEER_DID_NOT_RETURN_A_CERTIFICATE":
        return Rejection(Problem.NO_CERTIFICATE)
    if reason == "CERTIFICATE_VERIFY_FAILED":
        return Rejection(Problem.CLIENT_CERTIFICATE, getattr(error, "verify_message", ""))
    if "_ALERT_" in reason and ("CERTIFICATE" in reason or reason.endswith("UNKNOWN_CA")):  # alerts come from the peer
        return Rejection(Problem.SERVER_CERTIFICATE, words)
    return Rejection(Problem.HANDSHAKE, words)
