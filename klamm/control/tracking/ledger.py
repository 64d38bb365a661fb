"""What a test has written, read and checked with controls since the last reset.

`topic_data/absence.py` and `waiting/lag_doubts.py` compare these facts with what the clients have done.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import TYPE_CHECKING, Any, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from klamm.control.call import ControlledCluster
    from klamm.control.results import Record
    from klamm.kproto.request import TopicPartition

_HOLDING_ACTIONS: Final = ("hold", "delay", "throttle", "run")
_ENDING_CONTROLS: Final = ("recheck", "report", "note", "clear")
_CHECKS_MAX: Final = 1000
"""A limit for a cluster whose tests never repeat their checks. The oldest check is dropped first."""


class Stage(Enum):
    """What has happened since a check for absence."""

    TEST_RUNS = auto()
    REPEATED = auto()
    """The check has been repeated, usually because its test has ended."""
    AFTER_RESET = auto()


class AbsenceCheck(NamedTuple):
    """A check that has passed because a topic had no more than `most` records, or none that match `where`.

    It has read the topic up to `positions`, has `found` that many records, and has returned at `time_ms`. `topic_id` is
    empty if the topic did not exist. Its test has begun at `test_began_ms` or later.
    """

    control: str
    topic: str
    partition: int | None
    where: Mapping[str, Any] | None
    most: int
    found: int
    topic_id: bytes
    positions: Mapping[TopicPartition, int]
    time_ms: int = 0
    test_began_ms: int = 0
    stage: Stage = Stage.TEST_RUNS

    @property
    def has_predicate(self) -> bool:
        """Whether the test has applied its own predicate to `found` records, so that any further one may match."""
        return self.control == "records" and self.found > 0


class Ledger:
    """A cluster's singleton."""

    def __init__(self) -> None:
        self.inputs: dict[TopicPartition, int] = {}
        """The first offset that `produce` has written in each partition, until `records` returns one of its topic."""
        self.read_to: dict[TopicPartition, int] = {}
        """The offset up to which a control has returned or counted all records, in each partition."""
        self.matched: set[tuple[str, int, int]] = set()
        """The topic, partition and offset of each record that a filter has returned while there was a check."""
        self.used_topics: set[str] = set()
        """The topics that a control has written to, or of which it has returned or counted a record."""
        self.reading_groups: set[str] = set()
        """The groups that are known to have received a record."""
        self.sought_groups: set[str] = set()
        """The groups that `seek` has moved."""
        self.reset_ms = 0
        """When the last reset or restore began, or 0."""
        self.is_unused_since_reset = False
        """Whether only the controls that end a test have run since the last reset."""
        self._first_control_ms = 0
        self._checks: dict[object, AbsenceCheck] = {}
        self._last_added: tuple[object, AbsenceCheck | None] | None = None
        """The key of the check that the last `records` call has added, and the check that it has replaced."""

    @property
    def began_ms(self) -> int:
        """A time before which no test since the last reset has begun, or 0."""
        return self.reset_ms or self._first_control_ms

    def add_check(self, check: AbsenceCheck) -> None:
        """Keep a check until `take_checks`. It replaces an earlier call with the same arguments."""
        most = 0 if check.has_predicate else check.most  # a test that polls a growing topic repeats one call
        key = check.topic, check.partition, repr(check.where), most
        self._last_added = key, self._checks.get(key)
        self._checks[key] = check
        if len(self._checks) > _CHECKS_MAX:
            del self._checks[next(iter(self._checks))]

    def withdraw_last_check(self, topic: str | None) -> None:
        """Undo the check that the last `records` call has added for a predicate on this topic."""
        key, replaced = self._last_added or (None, None)
        self._last_added = None
        check = self._checks.get(key)
        if check is None or check.topic != topic or not check.has_predicate:
            return
        del self._checks[key]
        if replaced is not None:  # if the test was polling, it has read the records that have arrived since
            self._checks[key] = replaced

    def take_checks(self, topic: str | None) -> list[AbsenceCheck]:
        """Remove and return the checks of a topic, or of all topics."""
        keys = [key for key, check in self._checks.items() if topic in (None, check.topic)]
        return [self._checks.pop(key) for key in keys]

    @property
    def has_checks(self) -> bool:
        return bool(self._checks)

    def add_returned(
        self, topic: str, records: Sequence[Record], positions: Mapping[TopicPartition, int] | None
    ) -> None:
        """Note what `records` has returned. Without a filter, that is everything before `positions`."""
        self._last_added = None
        if positions is not None:
            self.read_to.update(positions)
        elif self._checks:
            self.matched.update((topic, record.partition, record.offset) for record in records)
        else:
            self.matched.clear()
        if records:
            self.used_topics.add(topic)
            _forget_topic(self.inputs, topic)

    def add_counted(self, positions: Mapping[TopicPartition, int]) -> None:
        """Note that a wait has counted all records before `positions`."""
        self.read_to.update(positions)
        self.used_topics.update(topic for (topic, _), offset in positions.items() if offset)

    def has_returned(self, record: Record) -> bool:
        is_matched = (record.topic, record.partition, record.offset) in self.matched
        return is_matched or record.offset < self.read_to.get((record.topic, record.partition), 0)

    def add_control(self, name: str, arguments: Mapping[str, Any], result: Any, began_ms: int) -> None:
        """Record the effect of a control that has succeeded."""
        self._first_control_ms = self._first_control_ms or began_ms
        self.is_unused_since_reset = name == "reset" or (self.is_unused_since_reset and name in _ENDING_CONTROLS)
        if name in ("produce", "end_transaction", "seek"):  # the test has given the application a reason to write
            self.take_checks(arguments.get("topic"))
            self._checks = {key: check for key, check in self._checks.items() if check.stage is Stage.AFTER_RESET}
        if name == "produce":
            self.used_topics.add(result["topic"])
        if name == "produce" and self._checks and result["records"]:
            # An application can copy its input's timestamp, so its output would look older than the check.
            oldest_ms = min(row["timestamp"] for row in result["records"])
            self._checks = {key: check for key, check in self._checks.items() if check.time_ms <= oldest_ms}
        if name == "produce" and arguments["transaction"] in (None, "committed"):
            for row in result["records"]:
                self.inputs.setdefault((result["topic"], row["partition"]), row["offset"])
        elif name == "seek":
            self.sought_groups.add(arguments["group"])
        elif name in ("delete_topic", "delete_records"):  # the test no longer expects anyone to read these records
            self.take_checks(arguments["topic"])
            _forget_topic(self.inputs, arguments["topic"])
            _forget_topic(self.read_to, arguments["topic"])
        elif name in ("reset", "restore"):
            self._begin_again(began_ms, keeps_checks=name == "reset")

    def _begin_again(self, began_ms: int, *, keeps_checks: bool) -> None:
        for facts in self.inputs, self.read_to, self.matched, self.used_topics, self.reading_groups, self.sought_groups:
            facts.clear()
        for check in self.take_checks(None):
            # After a reset, a queued record can still arrive. After a restore, old records are back anyway.
            if keeps_checks and check.stage is not Stage.AFTER_RESET:
                self.add_check(check._replace(stage=Stage.AFTER_RESET))
        self.reset_ms = began_ms


def _forget_topic(offsets: dict[TopicPartition, int], topic: str) -> None:
    for key in [(name, index) for name, index in offsets if name == topic]:
        del offsets[key]


def keep_check(cluster: ControlledCluster, check: AbsenceCheck) -> None:
    """Keep a check that has just passed, unless the test holds requests back, and so expects records to come late."""
    if not cluster.disturbed and not any(rule.do in _HOLDING_ACTIONS for rule in cluster.fault_rules):
        ledger, now_ms = cluster.singleton(Ledger), cluster.clock.time_ms()
        ledger.add_check(check._replace(time_ms=now_ms, test_began_ms=ledger.began_ms or now_ms))
