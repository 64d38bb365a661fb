"""Errors of the console's API."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.kproto import errors

if TYPE_CHECKING:
    from klamm.kproto.errors import KafkaError


class ConsoleError(Exception):
    """An error response: an HTTP status, and a message for the page."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status, self.message = status, message


def refused(code: int, message: str | None = None) -> ConsoleError:
    """The error for a code of Kafka. Without a message it gets Kafka's description."""
    info = errors.info(code)
    status = 403 if code == errors.TOPIC_AUTHORIZATION_FAILED else 409
    return ConsoleError(status, f"{message or info.message} ({info.name})")


def from_kafka(error: KafkaError) -> ConsoleError:
    return refused(error.code, error.message)


def check(code: int, message: str | None = None) -> None:
    """Raise the error for a code of Kafka other than NONE."""
    if code:
        raise refused(code, message)
