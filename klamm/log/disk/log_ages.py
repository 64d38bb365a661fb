"""The artificial ages that tests have added to records with the `advance` control.

Ages are tracked by offset. Producers choose their records' timestamps, so a timestamp does not show whether a record
was written before an advance.
"""

from __future__ import annotations

from collections.abc import Mapping

from klamm.runtime.advances import Advances
from klamm.tuples import NamedTuple


class Mark(NamedTuple):
    """One advance of a partition's age.

    It adds `span_ms` to the age of the records that are below `end_offset` and have a leader epoch up to
    `leader_epoch`.
    """

    leader_epoch: int
    end_offset: int
    span_ms: int


class LogAges(NamedTuple):
    """All artificial ages of a node.

    `advances` holds the clock advances, which apply to timestamps that the broker has assigned. `marks` holds the
    advances of each partition's records, by (topic id, partition).
    """

    advances: Advances = Advances()
    marks: Mapping[tuple[bytes | None, int], tuple[Mark, ...]] = {}
