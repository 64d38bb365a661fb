"""A step of a case: one request, and the normalized response or the failure that took its place."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from compat.harness.bounded_wire import MALFORMED, RESPONSE_TO_ACKS_0, WRONG_CORRELATION_ID, InvalidResponse
from klamm.kproto.schema import Message
from klamm.proxy.normalize import Json

CLOSED: Final = "closed"
SILENT: Final = "no answer"
FAILURES: Final = (CLOSED, SILENT, MALFORMED, WRONG_CORRELATION_ID, RESPONSE_TO_ACKS_0)
"""The outcomes of a request that got no valid response."""

STOPPED: Final = "stopped"
"""The `api` value of a pseudo-step, which records the exception that stopped a case or one of its rounds."""
ROUND: Final = ", round"
"""The separator between a step's note and its round number, as in "commit, round 2"."""
ON_CONTROLLER: Final = " @controller"
"""The suffix of an API's name if the request went to a controller listener."""


class Sent(NamedTuple):
    """A request as it was sent."""

    api: str
    version: int
    request: Message
    names: frozenset[str]
    """The topics, groups and transactional ids that the request refers to and that belong to this test case."""


class Step(NamedTuple):
    """One request of a case and its outcome.

    `outcome` is the normalized response, one of `FAILURES`, or a `Skipped`. `note` is the case's label for the request.
    A recording stores only `api`, `version`, `note`, `outcome` and `texts`.
    """

    api: str
    version: int
    note: str
    outcome: Json
    texts: Sequence[Sequence[str]] = ()
    """The error messages in the response, each as (field path, message text)."""
    number: int = 0
    """This request's position in its test case, counted from 1. Skipped requests are counted too."""
    sent: Sent | None = None
    detail: str = ""
    """More about a failure, for example which field of a response could not be decoded."""

    @property
    def request(self) -> str:
        """The step's label (`note`) without a suffix such as ", round 2", so that it is the same in each repetition."""
        return self.note.partition(ROUND)[0]


class Skipped(NamedTuple):
    """Takes the place of a response if a request was not sent, or if its response cannot be compared."""

    reason: str
    substitute: Json = None
    """The server's response or failure, if the request had to use a different API version than in the recording."""


def failure_of(error: Exception) -> str:
    """Return the outcome of a request that raised OSError or InvalidResponse."""
    if isinstance(error, InvalidResponse):
        return error.kind
    return SILENT if isinstance(error, TimeoutError) else CLOSED
