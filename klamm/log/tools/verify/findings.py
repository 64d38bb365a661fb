"""The findings of a check, with what a broker does about each at its start."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from klamm.tuples import NamedTuple

ERROR: Final = "error"
"""Data is damaged or inconsistent, or a broker would not start."""
WARNING: Final = "warning"
"""A start repairs it, or it only costs time."""
INFO: Final = "info"
"""Nothing is wrong: traces of a kill or of work in progress."""
SEVERITIES: Final = (ERROR, WARNING, INFO)


class Finding(NamedTuple):
    """One finding. `code` is stable, for programs; `message` and `recovery` are for users. Offsets may be None."""

    severity: str
    code: str
    file: str
    message: str
    recovery: str
    """What the recovery of Kafka and klamm does about it at the next start."""
    offset: int | None = None
    position: int | None = None

    def as_json(self) -> dict[str, Any]:
        """The finding as a JSON object, without unknown fields."""
        return {name: value for name, value in self._asdict().items() if value is not None}


Report = Callable[[Finding], None]


class WrongEpoch(NamedTuple):
    """A batch whose leader epoch contradicts its neighbours'. No checksum covers it."""

    path: str
    position: int
    epoch: int
    neighbours_epoch: int


class Damage(NamedTuple):
    """Bytes of a segment without valid batches: [position, end). `offset` is the first one that they can have.

    `is_tail`: nothing readable follows them in that file.
    """

    path: str
    position: int
    end: int
    offset: int
    is_tail: bool
    reason: str
