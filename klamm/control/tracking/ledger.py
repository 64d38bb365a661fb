"""What a test has written, read and checked with controls since the last reset.

`topic_data/absence.py` and `waiting/lag_doubts.py` compare these facts with what the clients have done.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from klamm.control.results import Record
    from klamm.kproto.request import TopicPartition

_CHECKS_MAX: Final = 1000
"""A limit for a cluster whose tests never repeat their checks. The oldest check is dropped first."""


class AbsenceCheck(NamedTuple):
    """A check that has passed because a topic had no more than `most` records, or none that match `where`.

    It has read the topic up to `positions`, has `found` that many records, and has returned at `time_ms`. `topic_id` is
    empty if the topic did not exist.
    """

    control: str
    topic: str
    partition: int | None
    where: Mapping[str, Any] | None
    most: int
    found: int
    topic_id: bytes
    positions: Mapping[TopicPartition, int]
    time_ms: int


class Ledger:
    """A cluster's singleton."""

    def __init__(self) -> None:
        self.inputs: dict[TopicPartition, int] = {}
        """The first offset that `produce` has written in each partition."""
        self.read_to: dict[TopicPartition, int] = {}
        """The offset after the last record that a control has returned or counted, in each partition."""
        self.reading_groups: set[str] = set()
        """The groups that are known to have received a record."""
        self.sought_groups: set[str] = set()
        """The groups that `seek` has moved."""
        self._checks: dict[object, AbsenceCheck] = {}

    def add_check(self, check: AbsenceCheck) -> None:
        """Keep a check until `take_checks`. It replaces an earlier call with the same arguments."""
        self._checks[check.topic, check.partition, repr(check.where), check.most] = check
        if len(self._checks) > _CHECKS_MAX:
            del self._checks[next(iter(self._checks))]

    def take_checks(self, topic: str | None) -> list[AbsenceCheck]:
        """Remove and return the checks of a topic, or of all topics."""
        keys = [key for key, check in self._checks.items() if topic in (None, check.topic)]
        return [self._checks.pop(key) for key in keys]

    @property
    def has_checks(self) -> bool:
        return bool(self._checks)

    def add_returned(self, last_records: Iterable[Record]) -> None:
        """Note the last record of each partition that `records` has returned."""
        for record in last_records:
            partition = record.topic, record.partition
            self.read_to[partition] = max(self.read_to.get(partition, 0), record.offset + 1)

    def add_control(self, name: str, arguments: Mapping[str, Any], result: Any) -> None:
        """Record the effect of a control that has succeeded."""
        if name in ("produce", "end_transaction", "seek"):  # the test has given the application a reason to write
            self._checks.clear()
        if name == "produce" and arguments["transaction"] in (None, "committed"):
            for row in result["records"]:
                self.inputs.setdefault((result["topic"], row["partition"]), row["offset"])
        elif name == "seek":
            self.sought_groups.add(arguments["group"])
        elif name in ("delete_topic", "delete_records"):  # the test no longer expects anyone to read these records
            self.take_checks(arguments["topic"])
            for offsets in self.inputs, self.read_to:
                for key in [(topic, index) for topic, index in offsets if topic == arguments["topic"]]:
                    del offsets[key]
        elif name in ("reset", "restore"):
            for facts in self.inputs, self.read_to, self.reading_groups, self.sought_groups, self._checks:
                facts.clear()
