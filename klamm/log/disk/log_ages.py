"""The artificial ages that tests have added to records by calling `advance` in klamm's control API.

An advance makes the existing records older. Those records are identified by offset, not by timestamp, because producers
choose their own timestamps. A timestamp therefore does not show whether a record was written before an advance.
"""

from __future__ import annotations

from collections.abc import Mapping

from klamm.runtime.advances import Advances
from klamm.tuples import NamedTuple


class Mark(NamedTuple):
    """The effect of one `advance` call on one partition.

    It adds `span_ms` to the age of the records whose offset is below `end_offset` and whose leader epoch is at most
    `leader_epoch`.
    """

    leader_epoch: int
    end_offset: int
    span_ms: int


class LogAges(NamedTuple):
    """All artificial ages that tests have added on a node.

    `advances` holds the `advance` calls, which add to the age of timestamps that the broker has assigned. `marks`
    holds the ages that were added to each partition's records, by (topic id, partition).
    """

    advances: Advances = Advances()
    marks: Mapping[tuple[bytes | None, int], tuple[Mark, ...]] = {}
