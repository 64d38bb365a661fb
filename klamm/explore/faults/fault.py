"""A fault, and the kinds of faults."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import StrEnum
from typing import TYPE_CHECKING, Final

from klamm.explore.gaps import Gap
from klamm.explore.verdicts import Addition, Verdict
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.run import Run


class Kind(StrEnum):
    REFUSED_WRITE = "refused-write"
    REFUSED_PARTITION = "refused-partition"
    REFUSED_WRITE_AND_COMMIT = "refused-write-and-commit"
    REFUSED_FETCH = "refused-fetch"
    REFUSED_SCHEMA = "refused-schema"
    LOST_RESPONSE = "lost-response"
    KILL_BEFORE_WRITE = "kill-before-write"
    KILL_AFTER_WRITE = "kill-after-write"
    KILL_BEFORE_COMMIT = "kill-before-commit"
    KILL_AFTER_COMMIT = "kill-after-commit"
    GRACEFUL_STOP = "graceful-stop"
    REBALANCE_AT_WRITE = "rebalance-at-write"
    REBALANCE_AT_COMMIT = "rebalance-at-commit"
    FENCED_MEMBER = "fenced-member"
    SECOND_MEMBER = "second-member"
    SECOND_INSTANCE = "second-instance"
    CONCURRENT_ITEMS = "concurrent-items"
    TRANSACTION_TIMEOUT = "transaction-timeout"
    REPLICAS_DOWN = "replicas-down"
    NO_LEADER = "no-leader"
    STOP_WITHOUT_LEADER = "stop-without-leader"
    BROKER_DOWN = "broker-down"
    BROKER_RESTART = "broker-restart"
    LEADER_CHANGE = "leader-change"
    BROKER_REMOVED = "broker-removed"
    EMPTY_DISK = "empty-disk"
    DEPENDENCY_DOWN = "dependency-down"
    DEPENDENCY_STALL = "dependency-stall"
    CUT_REQUEST = "cut-request"
    CUT_RESPONSE = "cut-response"
    ERROR_STATUS = "error-status"
    KILL_BEFORE_REQUEST = "kill-before-request"
    KILL_AFTER_REQUEST = "kill-after-request"
    TOMBSTONE = "tombstone"
    GARBAGE = "garbage"
    ODD_FIELD = "odd-field"
    MISSING_FIELD = "missing-field"
    ABORTED_RECORD = "aborted-record"
    REPEATED_ABORTS = "repeated-aborts"
    LONE_ABORT = "lone-abort"
    MARKERS_AND_GAPS = "markers-and-gaps"
    LONE_MARKERS = "lone-markers"
    COMPACTED_BATCH = "compacted-batch"
    BACKLOG = "backlog"
    LARGE_RECORDS = "large-records"
    OFFSET_OUT_OF_RANGE = "offset-out-of-range"
    PAUSE = "pause"
    """No fault, but only time that passes. It shows whether a hang needs a fault at all."""


LAST: Final = "last"
"""The moment at which the application has committed all its input."""
ABORTS: Final = (Kind.ABORTED_RECORD, Kind.REPEATED_ABORTS, Kind.LONE_ABORT)
OFFSET_GAPS: Final = (Kind.MARKERS_AND_GAPS, Kind.LONE_MARKERS, Kind.COMPACTED_BATCH)


class Obstacle(NamedTuple):
    """Why a fault cannot be tried, and how to change that."""

    reason: str
    remedy: str


class Fault(NamedTuple):
    """A fault with the sentence that describes it. `name` is the argument of `--replay`.

    - `target` is a topic or a dependency, and `moment` says at which request the fault strikes, unless it is the first.
    - `odd_records` is the number of input records that the fault adds. The application may write output for them.
    - `base` is the name of the fault of which this is a harder form. It is tried only if that one has found no bug.
    - `brokers` and `settings` are what its cluster needs.
    - With `is_patient`, the run waits for all of `--patience` unless it sees the complete output.
    - `expected` is the verdict of an earlier run that has waited in vain, so that this one need not wait as long.
    - `second_form` is another way to inject the fault, which can find a bug that this one misses. It has the same
      name, and is tried unless this form has a finding that fails.
    - `limit` is set if a limit of the default search leaves this fault to a time budget. It is the gap until then.
    """

    kind: Kind
    target: str
    description: str
    strike: Callable[[Run], bool]
    odd_records: int = 0
    moment: str = ""
    base: str = ""
    obstacle: Obstacle | None = None
    brokers: int = 1
    settings: Mapping[str, str] = {}
    partition: int | None = None
    is_patient: bool = False
    expected: Verdict | None = None
    second_form: Fault | None = None
    limit: Gap | None = None

    @property
    def name(self) -> str:
        name = str(self.kind)
        if self.target:
            name += f":{self.target}"
        if self.partition is not None:
            name += f"-{self.partition}"
        if self.moment:
            name += f"@{self.moment}"
        return name

    def gap(self, reason: str, remedy: str) -> Gap:
        return Gap(self.name, reason, remedy)

    @property
    def addition(self) -> Addition:
        if self.kind in ABORTS:
            return Addition.ABORTED_COPY
        if self.kind in (Kind.ODD_FIELD, Kind.MISSING_FIELD):
            return Addition.ALTERED_COPY
        return Addition.UNREADABLE_RECORD if self.odd_records else Addition.NOTHING

    @property
    def adds_copies(self) -> bool:
        return self.addition in (Addition.ABORTED_COPY, Addition.ALTERED_COPY)

    @property
    def adds_valid_records(self) -> bool:
        """Whether the application may accept an added record as a new one, which can rightly change later output."""
        if self.kind == Kind.MISSING_FIELD:  # the field may be optional
            return True
        return self.kind == Kind.ODD_FIELD and self.second_form is not None

    @property
    def shifts_offsets(self) -> bool:
        """Whether the input records get other offsets than in a clean run, which shows in output that has them."""
        return self.odd_records > 0 or self.kind in (*OFFSET_GAPS, Kind.OFFSET_OUT_OF_RANGE)

    @property
    def is_in_the_log(self) -> bool:
        return self.shifts_offsets or self.kind in (Kind.BACKLOG, Kind.LARGE_RECORDS)

    @property
    def keeps_input_order(self) -> bool:
        return not self.odd_records and self.kind != Kind.CONCURRENT_ITEMS
