"""Errors and warnings of the console's API."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from klamm.client.groups import HAS_MEMBERS
from klamm.kproto import errors
from klamm.kproto.compression import CompressionError
from klamm.kproto.errors import KafkaError
from klamm.kproto.record_encoding import CorruptBatch

_STATUSES = {errors.TOPIC_AUTHORIZATION_FAILED: 403, errors.INVALID_REQUEST: 400, errors.LEADER_NOT_AVAILABLE: 503}


class ConsoleError(Exception):
    """An error response: an HTTP status, and a message for the page."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status, self.message = status, message


def with_warnings(result: dict[str, Any], warnings: Iterable[str]) -> dict[str, Any]:
    """Add to a route's result what it leaves out. A complete result gets no field `warnings`."""
    distinct = list(dict.fromkeys([*warnings, *result.get("warnings", ())]))
    return result | {"warnings": distinct} if distinct else result


def for_page(error: ConsoleError | KafkaError) -> ConsoleError:
    """Convert an error to a ConsoleError. A Kafka error without a message gets its code's default message."""
    if isinstance(error, ConsoleError):
        return error
    if isinstance(error, CorruptBatch | CompressionError):
        return ConsoleError(500, f"a batch is unreadable: {error.message}; see `klamm log verify`")
    if error.code in HAS_MEMBERS:
        return ConsoleError(409, "the group has members: stop them first")
    info = errors.info(error.code)
    return ConsoleError(_STATUSES.get(error.code, 409), f"{error.message or info.message} ({info.name})")
