"""The artificial age that tests have added to records with the `advance` control.

Producers choose their records' timestamps, so only the offset shows whether a record was written before an advance.
"""

from __future__ import annotations

from collections.abc import Mapping

from klamm.runtime.advances import Advances
from klamm.tuples import NamedTuple


class Mark(NamedTuple):
    """Makes the records below `end_offset`, with an epoch up to `leader_epoch`, older by `span_ms`."""

    leader_epoch: int
    end_offset: int
    span_ms: int


class LogAges(NamedTuple):
    """All artificial ages. `advances` applies to broker-assigned times, and `marks` is by (topic id, partition)."""

    advances: Advances = Advances()
    marks: Mapping[tuple[bytes | None, int], tuple[Mark, ...]] = {}
