"""Errors and incomplete results of the console's API."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from klamm.client.groups import HAS_MEMBERS
from klamm.findings import Allowed, Finding, Kind, Refusal
from klamm.kproto import errors
from klamm.kproto.compression import CompressionError
from klamm.kproto.errors import KafkaError
from klamm.kproto.record_encoding import CorruptBatch

_STATUSES = {errors.TOPIC_AUTHORIZATION_FAILED: 403, errors.INVALID_REQUEST: 400, errors.LEADER_NOT_AVAILABLE: 503}
_UNREACHED = (errors.NETWORK_EXCEPTION, errors.REQUEST_TIMED_OUT, errors.COORDINATOR_NOT_AVAILABLE)


class ConsoleError(Exception):
    """An error response: an HTTP status, a message for the page, and further fields for the body."""

    def __init__(self, status: int, message: str, fields: Mapping[str, Any] | None = None) -> None:
        super().__init__(message)
        self.status, self.message, self.fields = status, message, fields or {}

    @property
    def body(self) -> dict[str, Any]:
        return {**self.fields, "error": self.message}


def listed(findings: Iterable[Finding]) -> list[dict[str, str]]:
    return [{"kind": str(kind), "text": text} for kind, text in findings]


def refused(refusal: Refusal, status: int = 409, fields: Mapping[str, Any] | None = None) -> ConsoleError:
    """Convert a refusal. Its `findings` let a page offer the way out as a button."""
    return ConsoleError(status, str(refusal), {"findings": listed(refusal.findings), **(fields or {})})


def with_gaps(result: dict[str, Any], gaps: Iterable[str]) -> dict[str, Any]:
    """Add to a route's result what it leaves out. A complete result gets no field `incomplete`."""
    distinct = list(dict.fromkeys([*gaps, *result.get("incomplete", ())]))
    return result | {"incomplete": distinct} if distinct else result


def require_complete(result: dict[str, Any], allowed: Allowed) -> dict[str, Any]:
    """Return a result if it is complete or may be incomplete. Otherwise raise ConsoleError, with it as the body."""
    try:
        allowed.enforce([Finding(Kind.INCOMPLETE, "; ".join(result["incomplete"]))] if "incomplete" in result else [])
    except Refusal as refusal:
        raise refused(refusal, 503, result) from None
    return result


def for_page(error: ConsoleError | KafkaError, *, is_change: bool = False) -> ConsoleError:
    """Convert an error to a ConsoleError. A Kafka error without a message gets its code's default message."""
    if isinstance(error, ConsoleError):
        return error
    if isinstance(error, CorruptBatch | CompressionError):
        return ConsoleError(500, f"a batch is unreadable: {error.message}; see `klamm log verify`")
    if error.code in HAS_MEMBERS:
        return ConsoleError(409, "the group has members: stop them first")
    info = errors.info(error.code)
    if error.code in _UNREACHED:
        advice = "The page Brokers shows which one" + (". The change may still take effect" if is_change else "")
        return ConsoleError(503, f"a broker is not available ({error.message or info.message}; {info.name}). {advice}")
    return ConsoleError(_STATUSES.get(error.code, 409), f"{error.message or info.message} ({info.name})")
