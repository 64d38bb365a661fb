"""The time that tests have added to the age of records, with the control `advance`.

Producers choose the timestamps of their records, so only the offset shows whether a record preceded an advance.
"""

from __future__ import annotations

from collections.abc import Mapping

from klamm.runtime.advances import Advances
from klamm.tuples import NamedTuple


class Mark(NamedTuple):
    """The records below `end_offset` that have at most that leader epoch are older by `span_ms`."""

    leader_epoch: int
    end_offset: int
    span_ms: int


class LogAges(NamedTuple):
    """`advances` apply to the times that brokers set. `marks` are by topic id and partition."""

    advances: Advances = Advances()
    marks: Mapping[tuple[bytes | None, int], tuple[Mark, ...]] = {}
