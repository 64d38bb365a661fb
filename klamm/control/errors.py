"""What clusters in tests and their controls raise."""

from __future__ import annotations

from typing import Any, Final

BAD_ARGUMENT: Final = 400
NOT_FOUND: Final = 404
TIMED_OUT: Final = 408
CONFLICT: Final = 409
"""The cluster cannot do that in its present state or form."""
NOT_OFFERED: Final = 501
"""Its engine is Apache Kafka, which cannot do that."""


class ClusterError(RuntimeError):
    """The cluster could not be started, or is not running."""


class ControlError(ClusterError):
    """A control has failed. `status` is that of HTTP. `saw`: the state that it found, as plain data, or None."""

    def __init__(self, status: int, message: str, saw: Any = None) -> None:
        super().__init__(status, message, saw)
        self.status, self.message, self.saw = status, message, saw

    def __str__(self) -> str:
        return self.message


class NotYet(Exception):
    """What `ControlCall.retry` waits for does not hold. `reason` is a clause: "group g has 1 member, not 2"."""

    def __init__(self, reason: str, saw: Any = None) -> None:
        super().__init__(reason, saw)
        self.reason, self.saw = reason, saw
