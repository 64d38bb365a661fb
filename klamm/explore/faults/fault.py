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
    """What a fault does. The manual lists these docstrings, in which TOPIC and NAME stand for the fault's target."""

    REFUSED_WRITE = "refused-write"
    """Refuses a write to TOPIC with an error that clients do not retry."""
    REFUSED_PARTITION = "refused-partition"
    """Refuses only the partition TOPIC-N of a write."""
    REFUSED_WRITE_AND_COMMIT = "refused-write-and-commit"
    """Refuses a write to TOPIC, and fails the first commit with `REBALANCE_IN_PROGRESS`."""
    REFUSED_FETCH = "refused-fetch"
    """Refuses the first fetch from TOPIC with `TOPIC_AUTHORIZATION_FAILED`, as while ACLs are replaced."""
    REFUSED_SCHEMA = "registry-error"
    """Responds with status 503 to the first lookup of a record's schema in the Schema Registry."""
    LOST_RESPONSE = "lost-response"
    """Stores a write to TOPIC, and closes the connection before the response."""
    KILL_BEFORE_WRITE = "kill-before-write"
    """Holds back a write to TOPIC, gives the application time to commit, and kills it."""
    KILL_AFTER_WRITE = "kill-after-write"
    """Stores a write to TOPIC, and kills the application before the response."""
    KILL_BEFORE_COMMIT = "kill-before-commit"
    """Kills the application at a commit, before that is stored."""
    KILL_AFTER_COMMIT = "kill-after-commit"
    """Kills the application at a commit, after that is stored."""
    GRACEFUL_STOP = "graceful-stop"
    """Sends SIGTERM during a write to TOPIC, or during a commit if the application writes no topic."""
    REBALANCE_AT_WRITE = "rebalance-at-write"
    """Removes the application from its group during a write to TOPIC."""
    REBALANCE_AT_COMMIT = "rebalance-at-commit"
    """Removes the application from its group during a commit."""
    FENCED_MEMBER = "fenced-member"
    """Fails a heartbeat, as after a rebalance that the application has missed."""
    SECOND_MEMBER = "second-member"
    """Starts a second instance, lets it take partitions just after the first has fetched records, and stops it."""
    SECOND_INSTANCE = "second-instance"
    """Runs a second instance, and delays a write so that both can take its work, as with an outbox."""
    CONCURRENT_ITEMS = "concurrent-items"
    """Delays the response to a write, while it sends the items of `--input` side by side."""
    TRANSACTION_TIMEOUT = "transaction-timeout"
    """Makes a transaction time out before its commit."""
    REPLICAS_DOWN = "replicas-down"
    """Refuses all writes to TOPIC with `NOT_ENOUGH_REPLICAS` for `--outage`."""
    NO_LEADER = "no-leader"
    """Refuses all writes to TOPIC with `NOT_LEADER_OR_FOLLOWER` for `--outage`."""
    STOP_WITHOUT_LEADER = "stop-without-leader"
    """Sends SIGTERM while TOPIC has no leader."""
    BROKER_DOWN = "broker-down"
    """Kills the broker, and starts it again after `--outage`."""
    BROKER_RESTART = "broker-restart"
    """Restarts the broker cleanly."""
    LEADER_CHANGE = "leader-change"
    """Moves the application's partitions, groups and transactions to a second broker."""
    BROKER_REMOVED = "broker-removed"
    """Stops the broker that has the application's partitions for good, and leaves two others running."""
    EMPTY_DISK = "empty-disk"
    """Kills the application after a part of its input, and restarts it with an empty `{state_dir}`."""
    DEPENDENCY_DOWN = "dependency-down"
    """Cuts all connections to NAME, and refuses new ones for `--outage`."""
    DEPENDENCY_STALL = "dependency-stall"
    """Leaves a request to NAME without a response."""
    CUT_REQUEST = "cut-request"
    """Cuts the connection before a request to NAME arrives."""
    CUT_RESPONSE = "cut-response"
    """Passes a request on to NAME, and cuts the connection before the response."""
    ERROR_STATUS = "error-status"
    """Responds with status 503 in place of NAME. The application must speak plain HTTP/1."""
    KILL_BEFORE_REQUEST = "kill-before-request"
    """Holds a request to NAME, gives the application time to commit, and kills it."""
    KILL_AFTER_REQUEST = "kill-after-request"
    """Passes a request on to NAME, and kills the application before the response."""
    TOMBSTONE = "tombstone"
    """Writes a record without a value to TOPIC."""
    GARBAGE = "garbage"
    """Writes a record to TOPIC whose value cannot be parsed."""
    ODD_FIELD = "odd-field"
    """Writes copies of the first JSON record of TOPIC, each with an invalid, huge or unknown value in one field."""
    MISSING_FIELD = "missing-field"
    """Writes copies of the first JSON record of TOPIC, each without one of its fields."""
    ABORTED_RECORD = "aborted-record"
    """Writes a copy of a record to TOPIC in a transaction, and aborts it."""
    REPEATED_ABORTS = "repeated-aborts"
    """Aborts three transactions in a row in TOPIC."""
    LONE_ABORT = "lone-abort"
    """Aborts a transaction in TOPIC, whose batch and marker each come alone in a fetch."""
    MARKERS_AND_GAPS = "markers-and-gaps"
    """Writes TOPIC in transactions, so that some offsets have no record."""
    LONE_MARKERS = "lone-markers"
    """Writes TOPIC in transactions whose markers each come alone in a fetch."""
    COMPACTED_BATCH = "compacted-batch"
    """Writes a batch to TOPIC that loses its last records to compaction."""
    BACKLOG = "backlog"
    """Writes TOPIC in small segments, so that each fetch returns one record."""
    LARGE_RECORDS = "large-records"
    """Adds a header of 400 kB to each record of TOPIC, so that a fetch can end in the middle of a batch."""
    OFFSET_OUT_OF_RANGE = "offset-out-of-range"
    """Deletes the record at the group's committed offset in TOPIC before the application starts."""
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
