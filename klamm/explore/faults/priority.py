"""Which faults find bugs most often. The search tries those first, and `--quick` tries no others."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from klamm.explore.faults.fault import LAST, Fault, Kind
from klamm.explore.verdicts import Verdict

_MOST_PRODUCTIVE: Final = (
    # An error is logged or ignored, and the input is committed.
    Kind.REFUSED_WRITE,
    Kind.DEPENDENCY_DOWN,
    # The input is committed or acknowledged before its output is safe.
    Kind.KILL_BEFORE_WRITE,
    Kind.KILL_BEFORE_REQUEST,
    # One bad record stops the application for good.
    Kind.GARBAGE,
    Kind.TOMBSTONE,
    # Each of these shows a bug that the faults above cannot show.
    Kind.ERROR_STATUS,
    Kind.REFUSED_SCHEMA,
    Kind.CUT_REQUEST,
    Kind.ODD_FIELD,
    Kind.GRACEFUL_STOP,
    Kind.OFFSET_OUT_OF_RANGE,
    Kind.REBALANCE_AT_COMMIT,
    Kind.CONCURRENT_ITEMS,
    Kind.TRANSACTION_TIMEOUT,
    Kind.EMPTY_DISK,
    Kind.MISSING_FIELD,
)
_ALSO_PRODUCTIVE: Final = (
    Kind.KILL_AFTER_COMMIT,
    Kind.STOP_WITHOUT_LEADER,
    Kind.LARGE_RECORDS,
    Kind.LOST_RESPONSE,
    Kind.DEPENDENCY_STALL,
    Kind.LEADER_CHANGE,
    Kind.BROKER_REMOVED,
)
"""These have found bugs in public applications too, but mostly the same ones."""
_FOR_LESSER_VERDICTS: Final = {
    Verdict.DUPLICATED: (Kind.KILL_AFTER_WRITE, Kind.KILL_AFTER_REQUEST, Kind.LOST_RESPONSE, Kind.SECOND_INSTANCE),
    Verdict.READ_ABORTED: (Kind.ABORTED_RECORD,),
    Verdict.BLOCKED: (Kind.DEPENDENCY_STALL,),
}
"""The faults that show a verdict which fails only on request, as with `--exactly-once`."""


def is_quick(fault: Fault, failing: Collection[str]) -> bool:
    """Return whether `--quick` tries a fault. `failing` has the verdicts that fail the exploration."""
    if fault.moment:
        return fault.moment == LAST  # it alone shows a commit that overtakes a slow record
    if any(fault.kind in kinds for verdict, kinds in _FOR_LESSER_VERDICTS.items() if verdict in failing):
        return True
    return fault.kind in _MOST_PRODUCTIVE


def rank(fault: Fault) -> int:
    """Return a fault's position in the search. A lower one is tried earlier."""
    kinds = (*_MOST_PRODUCTIVE, *_ALSO_PRODUCTIVE)
    if fault.kind in kinds and fault.moment in ("", LAST):
        return kinds.index(fault.kind)
    return len(kinds)
