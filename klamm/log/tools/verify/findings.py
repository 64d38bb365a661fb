"""The findings of `klamm log verify`. Each finding also says how a broker handles the problem at startup."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from klamm.tuples import NamedTuple

ERROR: Final = "error"
"""The severity of a finding that means that data is damaged or inconsistent, or that a broker would not start."""
WARNING: Final = "warning"
"""The severity of a problem that startup repairs, or that only costs time."""
INFO: Final = "info"
"""The severity of a finding that is no problem, such as the traces of a killed broker or of work in progress."""
SEVERITIES: Final = (ERROR, WARNING, INFO)


class Finding(NamedTuple):
    """One finding of a check.

    `code` is a stable identifier for programs, whereas `message` and `recovery` are texts for users.

    The offset and position are None if they do not apply.
    """

    severity: str
    code: str
    file: str
    message: str
    recovery: str
    """What Kafka and klamm do about the problem at the next startup."""
    offset: int | None = None
    position: int | None = None

    def as_json(self) -> dict[str, Any]:
        """Return the finding as a JSON object, without the fields that are None."""
        return {name: value for name, value in self._asdict().items() if value is not None}


Report = Callable[[Finding], None]


class WrongEpoch(NamedTuple):
    """A batch whose leader epoch contradicts the epochs of the batches around it.

    The CRC check cannot detect this, because the CRC does not cover the leader epoch.
    """

    path: str
    position: int
    epoch: int
    neighbours_epoch: int


class Damage(NamedTuple):
    """A byte range [position, end) in a segment file. The range contains no valid batch.

    `offset` is the lowest offset that the range can hold. `is_tail` is True if nothing readable follows in the file.
    """

    path: str
    position: int
    end: int
    offset: int
    is_tail: bool
    reason: str


class Hole(NamedTuple):
    """A place in a segment where valid batches are missing: damaged bytes, offsets without a batch, or both.

    The missing offsets are [first_offset, end_offset). `position` is the end of the segment's previous valid batch, and
    `leader_epoch` is the epoch of the log's previous valid batch.
    """

    path: str
    position: int
    first_offset: int
    end_offset: int
    damages: tuple[Damage, ...]
    leader_epoch: int
    is_before_segment: bool = False
    """Whether the hole reaches to the beginning of the next segment."""
    is_log_end: bool = False
    """Whether no valid batch or segment follows. `end_offset` is then a lower bound."""

    @property
    def end(self) -> int:
        """The position after the damaged bytes."""
        return self.damages[-1].end if self.damages else self.position

    def has_room(self, taken: int) -> bool:
        """Return whether the hole can have had more than `taken` offsets."""
        return self.is_log_end or self.end_offset - self.first_offset > taken


def offsets_text(first: int, last: int) -> str:
    return f"offset {first}" if first == last else f"offsets {first} to {last}"
